//! Typed reads over [`Reads`]. They only encode and decode.

use std::any::Any;

use bytes::Bytes;

use super::Answer;
use super::backend::Reads;
use crate::error::Result;
use crate::read::execute::{Count, Groups, Totals};
use crate::read::typed::{decode_found, decode_values};
use crate::read::{Page, PagePlan, PageToken, StoredType};
use crate::schema::{IntoKey, Key, Query, QueryInternal as _, Record, RecordOf, Schema, TotalsPlan};
use crate::tasks;

/// More records are decoded on another thread.
const DECODED_AT_ONCE_MAX: usize = 8_192;

/// Carries records through code that is compiled once, and not for each record type in the user's crate.
pub(super) type Untyped = Box<dyn Any + Send>;

pub(super) fn downcast<T: 'static>(untyped: Untyped) -> T {
    let Ok(value) = untyped.downcast() else { unreachable!("each call gets back the type that it has boxed") };
    *value
}

pub(super) fn get<S: Schema, R: RecordOf<S>>(reads: &dyn Reads, key: &R::Key) -> Answer<Option<R>> {
    reads.get(StoredType::of::<S, R>(), key.to_bytes()).and_then(decode_found)
}

pub(super) fn get_all<S: Schema, R: RecordOf<S>>(
    reads: &dyn Reads,
    keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
) -> Answer<Vec<Option<R>>> {
    let keys = keys.into_iter().map(|key| key.into_key().to_bytes()).collect();
    reads.get_all(StoredType::of::<S, R>(), keys).and_then(|values| values.into_iter().map(decode_found).collect())
}

pub(super) fn query<S: Schema, R: RecordOf<S>>(reads: &dyn Reads, query: &Query<R>) -> Answer<Vec<R>> {
    let values = reads.query(query.plan::<S>(), &R::__VTABLE);
    let decoded = decode_result(values, |values| Ok(Box::new(decode_values::<R>(values)?)));
    decoded.and_then(|records| Ok(downcast(records)))
}

fn decode_result(values: Answer<Vec<Bytes>>, decode: fn(Vec<Bytes>) -> Result<Untyped>) -> Answer<Untyped> {
    values.then(move |values| {
        if values.len() <= DECODED_AT_ONCE_MAX {
            return Answer::ready(decode(values));
        }
        Answer::pending(async move { tasks::spawn_blocking(move || decode(values)).await? })
    })
}

pub(super) fn count<S: Schema, R: RecordOf<S>>(reads: &dyn Reads, query: &Query<R>) -> Answer<u64> {
    reads.read(query.plan::<S>(), &R::__VTABLE, Count {})
}

pub(super) fn count_by<S: Schema, K: Key, R: RecordOf<S>>(
    reads: &dyn Reads,
    query: &Query<R>,
) -> Answer<Vec<(K, u64)>> {
    match query.group_form::<K>() {
        Ok(form) => {
            reads.read(query.group_plan::<S>(), &R::__VTABLE, Groups { form }).and_then(Query::<R>::decode_groups)
        }
        Err(error) => Answer::ready(Err(error)),
    }
}

pub(super) fn totals<R: Record, T: Send + 'static>(reads: &dyn Reads, read: Result<TotalsPlan<T>>) -> Answer<T> {
    match read {
        Ok(read) => reads.read(read.plan.clone(), &R::__VTABLE, Totals {}).and_then(move |groups| read.decode(groups)),
        Err(error) => Answer::ready(Err(error)),
    }
}

pub(super) fn page<S: Schema, R: RecordOf<S>>(
    reads: &dyn Reads,
    query: Query<R>,
    token: Option<&PageToken>,
) -> Answer<Page<R>> {
    match PagePlan::of_query::<S, R>(query, token) {
        Ok(page) => reads.query(page.plan.clone(), &R::__VTABLE).and_then(|values| page.decode(values)),
        Err(error) => Answer::ready(Err(error)),
    }
}
