//! What the users have done, and what they must see at the end.

use std::collections::BTreeSet;

use super::card::{Card, HEADING, TEMPLATE};
use crate::Checked;

/// Who has made a call, and when.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) step: u64,
    pub(super) app: usize,
    /// Whether only the members store its result.
    pub(super) is_on_member: bool,
    pub(super) is_on_client: bool,
}

#[derive(Debug)]
struct Edit {
    call: Call,
    card: u64,
    number: u64,
    is_creation: bool,
    /// The edits that its app has shown.
    builds_on: BTreeSet<u64>,
}

#[derive(Debug)]
struct Removal {
    call: Call,
    shown: Card,
    undo: Option<Call>,
    /// The steps of the restores that may have taken it from the members. Its device or a copy can bring it back.
    lost_at: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Ledger {
    edits: Vec<Edit>,
    erased: BTreeSet<u64>,
    /// The cards with the edits whose words all apps have shown as erased.
    gone: BTreeSet<(u64, u64)>,
    removals: Vec<Removal>,
    /// The cards with the steps that have changed them. That undoes a concurrent removal.
    changes: Vec<(u64, u64)>,
    /// The cards that an app has stored as it had kept or copied them. That may undo any removal.
    stored_again: BTreeSet<u64>,
    /// The moved cards whose plain fields may have overtaken their merged ones on the way to the mover.
    moved_early: BTreeSet<u64>,
    /// The steps at which all apps have shown the same.
    syncs: Vec<u64>,
    /// How many removals came before the last restore.
    restored_after: Option<usize>,
    /// After `forget_history`, an undo may be a copy. That has only what its app has read, and two copies add up.
    has_forgotten: bool,
}

impl Ledger {
    pub(super) fn note_edit(&mut self, call: Call, shown: &Card, number: u64) {
        let builds_on = shown.edits.iter().copied().collect();
        self.edits.push(Edit { call, card: shown.id, number, is_creation: false, builds_on });
    }

    pub(super) fn note_creation(&mut self, call: Call, card: u64) {
        self.edits.push(Edit { call, card, number: call.step, is_creation: true, builds_on: BTreeSet::new() });
    }

    pub(super) fn note_change(&mut self, call: Call, card: u64) {
        self.changes.push((card, call.step));
    }

    pub(super) fn note_erasure(&mut self, number: u64) {
        self.erased.insert(number);
    }

    pub(super) fn note_removal(&mut self, call: Call, shown: Card) {
        self.removals.push(Removal { call, shown, undo: None, lost_at: Vec::new() });
    }

    /// Returns whether an app can undo its last removal.
    pub(super) fn is_undoable(&self, app: usize) -> bool {
        let last = self.removals.iter().enumerate().rfind(|(_, removal)| removal.call.app == app);
        last.is_some_and(|(at, last)| !last.call.is_on_member || Some(at) >= self.restored_after)
    }

    pub(super) fn note_undo(&mut self, call: Call) {
        let last = self.removals.iter_mut().rfind(|removal| removal.call.app == call.app).expect("it was undoable");
        last.undo = Some(call);
    }

    pub(super) fn note_stored_again(&mut self, card: u64) {
        self.stored_again.insert(card);
    }

    pub(super) fn note_early_move(&mut self, card: u64) {
        self.moved_early.insert(card);
    }

    pub(super) fn note_forgetting(&mut self) {
        self.has_forgotten = true;
    }

    pub(super) fn note_sync(&mut self, step: u64, stored: &[Card]) {
        self.syncs.push(step);
        for card in stored {
            self.gone.extend(card.edits.iter().filter(|edit| !card.has_word(**edit)).map(|edit| (card.id, *edit)));
        }
    }

    /// The operator removes the calls on members since the backup, unless they have reached the other apps.
    pub(super) fn note_restore(&mut self, backup_step: u64, step: u64) {
        let safe_step = self.syncs.last().map_or(backup_step, |sync| backup_step.max(*sync));
        let stays = |call: &Call| !call.is_on_member || call.step < safe_step;
        self.edits.retain(|edit| stays(&edit.call));
        self.removals.iter_mut().for_each(|removal| removal.undo = removal.undo.filter(stays));
        let last_sync_in_backup = self.syncs.iter().copied().rfind(|sync| *sync < backup_step);
        for removal in self.removals.iter_mut().filter(|removal| Some(removal.call.step) > last_sync_in_backup) {
            removal.lost_at.push(step);
        }
        self.restored_after = Some(self.removals.len());
    }

    pub(super) fn check(&self, stored: &[Card], handed_back: &[Card]) -> Checked {
        for card in stored {
            // Each new beginning of a card can add the template, and concurrent creations merge.
            let beginnings = 1 + self.removals.iter().filter(|removal| removal.shown.id == card.id).count();
            let is_merged =
                |edit: &&Edit| edit.is_creation && edit.card == card.id && card.edits.contains(&edit.number);
            let headings_max = beginnings.max(self.edits.iter().filter(is_merged).count());
            let is_doubled = !card.counts_each_edit_once()
                || (self.has_own_heading(card) && card.body.matches(HEADING).count() > headings_max);
            if is_doubled && !self.may_have_copies(card) {
                return Err(format!("{card:?} has doubled or garbled an edit").into());
            }
            if let Some(removal) = self.removals.iter().find(|removal| self.has_returned(removal, card)) {
                return Err(format!("{card:?} has returned after {removal:?}").into());
            }
            if self.has_all_history() {
                self.check_whole(card)?;
            }
        }

        for edit in self.edits.iter().filter(|edit| !self.removals.iter().any(|removal| self.may_remove(removal, edit)))
        {
            let has_it = |card: &Card| {
                card.id == edit.card
                    && card.edits.contains(&edit.number)
                    && (card.has_word(edit.number) || self.erased.contains(&edit.number))
            };
            if !stored.iter().chain(handed_back).any(has_it) {
                return Err(
                    format!("{edit:?} is lost: all apps show {stored:?}, and have got back {handed_back:?}").into()
                );
            }
        }
        Ok(())
    }

