//! Undoes one write of this copy, as far as no later change builds on it.

use bytes::Bytes;

use super::record::{Shown, replace_last_times, set_ending};
use super::{Contributed, Creation, Edit, Kind, Removed, Restored, Undoable};
use crate::command::{Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::field_times::{Ending, FieldId, FieldTimes};
use crate::eventual::local_copy::device::later_writes::add_later_fields;
use crate::eventual::local_copy::merged::{
    Cause, Contributions, Life, PlainWrite, has_later_values, move_to_trash, withdraw_changes, withdraw_removal,
};
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::own_writes::{write, write_in_part};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::store_as_own;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{damaged, stored_times, stored_value};
use crate::eventual::row::{Content, Row, Timestamp};
use crate::eventual::upgrades::Upgrades;
use crate::schema::{RecordVtable, evolution};

/// Whether the undo has changed a record.
type Undone = Result<bool, Refusal>;

pub(in crate::eventual::local_copy) fn undo(
    parts: &mut Parts<'_>,
    upgrades: &Upgrades,
    undoable: &Undoable,
) -> Result<Undone> {
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    let vtable = parts.draft.program().catalog().record(undoable.record).ok_or_else(damaged)?;
    let mut withdrawal = Withdrawal { parts, upgrades, vtable, undoable };
    match &undoable.kind {
        Kind::Creation(creation) => withdrawal.of_creation(creation),
        Kind::Edit(edit) => withdrawal.of_edit(edit),
        Kind::Removal(removed) => withdrawal.of_removal(removed),
    }
}

struct Withdrawal<'w, 'c> {
    parts: &'w mut Parts<'c>,
    upgrades: &'w Upgrades,
    vtable: &'w RecordVtable,
    undoable: &'w Undoable,
}

impl Withdrawal<'_, '_> {
    fn shown(&self) -> Result<Option<Shown>> {
        Shown::load(&self.parts.draft, self.undoable.record, &self.undoable.key)
    }

    fn stored_value(&self) -> Result<Option<Bytes>> {
        stored_value(self.parts.draft.rows(), self.undoable.record, &self.undoable.key)
    }

    fn store(&mut self, basis: &Basis, mut stored: Write) -> Result<Outcome> {
        match self.upgrades.convert(self.vtable, basis, &mut stored) {
            Ok(Some(by)) => write_in_part(self.parts, &User::default(), by, basis, &stored),
            Ok(None) => write(self.parts, &User::default(), basis, &stored),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    fn of_creation(&mut self, creation: &Creation) -> Result<Undone> {
        let Undoable { record, ref key, id, .. } = *self.undoable;
        let Some(shown) = self.shown()? else { return Ok(Ok(false)) };
        let (is_same_record, cause, removal_id) = match creation.restored {
            Some(Restored { generation, removal_id }) => {
                (shown.write.generation == generation, Cause::Removal, removal_id)
            }
            None => {
                let is_whole = !has_later_values(&self.parts.draft, record, key, None)?;
                (is_whole && shown.times.creation() == Some(id), Cause::UndoneInsert, id)
            }
        };
        if !is_same_record || !self.vtable.is_same_record(&shown.value, &creation.value) {
            return Ok(Ok(false));
        }

        // First, since the new key may have the only copy of the record.
        if let Some(removal) = &creation.moved_from {
            match undo(self.parts, self.upgrades, removal)? {
                Ok(true) => {}
                not_undone => return Ok(not_undone),
            }
        }

        if let Some(plain) = PlainWrite::of_stored(self.parts.draft.rows(), &shown.write) {
            move_to_trash(self.parts, (record, key), &plain, cause, Some(removal_id))?;
        } else if let Err(refusal) = self.store(&Basis::Nothing, Write::Remove { record, key: key.clone() })? {
            return Ok(Err(refusal));
        } else {
            set_ending(self.parts, record, key, Ending::UndoneInsert)?;
        }
        Ok(Ok(true))
    }

    fn of_edit(&mut self, edit: &Edit) -> Result<Undone> {
        let Some(shown) = self.shown()? else { return Ok(Ok(false)) };
        let contribution = match &edit.contribution {
            Some(contributed) if self.counts(&shown, contributed)? => Some(contributed),
            _ => None,
        };

        let undone = self.of_plain_fields(shown, &edit.plain)?;
        let (Ok(has_plain), Some(Contributed { inverse, .. })) = (&undone, contribution) else { return Ok(undone) };
        let before = self.stored_value()?;
        let outcome = withdraw_changes(self.parts, self.undoable.record, &self.undoable.key, inverse)?;
        let is_changed = *has_plain || self.stored_value()? != before;
        Ok(outcome.map(|()| is_changed))
    }

    /// A member may have refused the contribution, or the key may have another record.
    fn counts(&self, shown: &Shown, contributed: &Contributed) -> Result<bool> {
        let (author, sequence) = contributed.author;
        let all = Contributions::load(self.parts.draft.rows(), self.undoable.record, &self.undoable.key)?;
        let mut counting = all.counting(shown.write.generation.unwrap_or_default());
        Ok(counting.any(|(known, last, _)| known == author && last >= sequence))
    }

    fn of_plain_fields(&mut self, shown: Shown, earlier: &Bytes) -> Result<Undone> {
        let Undoable { record, id, .. } = *self.undoable;
        let fields = self.vtable.separate.ok_or_else(damaged)?;
        let is_undoable = |position: &usize| shown.times.is_undoable(FieldId::named(fields.names[*position]), id);
        let positions = Vec::from_iter((0..fields.names.len()).filter(is_undoable));
        if positions.is_empty() {
            return Ok(Ok(false));
        }

        let earlier = self.parts.draft.program().with_merged_fields(record, earlier).ok_or_else(damaged)?;
        let value = match (fields.combine)(&shown.value, &earlier, &positions) {
            Ok(value) => shown.in_written_version(self.vtable, value.into()),
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        let value = evolution::complete_update(self.vtable, value, &shown.value);
        let outcome = self.store(&Basis::Stored(shown.value), Write::Put { record, value })?;

        let is_written = self.shown()?.is_some_and(|after| after.write.position() != shown.write.position());
        if is_written {
            replace_last_times(self.parts, shown.times.withdrawing(id))?;
        }
        Ok(outcome.map(|_| is_written))
    }

    fn of_removal(&mut self, removed: &Removed) -> Result<Undone> {
        let Undoable { record, ref key, id, .. } = *self.undoable;
        let Some(write) = self.parts.draft.current(record, key)? else { return Ok(Ok(false)) };
        if self.stored_value()?.is_some() {
            return Ok(Ok(false));
        }

        let times = write.times(stored_times(self.parts.draft.rows(), &write)?);
        let life = Contributions::load(self.parts.draft.rows(), record, key)?.verdict().life;
        if *times.ending() == Ending::UndoneInsert || matches!(life, Life::Removed { cause: Cause::UndoneInsert, .. }) {
            // The undone insert has ended the removed record for good. So its values begin another one.
            return self.insert(removed, |written| written.with_creation(removed.times.creation()));
        }
        if self.vtable.merged.is_some() {
            withdraw_removal(self.parts, record, key, id)?;
            return Ok(Ok(self.stored_value()?.is_some()));
        }
        if !times.open_removals(&times).is_some_and(|open| open.contains(&id)) {
            return Ok(Ok(false));
        }

        let times = times.withdrawing(id);
        if times.is_undone_by(&times) {
            return self.insert(removed, |_| removed.times.clone().with_withdrawals_of(&times));
        }

        let time = next_time(&self.parts.draft, self.parts.writes, record, Some(&write));
        let row = Row::new(record, key.clone(), Timestamp { time, ..write.timestamp }, 0, Content::Removal);
        store_as_own(self.parts, Row { field_times: Some(times), ..row }, Some(&write))?;
        Ok(Ok(false))
    }

    /// `times` gets those of an ordinary restore.
    fn insert(&mut self, removed: &Removed, times: impl FnOnce(FieldTimes) -> FieldTimes) -> Result<Undone> {
        let insert = Write::Insert { record: self.undoable.record, value: removed.value.clone() };
        let outcome = self.store(&Basis::Restore(removed.facts.identity), insert.clone())?;
        if let Some(shown) = self.shown()? {
            replace_last_times(self.parts, times(shown.times))?;
            if let Some(later) = &removed.facts.later_fields {
                add_later_fields(self.parts, &insert, later.clone())?;
            }
        }
        Ok(outcome.map(|_| true))
    }
}
