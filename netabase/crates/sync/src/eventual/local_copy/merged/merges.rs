//! Records with merged fields. Their plain fields and the contributions are separate writes, but the stored record is
//! always the joined one. So queries, indexes and watches read it like any other.
//!
//! Invariants:
//! - An update replaces the plain fields only if it changes them. So an update of a merged field does not undo a
//!   concurrent change to a plain one.
//! - `verdict.rs` decides whether the record is shown, and whether a contribution counts. That may arrive before the record.
//! - Each record is stored once per batch, however many contributions to it arrive. Until then, its timestamp row has the plain
//!   fields as they were written.
//! - An invalid contribution does not count, but is stored and passed on.
//! - Every valid contribution counts, however large all of them are. Only the writes of this node have a limit for the record.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::fate::{FATE, is_fate};
use super::folds::Folds;
use super::join::Join;
use super::recent_joins::RecentJoins;
use super::verdict::Life;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::stored::stored_contribution;
use crate::eventual::local_copy::versions::count_unread;
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Contribution, Generation, Row};
use crate::memory::Memory;
use crate::schema::merge::NewMergedFields;
use crate::schema::{RecordId, merge};
use crate::storage::WriteSet;

/// The maximum size of a contribution, which must fit into a message.
pub(crate) const CONTRIBUTION_BYTES_MAX: usize = 4 << 20;

/// The size above which a write must not enlarge the merged fields of a record. Concurrent writes can exceed it together.
const JOINED_BYTES_MAX: usize = 8 << 20;

/// The maximum size of the merged fields in a value, with the changes to them.
pub const MERGED_BYTES_MAX: usize = JOINED_BYTES_MAX + CONTRIBUTION_BYTES_MAX;

/// Keeps the stored value of each record with merged fields equal to the join of its writes.
#[derive(Default)]
pub(crate) struct Merges {
    recent_joins: RecentJoins,
    /// The records that other nodes have changed since they were last joined. Empty between two batches.
    unjoined: BTreeSet<(RecordId, Bytes)>,
}

impl Merges {
    pub(crate) fn set_memory(&mut self, memory: &Memory) {
        self.recent_joins.set_memory(memory);
    }

    /// Returns the join of a record for a change.
    pub(crate) fn take_join(
        &mut self,
        draft: &CopyDraft<'_>,
        folds: &Folds,
        fields: NewMergedFields,
        record: RecordId,
        key: &Bytes,
        generation: Generation,
    ) -> Result<Join> {
        if let Some(join) = self.recent_joins.remove(record, key).filter(|join| join.generation == generation) {
            return Ok(join);
        }

        let fold = folds.read(draft, record, key)?.filter(|fold| fold.generation == generation);
        match fold.and_then(|fold| Join::of_fold(fields, fold)) {
            Some(join) => Ok(join),
            None => Join::load(draft.rows(), fields, record, key, generation),
        }
    }

    /// Keeps a join for the next change. It must have exactly the stored contributions.
    pub(crate) fn put_join(&mut self, record: RecordId, key: &[u8], join: Join) {
        // Each change can end a removal, and the verdict of a join is fixed.
        if join.verdict.life == Life::Live {
            self.recent_joins.put(record, key, join);
        }
    }

    /// Discards the join of a record. A change to its fates needs a new one.
    pub(crate) fn forget(&mut self, record: RecordId, key: &Bytes) {
        self.recent_joins.remove(record, key);
    }

    /// Records that the stored value of a record is out of date.
    pub(crate) fn join_later(&mut self, record: RecordId, key: &Bytes) {
        self.unjoined.insert((record, key.clone()));
    }

    /// Adds a contribution of another node to the join of its record. It must be stored next.
    pub(crate) fn receive_contribution(
        &mut self,
        draft: &CopyDraft<'_>,
        folds: &Folds,
        row: &Row,
        contribution: &Contribution,
    ) -> Result<()> {
        let Row { record, ref key, .. } = *row;
        let Some(fields) = draft.program().merged_fields(record) else { return Ok(()) };
        let Some(generation) =
            draft.current(record, key)?.and_then(|write| write.generation).filter(|_| !changes_fates(draft, row))
        else {
            self.forget(record, key);
            return Ok(());
        };

        let (writer, sequence) = row.author();
        let mut join = self.take_join(draft, folds, fields, record, key, generation)?;
        if join.verdict.removed_at(contribution.generation).is_some() {
            return Ok(());
        }
        join.change(draft.rows(), record, key, writer, |join| join.receive(writer, sequence, contribution))?;
        self.put_join(record, key, join);
        Ok(())
    }

