//! Records of an earlier version that this program cannot convert, for example because its `From` panics.
//!
//! Such a record has no value that a query could return, and another node may send one at any time. So it is kept as it was
//! written, and marked. The status names it, and a read of its key fails.
//!
//! Invariants:
//! - A marked key has no record row. The next write to the key removes the mark.
//! - Each start tries the marked records again, since a corrected `From` needs no new version.

use bytes::Bytes;

use super::pages::read_content;
use super::stored::{damaged, stored_value};
use super::{Batch, LocalCopy, STEP_BYTES, next_rows};
use crate::command::{Outcome, Refusal, Write, truncate_reason};
use crate::error::{Error, Result};
use crate::eventual::layout;
use crate::eventual::row::Row;
use crate::schema::{RecordId, RecordVtable, shown};
use crate::storage::Rows;

const LOG_TARGET: &str = "netabase::eventual::local_copy::stuck";

/// This meta row exists once all stuck records are marked. The releases up to 0.1.2 have hidden them without a mark.
const META_MARKED: &str = "stuck";
/// The status and the metrics count the marks on each call.
const COUNTED_MAX: usize = 1_000;

/// Returns how many records of a type are stuck, and the key, the cause and the remedy for the first one.
pub fn stuck_records(rows: &dyn Rows, record: RecordId) -> Result<Option<(u64, String)>> {
    let mut marks = rows.scan_prefix(&layout::stuck_key(record, &[]))?.take(COUNTED_MAX);
    let Some((_, reason)) = marks.next().transpose()? else { return Ok(None) };
    let count = marks.try_fold(1, |count, mark| mark.map(|_| count + 1))?;
    Ok(Some((count, String::from_utf8_lossy(&reason).into_owned())))
}

/// Fails if a key has no record only because that is stuck.
pub fn check_not_stuck(rows: &dyn Rows, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<()> {
    let Some(reason) = mark(rows, record, vtable, key)? else { return Ok(()) };
    Err(Error::Codec { record: vtable.name.to_owned(), reason: String::from_utf8_lossy(&reason).into_owned() })
}

fn can_be_stuck(vtable: &RecordVtable) -> bool {
    vtable.eventual && vtable.before.is_some()
}

fn mark(rows: &dyn Rows, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>> {
    if can_be_stuck(vtable) { rows.get(&layout::stuck_key(record, key)) } else { Ok(None) }
}

impl LocalCopy {
    /// Shows the stuck records that this program can convert, and logs the others.
    pub(super) fn retry_stuck(&mut self) -> Result<()> {
        self.retry_keys(&layout::stuck_prefix())?;

        let versioned: Vec<_> = self.catalog.records().filter(|(_, vtable)| can_be_stuck(vtable)).collect();
        if !versioned.is_empty() && self.store.meta(META_MARKED)?.is_none() {
            for (record, _) in &versioned {
                self.retry_keys(&layout::timestamp_key(*record, &[]))?;
            }
            self.store.set_meta(META_MARKED, Bytes::from_static(&[1]))?;
        }

        for (record, vtable) in versioned {
            if let Some((records, reason)) = stuck_records(&self.store.view(), record)? {
                tracing::warn!(
                    target: LOG_TARGET,
                    record = vtable.name, records, reason, "some records cannot be converted"
                );
            }
        }
        Ok(())
    }

    /// Retries the keys of the marks or the timestamp rows with this prefix.
    fn retry_keys(&mut self, prefix: &[u8]) -> Result<()> {
        let mut after = None;
        while let Some(last) = self.step(|batch| batch.retry_next(prefix, after.as_ref()))? {
            after = Some(last);
        }
        Ok(())
    }
}

impl Batch<'_> {
    pub(super) fn can_be_stuck(&self, record: RecordId) -> bool {
        self.catalog.record(record).is_some_and(can_be_stuck)
    }

    /// Returns why the record with this key is stuck, if it is.
    pub(super) fn stuck_mark(&self, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
        self.catalog.record(record).map_or(Ok(None), |vtable| mark(&self.draft, record, vtable, key))
    }

    /// Returns the mark for a put that was refused. `None` if its value is also invalid in its own version.
    pub(super) fn new_stuck_mark(&self, key: &Bytes, put: &Write, outcome: &Outcome) -> Option<Bytes> {
        let Err(Refusal::Undecodable { reason, .. }) = outcome else { return None };
        let vtable = self.catalog.record(put.record())?;
        let version = *put.payload().first()?;
        if version >= vtable.version || self.write_rules.key(put).as_ref() != Some(key) {
            return None;
        }

        let key = truncate_reason(shown(&self.catalog.descriptor().version(vtable.name, version)?.key, key));
        let mark = format!(
            "the record {key} cannot be converted from version {version} ({reason}), so queries lack it: store it again, \
             remove it, or start a corrected program"
        );
        Some(mark.into())
    }

    /// Returns the row after which the next call must start.
    fn retry_next(&mut self, prefix: &[u8], after: Option<&Bytes>) -> Result<Option<Bytes>> {
        let (rows, next) = next_rows(&self.draft, prefix, after)?;
        let mut bytes = 0;
        for (row_key, _) in rows {
            let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            bytes += self.retry(record, key)?;
            if bytes >= STEP_BYTES {
                return Ok(Some(row_key));
            }
        }
        Ok(next)
    }

    /// Shows or marks a record that is not shown. Returns its size.
    fn retry(&mut self, record: RecordId, key: Bytes) -> Result<usize> {
        // An earlier program or release may have replaced the record, and left its mark.
        let mark_key = layout::stuck_key(record, &key);
        if self.draft.get(&mark_key)?.is_some() {
            self.set_row(mark_key, None);
        }

        let Some(write) = self.current(record, &key)?.filter(|write| write.original.is_some()) else { return Ok(0) };
        if stored_value(&self.draft, record, &key)?.is_some()
            || self.needs_other_program(record, write.original.as_ref())
        {
            return Ok(0);
        }

        let content = read_content(&self.draft, record, &key, &write)?;
        let effect = self.effect_of_content(&self.draft, record, &key, &content)?;
        let row = Row::new(record, key, write.timestamp, write.sequence, content);
        self.store_keeping_checksum(&row, Some(write), effect);
        Ok(row.bytes())
    }
}
