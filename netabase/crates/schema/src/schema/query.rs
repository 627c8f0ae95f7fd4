//! `Query<R>`: which records to read, in which order, and how many.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound;

use bytes::Bytes;

use super::key::{Key, KeyForm, decode_all};
use super::plan::{After, Plan};
use super::record::{Record, all_rows};
use super::selection::{IntoKey, IntoPrefix, IntoRange, IntoSelection};
use super::selector::counted_key;
use super::{Bounds, IndexId, IndexKeys, RecordId, Search};
use super::{RecordOf, Schema};
use crate::error::{Error, Result};

/// Which records of a type to read, in which order, and how many.
///
/// Created by [`Record::all`], [`Record::range`], [`Record::prefix`] and the generated `by_…` functions. Pass it to
/// `query`, `count`, `stream` or `watch`. The records are sorted by their key, or by the index and then by the key.
#[must_use = "a query reads nothing until you pass it to `db.query(..)`"]
pub struct Query<R: Record> {
    search: Search,
    /// The filter with which the query begins, or the index in which it selects missing values. Neither sorts the records.
    scanned: Option<IndexId>,
    limit: Option<usize>,
    reverse: bool,
    start: Option<Start>,
    record: PhantomData<fn() -> R>,
}

/// What a query starts after.
#[derive(Clone, Debug)]
enum Start {
    Position(After),
    /// A record with this key and these keys in the index. The direction decides which of them counts.
    Record(Vec<u8>, IndexKeys),
}

impl<R: Record> Query<R> {
    fn new(search: Search) -> Self {
        Query { search, scanned: None, limit: None, reverse: false, start: None, record: PhantomData }
    }

    pub(crate) fn range(range: impl IntoRange<R::Key>) -> Self {
        Query::new(Search::new(None, range.into_bounds()))
    }

    pub(crate) fn prefix(prefix: impl IntoPrefix<R::Key>) -> Self {
        Query::new(Search::new(None, prefix.into_prefix()))
    }

    /// Creates the query that a generated `by_…` function returns.
    #[doc(hidden)]
    pub fn __index<P>(index: &'static str, selection: impl IntoSelection<P>) -> Self {
        let (id, vtable) = (IndexId::named(index), &R::__VTABLE);
        if selection.is_missing() {
            return Query { scanned: Some(id), ..Query::new(Search::missing_in(id)) };
        }
        let mut search = Search::new(Some(id), selection.into_selection());
        if let Some(known) = vtable.indexes.iter().chain(vtable.filters).find(|it| it.name == index && it.is_computed) {
            search = search.by_words(&(known.form)());
        }
        if vtable.filters.iter().any(|filter| filter.name == index) {
            return Query { scanned: Some(id), ..Query::new(search.by_scan()) };
        }
        Query::new(search)
    }

    /// Returns only the records that another query also selects: `Issue::by_project(7).and(Issue::by_priority(3..))`.
    ///
    /// The node reads the rows of the first query, in its order, and checks each record. So begin with the query that selects
    /// the fewest records. A `limit` counts only the records that remain. That of `other` has no effect, nor has its order.
    pub fn and(self, other: Query<R>) -> Self {
        Query { search: self.search.and(other.search), ..self }
    }

    /// Returns only the records that another query does not select. Works like [`and`](Self::and).
    pub fn and_not(self, other: Query<R>) -> Self {
        Query { search: self.search.and_not(other.search), ..self }
    }

    /// Returns at most this many records.
    pub fn limit(mut self, records: usize) -> Self {
        self.limit = Some(records);
        self
    }

    /// Returns the records in reverse order.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
        self
    }

    /// Returns only records after this key, in the direction of the query.
    ///
    /// With an index, the query continues after the index row of the record that has this key when the query runs.
    /// [`after_record`](Query::after_record) also works if that record was changed or removed in the meantime.
    pub fn after(self, key: impl IntoKey<R::Key>) -> Self {
        self.after_position(After::Key(key.into_key().to_bytes()))
    }

    /// Returns only records after this one, in the order of the query. Pass the last record of a page to get the next
    /// page.
    ///
    /// For a computed index, this computes the keys of the record again. If they may have changed, use `page` instead.
    pub fn after_record(self, record: &R) -> Self {
        let Some(id) = self.search.index else { return self.after_position(After::Key(record.key().to_bytes())) };
        let rows = all_rows(record);
        let mut indexes = R::__VTABLE.indexes.iter().zip(rows.index_keys);
        let index_keys = indexes.find(|(index, _)| IndexId::named(index.name) == id).map(|(_, keys)| keys);
        Query { start: Some(Start::Record(rows.key, index_keys.unwrap_or_default())), ..self }
    }

    fn after_position(self, after: After) -> Self {
        Query { start: Some(Start::Position(after)), ..self }
    }

    /// Converts the query to byte bounds for the record type with this id.
    pub(super) fn plan_of(&self, record: RecordId) -> Plan {
        let after = self.start.clone().and_then(|start| match start {
            Start::Position(after) => Some(after),
            Start::Record(key, index_keys) => {
                Some(After::Row { index_key: counted_key(index_keys, &self.search.bounds, self.reverse)?, key })
            }
        });
        let form = |id| R::__VTABLE.index_or_filter(id).map(|index| (index.form)());
        // No row comes after a record that is not in the index.
        let limit = if self.start.is_some() && after.is_none() { Some(0) } else { self.limit };
        let plan = self.search.clone().into_plan(record, form);
        let needs_version = plan.index.is_some() || !plan.conditions.is_empty() || R::__VTABLE.has_retired_fields;
        let version = needs_version.then_some(R::__VTABLE.version);
        Plan { limit, reverse: self.reverse, after, version, ..plan }
    }
}