    /// Removes a stored contribution.
    pub(crate) fn remove_contribution(&mut self, draft: &mut CopyDraft<'_>, row: &Row) {
        let (author, _) = row.author();
        let mut changes = WriteSet::default();
        changes.remove(layout::contribution_key(row.record, &row.key, author));
        changes.remove(layout::write_key(row.timestamp.writer, row.sequence));
        changes.remove(layout::checksum_key(row.position()));
        changes.remove(layout::uploaded_key(row.position()));
        changes.remove(layout::relay_key(row.record, &row.key, author));
        changes.remove(layout::author_key(row.position()));
        // Also without a key for folds: a restored copy has none, and the fold has the text of the record.
        changes.remove(layout::fold_key(row.record, &row.key));
        draft.write(changes);

        self.forget(row.record, &row.key);
        self.join_later(row.record, &row.key);
    }

    /// Joins the records whose plain fields or contributions other nodes have changed in this batch.
    pub(crate) fn join_changed(&mut self, draft: &mut CopyDraft<'_>, writes: &mut Writes) -> Result<()> {
        while let Some((record, key)) = self.unjoined.pop_first() {
            self.join_record(draft, writes, record, key)?;
        }
        Ok(())
    }

    /// Joins the record that this write of this node replaces, if other nodes have changed it in this batch.
    pub(crate) fn join_replaced(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        write: &Write,
    ) -> Result<()> {
        if self.unjoined.is_empty() {
            return Ok(());
        }

        match draft.program().key_of(write).and_then(|key| self.unjoined.take(&(write.record(), key))) {
            Some((record, key)) => self.join_record(draft, writes, record, key),
            None => Ok(()),
        }
    }

    fn join_record(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: Bytes,
    ) -> Result<()> {
        // A contribution may arrive before its record.
        let Some(write) = draft.current(record, &key)? else { return Ok(()) };
        let content = read_content(draft.rows(), record, &key, &write)?;
        if content.value().is_none() {
            return Ok(());
        }

        let mut effect = match draft.program().merged_fields(record).zip(write.generation) {
            Some((fields, generation)) if self.recent_joins.contains(record, &key) => {
                let mut join = self.take_join(draft, writes.folds(), fields, record, &key, generation)?;
                let effect = Effect::of_join(draft, draft.rows(), record, &key, &content, &mut join)?;
                if effect.shows_record() {
                    self.put_join(record, &key, join);
                }
                effect
            }
            _ => Effect::of_content(draft, record, &key, &content)?,
        };
        if write.generation.is_some() {
            effect.skip_if_shown_alike();
        } else {
            effect.skip_if_unchanged();
        }

        if effect.original != write.original || effect.changes != WriteSet::default() || effect.stuck.is_some() {
            count_unread(draft, record, write.original.as_ref(), effect.original.as_ref())?;
            let row = Row::new(record, key, write.timestamp, write.sequence, content);
            writes.store_keeping_checksum(draft, &row, Some(write), effect)?;
        }
        Ok(())
    }

    pub(crate) fn has_new_folds(&self) -> bool {
        self.recent_joins.has_new_folds()
    }

    /// Stores the folds of the recently changed records that have many writers.
    pub(crate) fn store_folds(&mut self, draft: &mut CopyDraft<'_>, folds: &mut Folds) {
        for (record, key, fold) in self.recent_joins.folds() {
            folds.store(draft, record, &key, &fold);
        }
    }
}

/// Returns whether a contribution is a fate, or replaces one.
pub(crate) fn changes_fates(draft: &CopyDraft<'_>, row: &Row) -> bool {
    let replaced = || stored_contribution(draft.rows(), row.record, &row.key, row.author().0);
    is_fate(row) || matches!(replaced(), Ok(Some((_, replaced))) if replaced.generation == FATE)
}

pub(crate) fn check_size(contribution: Option<&Bytes>) -> Result<(), String> {
    match contribution.map(Bytes::len) {
        Some(bytes) if bytes > CONTRIBUTION_BYTES_MAX => Err(format!(
            "the changes of one node to the merged fields take {bytes} bytes, and {CONTRIBUTION_BYTES_MAX} are \
             allowed: use several records"
        )),
        _ => Ok(()),
    }
}

/// Fails if a write enlarges the merged fields of a stored value, and they are then too large.
pub(crate) fn check_growth(before: Option<&Bytes>, after: &Bytes) -> Result<(), String> {
    let merged_bytes = |value: &Bytes| value.len() - merge::plain(value).map_or(0, |plain| plain.len());
    let bytes = merged_bytes(after);
    if bytes > before.map_or(0, merged_bytes).max(JOINED_BYTES_MAX) {
        return Err(format!(
            "the merged fields would take {bytes} bytes, and {JOINED_BYTES_MAX} are allowed: remove a part of them, or use \
             several records"
        ));
    }
    Ok(())
}
