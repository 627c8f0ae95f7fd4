//! The records that a run has read or written, so that reading them again takes no round trip.
//!
//! The member has noted the first read, and its view never changes. So only the writes of the run can outdate a value.

use bytes::Bytes;

use super::KeptWrite;
use super::waiting_reads::{Found, Wanted};
use crate::collections::{HashMap, HashSet};
use crate::command::RecordKey;
use crate::schema::{Catalog, RecordId, RecordVtable, ValueVersion};

#[derive(Debug, Default)]
pub(super) struct KnownValues {
    by_key: HashMap<RecordKey, Option<Bytes>>,
    /// The results of queries. Their keys cost a decoding each, and most runs never need them.
    selected: HashMap<RecordId, Vec<Bytes>>,
    /// Written under rules. Only the member can tell whether the client may still read them.
    maybe_hidden: HashSet<RecordKey>,
    bytes: usize,
    /// Beyond this size, no further answer is kept.
    bytes_max: usize,
}

impl KnownValues {
    pub(super) fn new(bytes_max: usize) -> Self {
        KnownValues { bytes_max, ..KnownValues::default() }
    }

    /// Keeps an answer that has seen all writes so far.
    pub(super) fn on_answer(&mut self, wanted: &Wanted, found: &Found) {
        if self.bytes >= self.bytes_max {
            return;
        }
        match (wanted, found) {
            (Wanted::Values { record, keys }, Found::Values(values)) => {
                self.bytes += values.iter().flatten().map(Bytes::len).sum::<usize>();
                self.by_key.extend(keys.iter().map(|key| (*record, key.clone())).zip(values.iter().cloned()));
            }
            (Wanted::Page(plan), Found::Page(page)) => {
                self.bytes += page.rows.iter().map(Bytes::len).sum::<usize>();
                self.selected.entry(plan.record).or_default().extend_from_slice(&page.rows);
            }
            _ => {}
        }
    }

    pub(super) fn on_write(&mut self, KeptWrite { write, key, predicted }: &KeptWrite, may_have_rules: bool) {
        if predicted.is_some() {
            return;
        }
        match (key, write.value()) {
            (Some(key), Some(_)) if may_have_rules => _ = self.maybe_hidden.insert((write.record(), key.clone())),
            (Some(key), Some(_)) => {
                _ = self.by_key.insert((write.record(), key.clone()), Some(write.payload().clone()))
            }
            // A removal may cascade to any type.
            _ => *self = KnownValues::new(self.bytes_max),
        }
    }

    /// Returns `None` unless all wanted values are known.
    pub(super) fn find(&mut self, wanted: &Wanted, catalog: &Catalog) -> Option<Found> {
        let Wanted::Values { record, keys } = wanted else { return None };
        // Only the member can tell whether a write has made a record expire.
        let vtable = catalog.record(*record).filter(|vtable| !vtable.expires())?;
        if keys.iter().any(|key| self.maybe_hidden.contains(&(*record, key.clone()))) {
            return None;
        }
        self.add_selected(*record, vtable);

        // The member may convert a value of another version.
        let is_current =
            |value: &Option<Bytes>| value.as_ref().is_none_or(|value| ValueVersion::of(value) == vtable.version);
        let values = keys.iter().map(|key| self.by_key.get(&(*record, key.clone())).cloned().filter(is_current));
        values.collect::<Option<_>>().map(Found::Values)
    }

    fn add_selected(&mut self, record: RecordId, vtable: &RecordVtable) {
        for value in self.selected.remove(&record).unwrap_or_default() {
            if let Ok((_, rows)) = vtable.stored_rows(&value) {
                // An entry may come from a write after the query.
                self.by_key.entry((record, rows.key.into())).or_insert(Some(value));
            }
        }
    }
}
