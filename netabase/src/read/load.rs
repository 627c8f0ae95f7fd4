//! `load`: a page of records, together with the records to which they refer.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use super::typed::{self, decode_found};
use super::{Page, PagePlan, PageToken};
use crate::error::{Error, Result};
use crate::schema::{
    IndexId, IntoKey, Key, LazyKeys, Link, Lookup, Plan, Query, QueryInternal as _, Record, RecordId, RecordOf,
    RecordVtable, Schema,
};
use crate::storage::RowsExt;

/// A page, and the records to which it refers. Returned by [`Netabase::load`](crate::Netabase::load).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Loaded<R> {
    /// The records, in the order of the query.
    pub records: Vec<R>,
    /// The token for the next page. `None` if this is the last one.
    pub next: Option<PageToken>,
    /// The records of the [included](Query::include) types.
    pub referenced: Referenced,
}

/// The records to which those of a page refer.
#[derive(Clone)]
pub struct Referenced {
    types: Vec<(TypeId, RecordId)>,
    values: BTreeMap<(RecordId, Vec<u8>), Option<Bytes>>,
}

impl Referenced {
    /// Returns the record with this key. `None` if no record of the page refers to it, or if the rules hide it from this client.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the query has not included this type, and [`Error::Codec`] if the record cannot be decoded.
    pub fn get_record<T: Record>(&self, key: impl IntoKey<T::Key>) -> Result<Option<T>> {
        let Some((_, record)) = self.types.iter().find(|(rust_type, _)| *rust_type == TypeId::of::<T>()) else {
            let reason = format!("it has not loaded the records of `{}`: add `.include::<…>()` to the query", T::NAME);
            return Err(Error::InvalidCall { call: "load", reason });
        };
        decode_found(self.values.get(&(*record, key.into_key().to_bytes())).cloned().flatten())
    }
}

impl fmt::Debug for Referenced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Referenced").field("records", &self.values.values().flatten().count()).finish()
    }
}

/// The reads of one `load`.
#[derive(Clone)]
pub(crate) struct LoadPlan {
    page: PagePlan,
    pub(crate) vtable: &'static RecordVtable,
    pub(crate) links: Vec<Link>,
}

/// The stored values for a [`LoadPlan`].
pub(crate) struct LoadedValues {
    pub(crate) selected: Vec<Bytes>,
    /// By record type and key.
    pub(crate) referenced: BTreeMap<(RecordId, Vec<u8>), Option<Bytes>>,
}

impl LoadedValues {
    pub(crate) fn of(selected: Vec<Bytes>) -> Self {
        LoadedValues { selected, referenced: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, record: RecordId, keys: Vec<Vec<u8>>, values: Vec<Option<Bytes>>) {
        self.referenced.extend(keys.into_iter().map(|key| (record, key)).zip(values));
    }
}

impl LoadPlan {
    pub(crate) fn of<S: Schema, R: RecordOf<S>>(mut query: Query<R>, token: Option<&PageToken>) -> Result<LoadPlan> {
        Ok(LoadPlan {
            links: query.take_links::<S>()?,
            page: PagePlan::of_query::<S, R>(query, token)?,
            vtable: &R::__VTABLE,
        })
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.page.plan
    }

    /// Returns the keys of one link for the values that the plan has selected.
    pub(crate) fn keys(&self, link: &Link, selected: &[Bytes]) -> Result<Vec<Vec<u8>>> {
        LoadPlan::keys_in(self.plan(), self.vtable, link.index, selected)
    }

    /// The record that fills the limit is not a part of the page: it only shows that there is a next one.
    pub(crate) fn keys_in(
        plan: &Plan,
        vtable: &RecordVtable,
        index: IndexId,
        selected: &[Bytes],
    ) -> Result<Vec<Vec<u8>>> {
        let mut keys = BTreeSet::new();
        for value in selected.iter().take(plan.limit.map_or(usize::MAX, |limit| limit.saturating_sub(1))) {
            let of_value = LazyKeys::new(vtable, value).take(Lookup::new(vtable, index));
            keys.extend(of_value.map_err(|reason| Error::Codec { record: vtable.name.to_owned(), reason })?);
        }
        Ok(keys.into_iter().collect())
    }

    /// Reads rows in this process.
    pub(crate) fn read(&self, rows: &impl RowsExt) -> Result<LoadedValues> {
        let mut loaded = LoadedValues::of(typed::values(rows, self.plan(), self.vtable)?);
        for link in &self.links {
            let keys = self.keys(link, &loaded.selected)?;
            let values = keys.iter().map(|key| Ok(rows.record(link.record, link.vtable, key)?.map(|(_, value)| value)));
            let values = values.collect::<Result<_>>()?;
            loaded.add(link.record, keys, values);
        }
        Ok(loaded)
    }

    pub(crate) fn decode<R: Record>(self, LoadedValues { selected, referenced }: LoadedValues) -> Result<Loaded<R>> {
        let Page { records, next } = self.page.decode(selected)?;
        let types = self.links.iter().map(|link| (link.rust_type, link.record)).collect();
        Ok(Loaded { records, next, referenced: Referenced { types, values: referenced } })
    }
}
