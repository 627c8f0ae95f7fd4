//! Shows the records in the versions of this program, if another program has used the copy before.
//!
//! This happens while the copy is opened, so no reader sees a part of it. It is not a write: timestamps and vectors stay the
//! same, and nothing is sent to other nodes.
//!
//! Invariants:
//! - While the records of a type are converted, its stored versions are all possible ones. So an interrupted conversion
//!   starts again, whatever program is started next.
//! - No value is lost: an older program also keeps what it cannot read.

use bytes::Bytes;

use super::pages::read_content;
use super::stored::damaged;
use super::{Batch, LocalCopy, META_ID, STEP_BYTES, next_rows};
use crate::collections::{HashSet, SortedMap};
use crate::entropy;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, Row};
use crate::machine::Versions;
use crate::network::ClusterId;
use crate::schema::RecordId;
use crate::storage::{Rows, WriteSet, layout as store_layout};

impl LocalCopy {
    /// Converts the record types whose stored version is not the one of this program.
    pub(super) fn convert(&mut self, stored: &Versions) -> Result<()> {
        let before = stored.stored();
        let newest: SortedMap<RecordId, (u8, u8)> =
            self.catalog.records().map(|(record, vtable)| (record, (vtable.version, vtable.version))).collect();
        let mut changed: HashSet<RecordId> = before.keys().chain(newest.keys()).copied().collect();
        changed.retain(|record| before.get(record) != newest.get(record));
        // The program may have got the variant or the field that it lacked, without a new version.
        for (record, vtable) in self.catalog.records() {
            let has_untraced = vtable.versions().any(|known| known.untraced_type().is_some());
            let unread = self.store.view().get(&layout::unread_key(record))?;
            if has_untraced && unread.is_some_and(|row| layout::split_number_value(&row) != Some(0)) {
                changed.insert(record);
            }
        }
        let version = |of: Option<&(u8, u8)>| of.map(|(_, newest)| *newest);
        if changed.iter().any(|record| version(newest.get(record)) < version(before.get(record))) {
            // The stored changes have values that this program cannot read, so no watch may continue there.
            self.id = ClusterId(entropy::bytes());
            self.store.set_meta(META_ID, Bytes::copy_from_slice(&self.id.0))?;
        }
        for record in changed {
            self.step(|batch| batch.begin_conversion(record))?;
            while self.step(|batch| batch.remove_index_rows(record))? {}
            let mut after = None;
            while let Some(last) = self.step(|batch| batch.convert_rows(record, after.as_ref()))? {
                after = Some(last);
            }
            let versions = newest.get(&record).map(|versions| Versions::value_of(*versions)).transpose()?;
            self.store.write_rows_at_open(vec![(store_layout::version_key(record), versions)])?;
        }
        Ok(())
    }

    pub(super) fn step<T>(&mut self, step: impl FnOnce(&mut Batch<'_>) -> Result<T>) -> Result<T> {
        let mut batch = self.begin();
        let result = step(&mut batch)?;
        batch.install()?;
        self.flush()?;
        Ok(result)
    }
}

impl Batch<'_> {
    fn begin_conversion(&mut self, record: RecordId) -> Result<()> {
        let mut changes = WriteSet::default();
        changes.put(store_layout::version_key(record), Versions::value_of((1, u8::MAX))?);
        changes.remove(layout::unread_key(record));
        self.draft.write(changes);
        self.is_changed = true;
        Ok(())
    }

    /// Removes the next index rows of a record type. Returns whether there may be more.
    fn remove_index_rows(&mut self, record: RecordId) -> Result<bool> {
        let (rows, next) = next_rows(&self.draft, &store_layout::indexes_prefix(record), None)?;
        let mut changes = WriteSet::default();
        for (row_key, row) in rows {
            changes.replace(row_key, Some(&row), None);
        }
        self.draft.write(changes);
        self.is_changed = true;
        Ok(next.is_some())
    }

    /// Converts the next records of a type. Returns the row after which the next call must start.
    fn convert_rows(&mut self, record: RecordId, after: Option<&Bytes>) -> Result<Option<Bytes>> {
        let (rows, next) = next_rows(&self.draft, &layout::timestamp_key(record, &[]), after)?;
        let mut bytes = 0;
        for (row_key, row) in rows {
            let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            let write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
            let content = read_content(&self.draft, record, &key, &write)?;
            if content == Content::Removal {
                continue;
            }
            let was_shown = self.remove_record_row(record, &key)?;
            let mut effect = self.effect_of_content(&self.draft, record, &key, &content)?;
            if was_shown {
                // The record is still the same, so watchers get no change.
                effect.changes.change = None;
            }
            self.count_unread(record, None, effect.original.as_ref())?;
            let row = Row::new(record, key, write.timestamp, write.sequence, content);
            bytes += row.bytes();
            self.store_keeping_checksum(&row, Some(write), effect);
            if bytes >= STEP_BYTES {
                return Ok(Some(row_key));
            }
        }
        Ok(next)
    }

    /// Removes the row of a record without its index rows. Returns whether there was one.
    pub(super) fn remove_record_row(&mut self, record: RecordId, key: &[u8]) -> Result<bool> {
        let row_key = store_layout::record_key(record, key);
        let row = self.draft.get(&row_key)?;
        let mut changes = WriteSet::default();
        if let Some(row) = &row {
            changes.replace(row_key, Some(row), None);
        }
        self.draft.write(changes);
        Ok(row.is_some())
    }
}
