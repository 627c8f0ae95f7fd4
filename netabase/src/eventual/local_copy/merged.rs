//! Records with merged fields. Their plain fields and the contributions are separate writes, but the stored record is
//! always the joined one. So queries, indexes and watches read it like any other.
//!
//! Invariants:
//! - An update replaces the plain fields only if it changes them. So an update of a merged field does not undo a
//!   concurrent change to a plain one.
//! - A contribution counts only for its generation. It may arrive before the record, and stays after a removal, because
//!   a concurrent write to the plain fields can bring that generation back.
//! - Each record is joined once per batch, however many contributions to it arrive: that takes time in proportion to all
//!   contributions. Until then, its timestamp row has the plain fields as they were written.
//! - An invalid contribution does not count, but is stored and passed on.
//! - Every valid contribution counts, however large all of them are. Only the writes of this node have a limit for the record.

use bytes::Bytes;

use super::pages::read_content;
use super::unread::Effect;
use super::{Batch, damaged, stored_value};
use crate::command::{Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::WritePosition;
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::schema::RecordId;
use crate::schema::merge::{self, Contributions, NewMergedFields};
use crate::storage::{Change, Rows, View, WriteSet};

/// The maximum size of a contribution, which must fit into a message.
const CONTRIBUTION_BYTES_MAX: usize = 4 << 20;

/// The size above which a write must not enlarge the merged fields of a record. Concurrent writes can exceed it together.
const JOINED_BYTES_MAX: usize = 8 << 20;

/// The maximum size of the merged fields in a value, with the changes to them.
#[cfg(feature = "client")]
pub(crate) const MERGED_BYTES_MAX: usize = JOINED_BYTES_MAX + CONTRIBUTION_BYTES_MAX;

impl Batch<'_> {
    /// Returns the merged fields of a record type. `None` if it has none.
    pub(super) fn merged_fields(&self, record: RecordId) -> Option<NewMergedFields> {
        self.catalog.record(record)?.merged
    }

    /// Applies a write of this node that stores a record with merged fields. An update does not write plain fields that
    /// it has not changed.
    pub(super) fn write_merged(&mut self, fields: NewMergedFields, write: &Write, is_update: bool) -> Result<Outcome> {
        let record = write.record();
        // Only checks the write: the value has the changes to the merged fields since they were read.
        let (checked, outcome) = self.write_rules.apply(&self.draft, self.versions, write, self.next_round())?;
        let written = checked.change.and_then(|change| Some((change.key, change.after?)));
        let Some((key, value)) = written else { return Ok(outcome) };
        let plain = merge::plain(&value).ok_or_else(damaged)?;
        let replaced = self.current(record, &key)?;
        if let Some(refusal) = self.refuse_unread(record, replaced.as_ref()) {
            return Ok(Err(refusal));
        }
        // If the disk has damaged the record, it is written again.
        let stored = stored_value(&self.draft, record, &key)?.and_then(|value| merge::plain(&value));
        // A removal has no generation, and begins the next one.
        let generation = replaced.as_ref().map(|write| write.generation.unwrap_or(write.timestamp)).unwrap_or_default();
        let time = self.next_time(replaced.as_ref());
        let keeps_plain = is_update && replaced.is_some() && stored.as_ref() == Some(&plain);

        let mut contributions = self.contributions(record, &key, generation)?;
        let writer = self.writer.0;
        let own = with_valid(fields, &mut contributions, |contributions| {
            merge::contribute(fields, &value, contributions, (writer, self.next_sequence()))
        });
        let before = stored_value(&self.draft, record, &key)?;
        let joined = own.and_then(|own| {
            check_size(own.as_ref())?;
            contributions.extend(own.iter().map(|own| (writer, own.clone())));
            let value = join(fields, &plain, &mut contributions)?;
            if own.is_some() {
                check_growth(before.as_ref(), &value)?;
            }
            Ok((own, value))
        });
        let (own, value) = match joined {
            Ok(joined) => joined,
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        let joined = Write::Put { record, value };
        let (changes, outcome) = self.write_rules.apply(&self.draft, self.versions, &joined, self.next_round())?;
        if outcome.is_err() {
            return Ok(outcome);
        }
        // Other nodes get the plain fields in the version in which they were written.
        let plain = merge::plain(write.payload()).ok_or_else(damaged)?;
        let mut effect = Effect::of_plain(changes, &plain);
        // First the contribution: other nodes then show a new record with its merged fields.
        if let Some(own) = own {
            let content = Content::Contribution(Contribution { generation, changes: own });
            let effect = Effect { changes: std::mem::take(&mut effect.changes), original: None };
            self.store_own(record, key.clone(), HybridTime::default(), content, effect)?;
        }
        if !keeps_plain {
            self.store_own(record, key, time, Content::PlainFields { generation, value: plain }, effect)?;
        }
        Ok(outcome)
    }

    /// Joins the records whose plain fields or contributions other nodes have changed in this batch.
    pub(super) fn join_changed(&mut self) -> Result<()> {
        while let Some((record, key)) = self.unjoined.pop_first() {
            self.join_record(record, key)?;
        }
        Ok(())
    }

    /// Joins the record that this write of this node replaces, if other nodes have changed it in this batch.
    pub(super) fn join_replaced(&mut self, write: &Write) -> Result<()> {
        if self.unjoined.is_empty() {
            return Ok(());
        }
        let record = self.write_rules.key(write).map(|key| (write.record(), key));
        match record.and_then(|record| self.unjoined.take(&record)) {
            Some((record, key)) => self.join_record(record, key),
            None => Ok(()),
        }
    }

    fn join_record(&mut self, record: RecordId, key: Bytes) -> Result<()> {
        // A contribution may arrive before its record.
        let Some(write) = self.current(record, &key)? else { return Ok(()) };
        let content = read_content(&self.draft, record, &key, &write)?;
        if content == Content::Removal {
            return Ok(());
        }
        let mut effect = self.effect_of_content(&self.draft, record, &key, &content)?;
        let is_same = |change: &Change| change.before.as_ref().map(|(_, value)| value) == change.after.as_ref();
        if effect.changes.change.as_ref().is_some_and(is_same) {
            effect.changes = WriteSet::default();
        }
        if effect.original != write.original || effect.changes != WriteSet::default() {
            self.count_unread(record, write.original.as_ref(), effect.original.as_ref())?;
            let row = Row { record, key, timestamp: write.timestamp, sequence: write.sequence, content };
            self.store(&row, Some(write), effect);
        }
        Ok(())
    }

    /// Returns the contributions to a record that count for this generation.
    pub(super) fn contributions(&self, record: RecordId, key: &[u8], generation: Generation) -> Result<Contributions> {
        let mut contributions = Contributions::new();
        for row in self.draft.scan_prefix(&layout::contribution_prefix(record, key))? {
            let (row_key, row) = row?;
            let (writer, _, contribution) = layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
            // A contribution to an invalid key can begin with the same bytes.
            let is_of_record = row_key == layout::contribution_key(record, key, writer);
            if is_of_record && contribution.generation == generation {
                contributions.insert(writer.0, contribution.changes);
            }
        }
        Ok(contributions)
    }

    /// Returns the sequence of the contribution that a writer has made to a record.
    pub(super) fn contribution_sequence(&self, record: RecordId, key: &[u8], writer: WriterId) -> Result<Option<u64>> {
        Ok(read(&self.draft, record, key, writer)?.map(|(sequence, _)| sequence))
    }
}

/// Joins the plain fields of a record with the contributions to it.
pub(super) fn join(fields: NewMergedFields, plain: &[u8], contributions: &mut Contributions) -> Result<Bytes, String> {
    with_valid(fields, contributions, |contributions| merge::join(fields, plain, contributions))
}

/// Calls `merge` with the valid contributions, which are the same ones on every node. Removes the others.
fn with_valid<T>(
    fields: NewMergedFields,
    contributions: &mut Contributions,
    merge: impl Fn(&Contributions) -> Result<T, String>,
) -> Result<T, String> {
    merge(contributions).or_else(|_| {
        contributions.retain(|writer, changes| {
            let alone = Contributions::from([(*writer, changes.clone())]);
            merge::join(fields, &[], &alone).is_ok()
        });
        merge(contributions)
    })
}

fn read(rows: &dyn Rows, record: RecordId, key: &[u8], writer: WriterId) -> Result<Option<(u64, Contribution)>> {
    let row_key = layout::contribution_key(record, key, writer);
    let Some(row) = rows.get(&row_key)? else { return Ok(None) };
    let (_, sequence, contribution) = layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
    Ok(Some((sequence, contribution)))
}

/// Reads the contribution that its writer has made with the write at this position. `None` if the disk has lost it.
pub(super) fn read_contribution(
    view: &View,
    (writer, sequence): WritePosition,
    record: RecordId,
    key: Bytes,
) -> Result<Option<Row>> {
    let Some((_, contribution)) = read(view, record, &key, writer)? else { return Ok(None) };
    let timestamp = Timestamp { time: HybridTime::default(), writer };
    Ok(Some(Row { record, key, timestamp, sequence, content: Content::Contribution(contribution) }))
}

pub(super) fn check_size(contribution: Option<&Bytes>) -> Result<(), String> {
    match contribution.map(Bytes::len) {
        Some(bytes) if bytes > CONTRIBUTION_BYTES_MAX => Err(format!(
            "the changes of one node to the merged fields take {bytes} bytes, and {CONTRIBUTION_BYTES_MAX} are \
             allowed: use several records"
        )),
        _ => Ok(()),
    }
}

/// Fails if a write enlarges the merged fields of a stored value, and they are then too large.
fn check_growth(before: Option<&Bytes>, after: &Bytes) -> Result<(), String> {
    let merged_bytes = |value: &Bytes| value.len() - merge::plain(value).map_or(0, |plain| plain.len());
    let bytes = merged_bytes(after);
    if bytes > JOINED_BYTES_MAX && bytes > before.map_or(0, merged_bytes) {
        return Err(format!(
            "the merged fields would take {bytes} bytes, and {JOINED_BYTES_MAX} are allowed: remove a part of them, or use \
             several records"
        ));
    }
    Ok(())
}
