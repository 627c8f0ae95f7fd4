//! Records that this program cannot read: their type or version is unknown here, or their value is damaged.
//!
//! ```text
//! write of a peer ─▶ can this program read it? ─ yes ─▶ record and index rows, for queries and watches
//!                                              └ no ──▶ only the timestamp row, with the value as it was written
//! ```
//! Nodes may run programs with different record types, so they must not disagree about which writes are valid. Otherwise
//! some would never get the vector of the others. So every value is stored and passed on, and each program decides for
//! itself what it shows. A record in an earlier version is shown in the version of this program, but sent as it was written.
//! So it remains readable for other nodes with the earlier program.

use std::ops::Bound;

use bytes::Bytes;

use super::effect::Effect;
use super::merged::check_size;
use super::stored::damaged;
use super::{Batch, RefusedRow};
use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row};
use crate::schema::RecordId;
use crate::storage::{Rows, Scan, View, WriteSet, layout as store_layout};

const LOG_TARGET: &str = "netabase::eventual::local_copy::unread";

/// Rows without the one with this key, which is known to be missing: that saves a search on the disk.
struct Without<'r> {
    rows: &'r dyn Rows,
    missing: Bytes,
}

impl Rows for Without<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if key == self.missing { Ok(None) } else { self.rows.get(key) }
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>> {
        self.rows.scan(lower, upper, reverse)
    }
}

/// Returns how many records need another program.
pub(in crate::eventual) fn load_unread(view: &View) -> Result<u64> {
    let mut unread = 0;
    for row in view.scan_prefix(&layout::unread_prefix())? {
        unread += layout::split_number_value(&row?.1).ok_or_else(damaged)?;
    }
    Ok(unread)
}

