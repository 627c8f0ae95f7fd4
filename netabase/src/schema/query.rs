//! `Query<R>`: which records to read, in which order, and how many.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound;

use super::key::Key;
use super::plan::{After, Plan};
use super::record::Record;
use super::selection::{Bounds, IntoKey, IntoPrefix, IntoRange, IntoSelection};
use super::{IndexId, RecordId};

/// Which records of a type to read, in which order, and how many.
///
/// Created by [`Record::all`], [`Record::range`], [`Record::prefix`] and the generated `by_…` functions. Pass it to
/// `query`, `count`, `stream` or `watch`. The records are sorted by their key, or by the index and then by the key.
#[must_use = "a query reads nothing until you pass it to `db.query(..)`"]
pub struct Query<R: Record> {
    index: Option<&'static str>,
    bounds: Bounds,
    limit: Option<usize>,
    reverse: bool,
    after: Option<After>,
    /// Whether the page starts after a record that is not in the index. The result is then empty.
    is_past_end: bool,
    record: PhantomData<fn() -> R>,
}

impl<R: Record> Query<R> {
    fn new(index: Option<&'static str>, bounds: Bounds) -> Self {
        Query { index, bounds, limit: None, reverse: false, after: None, is_past_end: false, record: PhantomData }
    }

    pub(crate) fn all() -> Self {
        Query::new(None, Bounds::everything())
    }

    pub(crate) fn range(range: impl IntoRange<R::Key>) -> Self {
        Query::new(None, range.into_bounds())
    }

    pub(crate) fn prefix(prefix: impl IntoPrefix<R::Key>) -> Self {
        Query::new(None, prefix.into_prefix())
    }

    /// Creates the query that a generated `by_…` function returns.
    #[doc(hidden)]
    pub fn __index<P>(index: &'static str, selection: impl IntoSelection<P>) -> Self {
        Query::new(Some(index), selection.into_selection())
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
    pub fn after(mut self, key: impl IntoKey<R::Key>) -> Self {
        (self.after, self.is_past_end) = (Some(After::Key(key.into_key().to_bytes())), false);
        self
    }

    /// Returns only records after this one, in the order of the query. Pass the last record of a page to get the next
    /// page.
    pub fn after_record(mut self, record: &R) -> Self {
        let key = record.key().to_bytes();
        self.after = match self.index {
            None => Some(After::Key(key)),
            Some(name) => index_key(record, name).map(|index_key| After::Row { index_key, key }),
        };
        // The record is not in the index, so no row comes after it.
        self.is_past_end = self.after.is_none();
        self
    }

    /// Returns only records after this position.
    pub(crate) fn after_position(self, after: After) -> Self {
        Query { after: Some(after), is_past_end: false, ..self }
    }

    /// The name of the index that the query reads. `None` if it reads by key.
    pub(crate) fn index(&self) -> Option<&'static str> {
        self.index
    }

    /// Converts the query to byte bounds for the record type with this id.
    pub(super) fn plan_of(&self, record: RecordId) -> Plan {
        Plan {
            record,
            index: self.index.map(IndexId::named),
            lower: self.bounds.lower.clone(),
            upper: self.bounds.upper.clone(),
            limit: if self.is_past_end { Some(0) } else { self.limit },
            reverse: self.reverse,
            after: self.after.clone(),
        }
    }
}

fn index_key<R: Record>(record: &R, name: &str) -> Option<Vec<u8>> {
    let position = R::__VTABLE.indexes.iter().position(|index| index.name == name)?;
    record.__index_keys().into_iter().nth(position).flatten()
}

impl<R: Record> Clone for Query<R> {
    fn clone(&self) -> Self {
        Query {
            index: self.index,
            bounds: self.bounds.clone(),
            limit: self.limit,
            reverse: self.reverse,
            after: self.after.clone(),
            is_past_end: self.is_past_end,
            record: PhantomData,
        }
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
            .field("index", &self.index)
            .field("lower", &Bytes(&self.bounds.lower))
            .field("upper", &Bytes(&self.bounds.upper))
            .field("limit", &self.limit)
            .field("reverse", &self.reverse)
            .field("after", &self.after)
            .finish()
    }
}
