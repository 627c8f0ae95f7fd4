//! Records with merged fields. Their plain fields and the contributions are separate writes, but the stored record is
//! always the joined one. So queries, indexes and watches read it like any other.
//!
//! Invariants:
//! - An update replaces the plain fields only if it changes them. So an update of a merged field does not undo a
//!   concurrent change to a plain one.
//! - A contribution counts only for its generation. It may arrive before the record, and stays for 30 days after a removal,
//!   because a concurrent write to the plain fields can bring that generation back (`generations.rs`).
//! - Each record is stored once per batch, however many contributions to it arrive. Until then, its timestamp row has the plain
//!   fields as they were written.
//! - An invalid contribution does not count, but is stored and passed on.
//! - Every valid contribution counts, however large all of them are. Only the writes of this node have a limit for the record.

use bytes::Bytes;

use super::Batch;
use super::effect::Effect;
use super::join::Join;
use super::pages::read_content;
use super::stored::{contribution_row, damaged, stored_value};
use crate::command::{Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, WriterId};
use crate::schema::RecordId;
use crate::schema::merge::{self, NewMergedFields, OwnWrite};
use crate::storage::{Rows, WriteSet};

/// The maximum size of a contribution, which must fit into a message.
const CONTRIBUTION_BYTES_MAX: usize = 4 << 20;

/// The size above which a write must not enlarge the merged fields of a record. Concurrent writes can exceed it together.
const JOINED_BYTES_MAX: usize = 8 << 20;

/// The maximum size of the merged fields in a value, with the changes to them.
pub const MERGED_BYTES_MAX: usize = JOINED_BYTES_MAX + CONTRIBUTION_BYTES_MAX;