impl Batch<'_> {
    /// Returns what a row of another node changes. `is_first` says that the key has no other write.
    pub(super) fn effect_of(&mut self, row: &Row, is_first: bool) -> Result<Result<Effect, RefusedRow>> {
        let bytes = row.content.value().map_or(0, Bytes::len).max(row.key.len());
        if bytes > self.record_bytes_max {
            return Ok(Err(RefusedRow::TooLarge { bytes, bytes_max: self.record_bytes_max }));
        }
        let is_merged = self.merged_fields(row.record).is_some();
        if is_merged && matches!(row.content, Content::PlainFields { .. } | Content::Contribution(_)) {
            self.unjoined.insert((row.record, row.key.clone()));
        }
        match &row.content {
            Content::Contribution(contribution) => match check_size(Some(&contribution.changes)) {
                Ok(()) => self.receive_contribution(row, contribution).map(|()| Ok(Effect::default())),
                Err(reason) => Ok(Err(RefusedRow::Invalid(reason))),
            },
            // The record is joined at the end of the batch.
            Content::PlainFields { value, .. } if is_merged => {
                Ok(Ok(Effect { original: Some(value.clone()), ..Effect::default() }))
            }
            _ if is_first => Ok(Ok(self.effect_of_first(row)?)),
            content => Ok(Ok(self.effect_of_content(&self.draft, row.record, &row.key, content)?)),
        }
    }

    /// Returns what a write changes if its key has no record.
    pub(super) fn effect_of_first(&self, row: &Row) -> Result<Effect> {
        let rows = Without { rows: &self.draft, missing: store_layout::record_key(row.record, &row.key) };
        self.effect_of_content(&rows, row.record, &row.key, &row.content)
    }

    /// Returns what a write changes that replaces the record or removes it.
    pub(super) fn effect_of_content(
        &self,
        rows: &dyn Rows,
        record: RecordId,
        key: &Bytes,
        content: &Content,
    ) -> Result<Effect> {
        let value = match (content, self.merged_fields(record)) {
            (Content::Record(value), None) => Some(value.clone()),
            (Content::PlainFields { generation, value }, Some(fields)) => {
                self.load_join(fields, record, key, *generation)?.fields.value(value).ok()
            }
            _ => None,
        };
        self.effect_of_value(rows, (record, key), content, value)
    }

    /// The same if the record gets this value. Without one, it is not shown.
    pub(super) fn effect_of_value(
        &self,
        rows: &dyn Rows,
        (record, key): (RecordId, &Bytes),
        content: &Content,
        value: Option<Bytes>,
    ) -> Result<Effect> {
        let mut stuck = None;
        if let Some(value) = value.filter(|_| !self.needs_other_program(record, content.value())) {
            let write = Write::Put { record, value };
            let (changes, outcome) = self.write_rules.apply(rows, self.versions, &write, self.next_round())?;
            let is_stored = outcome.is_ok() && changes.change.as_ref().is_some_and(|change| change.key == *key);
            match content {
                Content::PlainFields { value, .. } if is_stored => return Ok(Effect::of_plain(changes, value)),
                _ if is_stored => return Ok(Effect::new(changes, content.value())),
                _ => stuck = self.new_stuck_mark(key, &write, &outcome),
            }
        }
        Ok(Effect { changes: self.hide(record, key)?, original: content.value().cloned(), stuck })
    }

    /// Returns the changes after which this program does not show a record.
    pub(super) fn hide(&self, record: RecordId, key: &Bytes) -> Result<WriteSet> {
        let write = Write::Remove { record, key: key.clone() };
        // This is refused only if the record type is unknown. Then there is nothing to hide.
        Ok(self.write_rules.apply(&self.draft, self.versions, &write, self.next_round())?.0)
    }

    /// Returns the refusal if a write of this node would replace a record that only another program can read, or a write
    /// after which there is no later time.
    pub(super) fn refuse_unread(&self, record: RecordId, replaced: Option<&CurrentWrite>) -> Option<Refusal> {
        if replaced?.timestamp.time == HybridTime::MAX {
            let reason = "a faulty node stored this record with the greatest possible time, so no write can replace it: use \
                          another key";
            return Some(Refusal::undecodable(record, reason.to_owned()));
        }
        let original = replaced?.original.as_ref();
        let original = original.filter(|original| self.needs_other_program(record, Some(original)))?;
        let (theirs, ours) = (original.first()?, self.catalog.record(record)?.version);
        let reason = if *theirs > ours {
            format!(
                "a newer program stored this record in version {theirs}, and this one reads version {ours}: update \
                 this program first"
            )
        } else if self.catalog.record(record)?.at(*theirs).is_some() {
            "another program stored this record with a variant or a field that this one lacks: update this program first".to_owned()
        } else {
            format!("an old program stored this record in version {theirs}, which this program can no longer read")
        };
        Some(Refusal::undecodable(record, reason))
    }

    /// Whether this program does not know the record type or the version of a value, or would lose a part of it.
    pub(super) fn needs_other_program(&self, record: RecordId, value: Option<&Bytes>) -> bool {
        let known = self.catalog.record(record);
        let is_unknown = |value: &Bytes| {
            known.is_none_or(|known| {
                value.first().is_some_and(|version| known.at(*version).is_none()) || known.check_foreign(value).is_err()
            })
        };
        value.is_some_and(is_unknown)
    }

    /// Counts the records that need another program. `before` and `after` are the values that are not shown as they were
    /// written.
    pub(super) fn count_unread(
        &mut self,
        record: RecordId,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
    ) -> Result<()> {
        let [before, after] = [before, after].map(|value| self.needs_other_program(record, value));
        if before == after {
            return Ok(());
        }
        let row_key = layout::unread_key(record);
        let stored = self.draft.get(&row_key)?;
        let unread = stored.map_or(Some(0), |row| layout::split_number_value(&row)).ok_or_else(damaged)?;
        if unread == 0 {
            let record =
                self.catalog.record(record).map_or_else(|| format!("{record:?}"), |known| known.name.to_owned());
            tracing::warn!(
                target: LOG_TARGET,
                record, "another program wrote records that this one cannot read: update this program"
            );
        }
        let unread = if after { unread + 1 } else { unread.saturating_sub(1) };
        let mut changes = WriteSet::default();
        changes.put(row_key, layout::number_value(unread));
        self.draft.write(changes);
        Ok(())
    }
}
