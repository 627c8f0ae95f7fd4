//! Decodes stored values, and reads typed records from rows in this process.

use bytes::Bytes;

use super::execute::{All, Count, Groups, Totals};
use super::{LoadPlan, Loaded, Page, PagePlan, PageToken, ReadKind, execute};
use crate::error::Result;
use crate::schema::{
    IntoKey, Key, Plan, Query, QueryInternal as _, Record, RecordId, RecordOf, RecordVtable, Schema, TotalsPlan,
};
use crate::storage::RowsExt;

pub(crate) fn decode_found<R: Record>(value: Option<Bytes>) -> Result<Option<R>> {
    let Some(value) = value else { return Ok(None) };
    Ok(Some(R::__decode(&value)?))
}

/// Frees each value once it is decoded, so that a large result is not in memory twice.
pub(crate) fn decode_values<R: Record>(values: Vec<Bytes>) -> Result<Vec<R>> {
    // `collect` would add some dozens of functions to the user's crate for each record type.
    let mut records = Vec::with_capacity(values.len());
    for value in values {
        records.push(R::__decode(&value)?);
    }
    Ok(records)
}

/// Reads with all rights.
pub(crate) fn read<K: ReadKind>(rows: &impl RowsExt, plan: &Plan, vtable: &RecordVtable, kind: K) -> Result<K::Output> {
    K::output(execute(rows, None, plan, vtable, &kind.into())?)
}

pub(crate) fn values(rows: &impl RowsExt, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>> {
    Ok(read(rows, plan, vtable, All { skipped_max: usize::MAX })?.rows)
}

pub(crate) fn get<S: Schema, R: RecordOf<S>>(rows: &impl RowsExt, key: &R::Key) -> Result<Option<R>> {
    let row = rows.record(RecordId::of_member::<S, R>(), &R::__VTABLE, &key.to_bytes())?;
    decode_found(row.map(|(_round, value)| value))
}

pub(crate) fn get_all<S: Schema, R: RecordOf<S>>(
    rows: &impl RowsExt,
    keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
) -> Result<Vec<Option<R>>> {
    keys.into_iter().map(|key| get::<S, R>(rows, &key.into_key())).collect()
}

pub(crate) fn query<S: Schema, R: RecordOf<S>>(rows: &impl RowsExt, query: &Query<R>) -> Result<Vec<R>> {
    decode_values(values(rows, &query.plan::<S>(), &R::__VTABLE)?)
}

pub(crate) fn count<S: Schema, R: RecordOf<S>>(rows: &impl RowsExt, query: &Query<R>) -> Result<u64> {
    read(rows, &query.plan::<S>(), &R::__VTABLE, Count {})
}

pub(crate) fn count_by<S: Schema, K: Key, R: RecordOf<S>>(
    rows: &impl RowsExt,
    query: &Query<R>,
) -> Result<Vec<(K, u64)>> {
    let form = query.group_form::<K>()?;
    let groups = read(rows, &query.group_plan::<S>(), &R::__VTABLE, Groups { form })?;
    Query::<R>::decode_groups(groups)
}

pub(crate) fn totals<R: Record, T>(rows: &impl RowsExt, totals: &TotalsPlan<T>) -> Result<T> {
    totals.decode(read(rows, &totals.plan, &R::__VTABLE, Totals {})?)
}

pub(crate) fn page<S: Schema, R: RecordOf<S>>(
    rows: &impl RowsExt,
    query: Query<R>,
    token: Option<&PageToken>,
) -> Result<Page<R>> {
    let page = PagePlan::of_query::<S, R>(query, token)?;
    let values = values(rows, &page.plan, &R::__VTABLE)?;
    page.decode(values)
}

pub(crate) fn load<S: Schema, R: RecordOf<S>>(
    rows: &impl RowsExt,
    query: Query<R>,
    token: Option<&PageToken>,
) -> Result<Loaded<R>> {
    let load = LoadPlan::of::<S, R>(query, token)?;
    let values = load.read(rows)?;
    load.decode(values)
}