    fn has_all_history(&self) -> bool {
        !self.has_forgotten && self.restored_after.is_none()
    }

    fn check_whole(&self, card: &Card) -> Checked {
        if card.edits.is_empty() && card.id != TEMPLATE && !self.moved_early.contains(&card.id) {
            return Err(format!("{card:?} has returned without its values").into());
        }
        if let Some((_, edit)) = self.gone.iter().find(|(id, edit)| *id == card.id && card.has_word(*edit)) {
            return Err(format!("{card:?} has the erased word of edit {edit} again").into());
        }

        let edits = || self.edits.iter().filter(|edit| edit.card == card.id && card.edits.contains(&edit.number));
        // An edit that is concurrent with a removal and a creation can show in the new record.
        let is_in_new_record = |edit: &Edit| edits().any(|it| it.is_creation && !edit.builds_on.contains(&it.number));
        let is_scrap =
            |edit: &&Edit| !edit.builds_on.iter().all(|it| card.edits.contains(it)) && !is_in_new_record(edit);
        edits()
            .find(is_scrap)
            .map_or(Ok(()), |edit| Err(format!("{card:?} is a scrap of what {edit:?} has shown").into()))
    }

    fn may_have_copies(&self, card: &Card) -> bool {
        self.has_forgotten && (self.stored_again.contains(&card.id) || !self.has_own_heading(card))
    }

    /// A moved card has the headings of its origin.
    fn has_own_heading(&self, card: &Card) -> bool {
        card.id < super::steps::FIRST_MOVED
    }

    fn may_remove(&self, removal: &Removal, edit: &Edit) -> bool {
        // A restored member shows the removed record until the removal returns. An edit of that record is concurrent with it.
        let lost_at = removal
            .lost_at
            .iter()
            .copied()
            .rfind(|step| edit.call.is_on_member && !edit.is_creation && *step < edit.call.step);
        let between = lost_at.unwrap_or(removal.call.step)..edit.call.step;
        let was_seen = (removal.call.app == edit.call.app && !between.is_empty() && lost_at.is_none())
            || self.syncs.iter().any(|sync| between.contains(sync));
        let is_undone = removal.undo.is_some() && (!self.has_forgotten || removal.shown.edits.contains(&edit.number));
        removal.shown.id == edit.card && !is_undone && !was_seen && !self.is_spared(removal, edit)
    }

    /// A removal ends only the edits that it has shown, unless the key gets another record.
    fn is_spared(&self, removal: &Removal, edit: &Edit) -> bool {
        let is_other_record =
            |it: &Edit| it.card == edit.card && it.is_creation && !removal.shown.edits.contains(&it.number);
        let is_only_removal = self.removals.iter().filter(|it| it.shown.id == edit.card).count() == 1;
        // The node of a client can receive an edit between the read and the removal.
        !removal.call.is_on_client
            && !removal.shown.edits.contains(&edit.number)
            && self.has_all_history()
            && is_only_removal
            && !self.edits.iter().any(is_other_record)
    }

    fn has_missed_edit(&self, removal: &Removal, card: &Card) -> bool {
        let is_concurrent =
            |edit: &&Edit| !self.syncs.iter().any(|sync| (removal.call.step..edit.call.step).contains(sync));
        let mut concurrent = self.edits.iter().filter(|edit| edit.card == card.id).filter(is_concurrent);
        concurrent.any(|edit| card.edits.contains(&edit.number) && !removal.shown.edits.contains(&edit.number))
    }

    fn has_returned(&self, removal: &Removal, card: &Card) -> bool {
        let is_concurrent = |step: u64| {
            let between = removal.call.step.min(step)..removal.call.step.max(step);
            !self.syncs.iter().any(|sync| between.contains(sync))
        };
        // Another removal that has missed a change writes the plain fields again, at its own time.
        let may_be_undone =
            |it: &Removal| it.shown.id == card.id && self.has_missed_edit(it, card) && is_concurrent(it.call.step);
        let is_final = removal.shown.id == card.id
            && !self.removals.iter().any(may_be_undone)
            && !self.stored_again.contains(&card.id)
            && !self.changes.iter().any(|(id, step)| *id == card.id && is_concurrent(*step))
            && self.restored_after.is_none();
        // A node stores no removal of a record that it has never had. So the edit must have left its own app.
        let has_spread = |edit: &&Edit| {
            edit.call.app != removal.call.app
                || self.syncs.iter().any(|sync| (edit.call.step..removal.call.step).contains(sync))
        };
        let mut removed = self
            .edits
            .iter()
            .filter(|edit| edit.card == card.id && removal.shown.edits.contains(&edit.number))
            .filter(has_spread);
        is_final && removed.any(|edit| card.edits.contains(&edit.number))
    }
}
