//! Drops the letters of deleted text from the contributions that have inserted it. Concurrent edits need only their positions.
//!
//! An author does that with its next change. But most authors have ended, such as the last start of an app. So a node relays their
//! contribution without those letters, under the same sequence. That outranks the stored one on each copy, and the next change of its
//! author outranks it in turn.
//!
//! Invariant: this changes no text, since the node has the contribution that removes the letters.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::contributions::Contributions;
use super::join::Join;
use crate::error::Result;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{STEP_BYTES, contribution_by};
use crate::eventual::row::{Content, Contribution, Row};
use crate::schema::RecordId;
use crate::schema::merge::has_texts;
use crate::tasks::time::Instant;

/// All copies get such a contribution again. So a larger one waits for the daily pass over all records.
const EARLY_BYTES_MAX: usize = 16 << 10;
const RECORDS_MAX: usize = 1_024;
/// Further records need an extra pass. A busy node has too many all the time, so those passes keep this distance.
const PASS_INTERVAL: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(crate) struct ChangedRecords {
    /// The records that have got a contribution lately, each with whether that was since the last check.
    recent: BTreeMap<(RecordId, Bytes), bool>,
    /// Whether a record was left out, since there were too many.
    needs_pass: bool,
    last_pass: Option<Instant>,
}

impl ChangedRecords {
    /// The time between two checks. A record that has rested from one to the next has no typist who would resend its text.
    pub(crate) const REST: Duration = Duration::from_secs(45);

    pub(crate) fn has_work(&self) -> bool {
        self.needs_pass || !self.recent.is_empty()
    }

    /// Returns whether a pass over all records must find those that were left out.
    pub(crate) fn take_due_pass(&mut self) -> bool {
        let has_paused = self.last_pass.is_none_or(|last| last.elapsed() >= PASS_INTERVAL);
        let is_due = self.needs_pass && has_paused;
        if is_due {
            self.needs_pass = false;
            self.last_pass = Some(Instant::now());
        }
        is_due
    }

    pub(crate) fn add(&mut self, record: RecordId, key: &Bytes) {
        if let Some(is_recent) = self.recent.get_mut(&(record, key.clone())) {
            *is_recent = true;
        } else if self.recent.len() < RECORDS_MAX {
            // The key may share the memory of a whole page.
            self.recent.insert((record, Bytes::copy_from_slice(key)), true);
        } else {
            self.needs_pass = true;
        }
    }

    fn take_rested(&mut self) -> Vec<(RecordId, Bytes)> {
        let mut rested = Vec::new();
        self.recent.retain(|record, is_recent| {
            if !*is_recent {
                rested.push(record.clone());
            }
            std::mem::take(is_recent)
        });
        rested
    }
}

/// Drops the deleted letters of the records that have rested since the last call.
pub(crate) fn drop_rested_text(parts: &mut Parts<'_>) -> Result<()> {
    let mut bytes = 0;
    for (record, key) in parts.writes.changed_records().map(ChangedRecords::take_rested).unwrap_or_default() {
        if bytes < STEP_BYTES {
            bytes += drop_deleted_text(parts, record, &key, EARLY_BYTES_MAX)?;
        } else if let Some(changed) = parts.writes.changed_records() {
            // It waits for the next call.
            changed.recent.insert((record, key), false);
        }
    }
    Ok(())
}

/// Rewrites the contributions of up to `bytes_max`, if this copy is a node. Returns the size of those that it has read.
pub(crate) fn drop_deleted_text(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    bytes_max: usize,
) -> Result<usize> {
    let Parts { draft, writes, merges, own, .. } = parts;
    let fields = draft.program().merged_fields(record).filter(|fields| has_texts(*fields));
    let Some(fields) = fields.filter(|_| writes.changed_records().is_some()) else { return Ok(0) };
    let Some(generation) = draft.current(record, key)?.and_then(|write| write.generation) else { return Ok(0) };

    let all = Contributions::load(draft.rows(), record, key)?;
    let bytes = all.iter().map(|(_, _, contribution)| contribution.changes.len()).sum();
    if all.iter().nth(1).is_none() {
        return Ok(bytes);
    }

    let mut join = Join::of(&all, fields, generation);
    for (author, sequence, stored) in all.counting(generation).filter(|(_, _, it)| it.changes.len() <= bytes_max) {
        let Some(changes) = join.fields.without_removed_text(author.0, &stored.changes) else { continue };
        // A stand-in has no row of its own.
        let row = contribution_by(draft.rows(), record, key, author)?;
        let Some(row) = row.filter(|row| row.author() == (author, sequence)) else { continue };

        if own.outrank(draft, writes, &row)? {
            merges.forget(record, key);
            let content = Content::Contribution(Contribution { generation: stored.generation, changes });
            own.relay(draft, writes, Row { content, ..row })?;
        }
    }
    Ok(bytes)
}
