//! The number of stored records of each type.
//!
//! ```text
//! the count in a view = the count when the store was opened + the changes up to that view
//! ```
//! Each flush stores the counts together with the checksum of the rows. If a store has none for its checksum, an earlier release or a
//! snapshot has written it. The first reader that needs a count then scans that type, once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::engine::{Snapshot, StoreError};
use super::layout;
use super::sum::Sum;
use crate::error::Result;
use crate::schema::{RecordId, codec};
use crate::sync::lock;

/// How many records of each type some writes have added. Removals count as negative.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountChanges {
    /// Most writes concern one type, and then need no allocation.
    first: Option<(RecordId, i64)>,
    others: BTreeMap<RecordId, i64>,
}

impl CountChanges {
    pub(super) fn add(&mut self, record: RecordId, records: i64) {
        match self.first.get_or_insert((record, 0)) {
            (first, count) if *first == record => *count += records,
            _ => *self.others.entry(record).or_default() += records,
        }
    }

    pub(super) fn join(&mut self, other: &CountChanges) {
        other.iter().for_each(|(record, records)| self.add(record, records));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    fn of(&self, record: RecordId) -> i64 {
        self.iter().find(|(counted, _)| *counted == record).map_or(0, |(_, records)| records)
    }

    fn iter(&self) -> impl Iterator<Item = (RecordId, i64)> {
        self.first.into_iter().chain(self.others.iter().map(|(record, records)| (*record, *records)))
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Known {
    counts: BTreeMap<RecordId, u64>,
    /// Whether the other types have no records. Otherwise their counts are unknown.
    is_complete: bool,
}

/// The counts as of one round.
#[derive(Clone)]
pub(super) struct RecordCounts {
    /// All views of a store share this.
    at_open: Arc<Mutex<Known>>,
    pub(super) changes: CountChanges,
}

impl RecordCounts {
    pub(super) fn load(base: &dyn Snapshot, sum: Sum) -> Result<RecordCounts, StoreError> {
        let row = base.get(&layout::meta_key(layout::META_COUNTS))?;
        let stored =
            row.and_then(|row| codec::decode::<(Sum, Known)>(&row).ok()).filter(|(counted, _)| *counted == sum);
        let known =
            stored.map_or_else(|| Known { is_complete: sum == Sum::default(), ..Known::default() }, |(_, known)| known);
        Ok(RecordCounts { at_open: Arc::new(Mutex::new(known)), changes: CountChanges::default() })
    }

    /// `scan` counts the records of this round.
    pub(super) fn of(&self, record: RecordId, scan: impl FnOnce() -> Result<u64>) -> Result<u64> {
        let at_open = lock(&self.at_open).count(record);
        if let Some(at_open) = at_open {
            return Ok(at_open.wrapping_add_signed(self.changes.of(record)));
        }

        let count = scan()?;
        lock(&self.at_open).counts.insert(record, count.wrapping_add_signed(-self.changes.of(record)));
        Ok(count)
    }

    /// Returns the row that stores the counts for the rows with this checksum.
    pub(super) fn row(&self, sum: Sum) -> (Bytes, Option<Bytes>) {
        let mut known = lock(&self.at_open).clone();
        for (record, records) in self.changes.iter() {
            if let Some(at_open) = known.count(record) {
                known.counts.insert(record, at_open.wrapping_add_signed(records));
            }
        }
        (
            layout::meta_key(layout::META_COUNTS),
            Some(codec::encode(&(sum, known)).expect("plain data always encodes").into()),
        )
    }
}

impl Known {
    fn count(&self, record: RecordId) -> Option<u64> {
        self.counts.get(&record).copied().or(self.is_complete.then_some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{Engine, MemoryEngine, Store, WriteSet};

    const RECORD: RecordId = RecordId(7);

    fn write(store: &mut Store, keys: std::ops::Range<u8>, value: Option<&'static [u8]>) {
        let round = store.applied() + 1;
        let mut draft = store.draft();
        for key in keys {
            let rows = WriteSet::of_row(&draft, layout::record_key(RECORD, &[key]), value.map(Bytes::from_static));
            draft.write(rows.unwrap());
        }
        draft.install(round).unwrap();

        let done = store.begin_flush().unwrap().run([]).unwrap();
        drop(store.end_flush(done).unwrap());
    }

    /// Returns the count, unless that needs a scan.
    fn known(store: &Store) -> Option<u64> {
        store.view().counts.of(RECORD, || Err(crate::Error::Timeout)).ok()
    }

    #[test]
    fn a_count_is_scanned_only_once_after_an_earlier_release_has_written() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let mut store = Store::open(Arc::clone(&engine)).unwrap();
        write(&mut store, 0..10, Some(b"record"));
        let stale = engine.snapshot().unwrap().get(&layout::meta_key(layout::META_COUNTS)).unwrap();
        write(&mut store, 5..20, None);
        assert_eq!(known(&Store::open(Arc::clone(&engine)).unwrap()), Some(5));

        // Such a release leaves the row as it is.
        engine.write(&mut [(layout::meta_key(layout::META_COUNTS), stale)].into_iter(), true).unwrap();
        let mut store = Store::open(Arc::clone(&engine)).unwrap();
        let before = store.view();
        write(&mut store, 3..8, Some(b"other"));
        assert_eq!(known(&store), None);
        assert_eq!(before.counts.of(RECORD, || Ok(5)).unwrap(), 5);
        write(&mut store, 0..1, None);
        assert_eq!(known(&Store::open(engine).unwrap()), Some(7));
    }
}