/// The methods of [`Query`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait QueryInternal<R: Record>: Sized {
    fn all() -> Self;

    /// Lowers the limit to one record. A limit of 0 stays.
    fn only_first(self) -> Self;

    /// Returns the layout of the keys by which the query is sorted.
    fn form(&self) -> KeyForm;

    /// Returns the layout of `K`, if the query can be grouped by it.
    fn group_form<K: Key>(&self) -> Result<KeyForm>;

    fn decode_groups<K: Key>(groups: Vec<(Bytes, u64)>) -> Result<Vec<(K, u64)>>;

    /// Converts the query to byte bounds for the schema `S`.
    fn plan<S: Schema>(&self) -> Plan
    where
        R: RecordOf<S>;
}

impl<R: Record> QueryInternal<R> for Query<R> {
    fn all() -> Self {
        Query::new(Search::new(None, Bounds::everything()))
    }

    fn only_first(self) -> Self {
        let limit = self.limit.unwrap_or(1).min(1);
        self.limit(limit)
    }

    fn form(&self) -> KeyForm {
        let vtable = &R::__VTABLE;
        self.search.index.and_then(|id| vtable.index(id)).map_or_else(R::Key::form, |index| (index.form)())
    }

    fn group_form<K: Key>(&self) -> Result<KeyForm> {
        // With a `u64` filter `owner` and a `u64` key, the caller would take the keys for owners.
        let scanned = self.scanned.and_then(|id| R::__VTABLE.index_or_filter(id));
        if let Some(scanned) = scanned.filter(|scanned| (scanned.form)().begins_with(&K::form())) {
            let reason = format!(
                "the query reads no index rows of `{}`, so it cannot group by it: begin with the values of an index or with \
                 `all()`, and pass this query to `and`",
                scanned.name
            );
            return Err(Error::InvalidCall { call: "count_by", reason });
        }

        if self.form().begins_with(&K::form()) {
            return Ok(K::form());
        }
        let reason = format!(
            "the query is not sorted by `{}`: begin with an index, and name the types of its first fields",
            std::any::type_name::<K>()
        );
        Err(Error::InvalidCall { call: "count_by", reason })
    }

    fn decode_groups<K: Key>(groups: Vec<(Bytes, u64)>) -> Result<Vec<(K, u64)>> {
        let wrong =
            |error| Error::Codec { record: R::NAME.to_owned(), reason: format!("the value of a group: {error}") };
        groups.into_iter().map(|(group, records)| Ok((decode_all(&group).map_err(wrong)?, records))).collect()
    }

    fn plan<S: Schema>(&self) -> Plan
    where
        R: RecordOf<S>,
    {
        self.plan_of(RecordId::of_member::<S, R>())
    }
}

impl<R: Record> Clone for Query<R> {
    fn clone(&self) -> Self {
        Query { search: self.search.clone(), start: self.start.clone(), ..*self }
    }
}

impl<R: Record> fmt::Debug for Query<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Bytes<'a>(&'a Bound<Vec<u8>>);
        impl fmt::Debug for Bytes<'_> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self.0 {
                    Bound::Included(bytes) => write!(f, "Included({:02x?})", bytes.as_slice()),
                    Bound::Excluded(bytes) => write!(f, "Excluded({:02x?})", bytes.as_slice()),
                    Bound::Unbounded => f.write_str("Unbounded"),
                }
            }
        }
        f.debug_struct("Query")
            .field("record", &R::NAME)
            .field("index", &self.search.index.and_then(|id| Some(R::__VTABLE.index(id)?.name)))
            .field("lower", &Bytes(&self.search.bounds.lower))
            .field("upper", &Bytes(&self.search.bounds.upper))
            .field("conditions", &self.search.conditions.len())
            .field("limit", &self.limit)
            .field("reverse", &self.reverse)
            .field("after", &self.start)
            .finish()
    }
}