impl Batch<'_> {
    /// Returns the merged fields of a record type. `None` if it has none.
    pub(super) fn merged_fields(&self, record: RecordId) -> Option<NewMergedFields> {
        self.catalog.record(record)?.merged
    }

    /// Applies a write of this node that stores a record with merged fields. An update does not write plain fields that
    /// it has not changed.
    pub(super) fn write_merged(&mut self, fields: NewMergedFields, write: &Write, is_update: bool) -> Result<Outcome> {
        let record = write.record();
        let key = self.write_rules.key(write);
        let before = key.as_ref().map(|key| stored_value(&self.draft, record, key)).transpose()?.flatten();
        let Some(key) = key.filter(|_| before.is_none() || matches!(write, Write::Put { .. })) else {
            if !self.may_write(write)? {
                return Ok(Err(Refusal::NotAllowed { record }));
            }
            // The rules have the reason for the refusal.
            return Ok(self.write_rules.apply(&self.draft, self.versions, write, self.next_round())?.1);
        };
        // Before the merge, which adds a writer to the scope.
        if !self.may_write_key(record, &key) {
            return Ok(Err(Refusal::NotAllowed { record }));
        }
        let replaced = self.current(record, &key)?;
        if let Some(refusal) = self.refuse_unread(record, replaced.as_ref()) {
            return Ok(Err(refusal));
        }
        if matches!(write, Write::Insert { .. }) && self.stuck_mark(record, &key)?.is_some() {
            return Ok(Err(Refusal::AlreadyExists { record }));
        }
        // Other nodes get the plain fields in the version in which they were written.
        let plain = merge::plain(write.payload()).ok_or_else(damaged)?;
        let generation = replaced.as_ref().map(CurrentWrite::next_generation).unwrap_or_default();
        let mut join = self.take_join(fields, record, &key, generation)?;
        let (writer, sequence) = self.next_position(record, &key)?;
        let own_write = OwnWrite { writer: writer.0, sequence, is_update };
        let own = self.change_join(&mut join, (record, &key), writer, |join| {
            join.fields.contribute(write.payload(), own_write)
        })?;
        let joined = own.and_then(|own| {
            check_size(own.as_ref())?;
            let value = join.fields.value(&plain)?;
            if own.is_some() {
                check_growth(before.as_ref(), &value)?;
            }
            Ok((own, value))
        });
        let (own, value) = match joined {
            Ok(joined) => joined,
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        if !self.may_change(record, before.as_deref(), Some(&value)) {
            return Ok(Err(Refusal::NotAllowed { record }));
        }
        let joined = Write::Put { record, value };
        let (changes, outcome) = self.write_rules.apply(&self.draft, self.versions, &joined, self.next_round())?;
        let Some(after) = changes.change.as_ref().and_then(|change| change.after.as_ref()) else { return Ok(outcome) };
        // If the disk has damaged the record, it is written again.
        let keeps_plain =
            is_update && replaced.is_some() && before.and_then(|it| merge::plain(&it)) == merge::plain(after);
        let time = self.next_time(record, replaced.as_ref());
        let field_times =
            self.times_after(replaced.as_ref(), changes.change.as_ref().filter(|_| !keeps_plain), time)?;
        let mut effect = Effect::of_plain(changes, &plain);
        // First the contribution: other nodes then show a new record with its merged fields.
        if let Some(own) = own {
            join.note_change(writer, own.len());
            let content = Content::Contribution(Contribution { generation, changes: own });
            let effect = Effect { changes: std::mem::take(&mut effect.changes), ..Effect::default() };
            let row = self.next_row(record, key.clone(), HybridTime::default(), content)?;
            self.store_own(row, effect)?;
        }
        self.recent_joins.put(record, &key, join);
        if !keeps_plain {
            let row = self.next_row(record, key, time, Content::PlainFields { generation, value: plain })?;
            self.store_own(Row { field_times, ..row }, effect)?;
        }
        Ok(outcome)
    }

    /// Adds a contribution of another node to the join of its record. It must be stored next.
    pub(super) fn receive_contribution(&mut self, row: &Row, contribution: &Contribution) -> Result<()> {
        let Some(fields) = self.merged_fields(row.record) else { return Ok(()) };
        let Some(generation) = self.current(row.record, &row.key)?.and_then(|write| write.generation) else {
            self.recent_joins.take(row.record, &row.key, None);
            return Ok(());
        };
        let mut join = self.take_join(fields, row.record, &row.key, generation)?;
        let (writer, sequence) = row.author();
        self.change_join(&mut join, (row.record, &row.key), writer, |join| {
            join.receive(writer, sequence, contribution);
        })?;
        self.recent_joins.put(row.record, &row.key, join);
        Ok(())
    }

    /// Returns the join of a record for a change.
    pub(super) fn take_join(
        &mut self,
        fields: NewMergedFields,
        record: RecordId,
        key: &Bytes,
        generation: Generation,
    ) -> Result<Join> {
        if let Some(join) = self.recent_joins.take(record, key, Some(generation)) {
            return Ok(join);
        }
        let mut join = match self.read_fold(fields, record, key, generation)? {
            Some(join) => join,
            None => self.load_join(fields, record, key, generation)?,
        };
        // This starts the history of each text with the stored version. An error shows again when the record is joined.
        let _ = join.fields.value(&[]);
        Ok(join)
    }

    /// Changes the contribution of a writer in a join. Reads the folded contributions if that needs them.
    pub(super) fn change_join<T>(
        &self,
        join: &mut Join,
        (record, key): (RecordId, &[u8]),
        writer: WriterId,
        change: impl FnOnce(&mut Join) -> T,
    ) -> Result<T> {
        let unfold = |join: &mut Join| -> Result<()> {
            if join.must_unfold(writer) {
                join.unfold(&self.contributions(record, key)?);
            }
            Ok(())
        };
        unfold(join)?;
        let changed = change(join);
        unfold(join).map(|()| changed)
    }

    /// Joins the stored contributions to a record.
    pub(super) fn load_join(
        &self,
        fields: NewMergedFields,
        record: RecordId,
        key: &[u8],
        generation: Generation,
    ) -> Result<Join> {
        let mut join = Join::new(fields, generation);
        self.contributions(record, key)?
            .iter()
            .for_each(|(writer, sequence, contribution)| _ = join.receive(*writer, *sequence, contribution));
        Ok(join)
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
        let mut effect = match (self.recent_joins.take(record, &key, write.generation), content.value()) {
            (Some(mut join), Some(plain)) => {
                let value = join.fields.value(plain).ok();
                if value.is_some() {
                    self.recent_joins.put(record, &key, join);
                }
                self.effect_of_value(&self.draft, (record, &key), &content, value)?
            }
            _ => self.effect_of_content(&self.draft, record, &key, &content)?,
        };
        effect.skip_if_unchanged();
        if effect.original != write.original || effect.changes != WriteSet::default() || effect.stuck.is_some() {
            self.count_unread(record, write.original.as_ref(), effect.original.as_ref())?;
            let row = Row::new(record, key, write.timestamp, write.sequence, content);
            self.store_keeping_checksum(&row, Some(write), effect);
        }
        Ok(())
    }

    /// Returns the contributions to all generations of a record, each with its writer and sequence.
    pub(super) fn contributions(&self, record: RecordId, key: &[u8]) -> Result<Vec<(WriterId, u64, Contribution)>> {
        let mut contributions = Vec::new();
        for row in self.draft.scan_prefix(&layout::contribution_prefix(record, key))? {
            let (row_key, row) = row?;
            let contribution = layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
            // A contribution to an invalid key can begin with the same bytes.
            if row_key == layout::contribution_key(record, key, contribution.0) {
                contributions.push(contribution);
            }
        }
        Ok(contributions)
    }

    /// Returns the same as rows.
    pub(super) fn contribution_rows(&self, record: RecordId, key: &Bytes) -> Result<Vec<Row>> {
        let contributions = self.contributions(record, key)?.into_iter();
        let row = |(author, sequence, it)| contribution_row(&self.draft, (record, key.clone()), (author, sequence), it);
        contributions.map(row).collect()
    }

    /// Removes a stored contribution.
    pub(super) fn remove_contribution(&mut self, row: &Row) {
        let (mut changes, (author, _)) = (WriteSet::default(), row.author());
        changes.remove(layout::contribution_key(row.record, &row.key, author));
        changes.remove(layout::write_key(row.timestamp.writer, row.sequence));
        changes.remove(layout::checksum_key(row.position()));
        changes.remove(layout::relay_key(row.record, &row.key, author));
        changes.remove(layout::author_key(row.position()));
        // Also without a key for folds: a restored copy has none, and the fold has the text of the record.
        changes.remove(layout::fold_key(row.record, &row.key));
        self.draft.write(changes);
        self.is_changed = true;
        self.recent_joins.take(row.record, &row.key, None);
        self.unjoined.insert((row.record, row.key.clone()));
    }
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
pub(super) fn check_growth(before: Option<&Bytes>, after: &Bytes) -> Result<(), String> {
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
