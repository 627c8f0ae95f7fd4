//! The acknowledged writes, and what the members must have of them at the end. A later write has a greater number.

use super::programs::{HandedBack, Key, Records, Shown, Write};
use crate::Checked;

#[derive(Debug)]
struct Entry {
    number: u64,
    /// `None` for a member, whose writes a restore may undo.
    device: Option<usize>,
    write: Write,
    record: Shown,
    /// Whether its user has lost the scope since. The device must then remove it.
    was_denied: bool,
    /// Whether the members may have lost it at a time at which a denied device cannot notice that.
    was_at_risk: bool,
}

/// What a later write replaces.
#[derive(PartialEq)]
enum Register {
    Note(Key),
    Title(Key),
    Due(Key),
}

impl Entry {
    fn register(&self) -> Option<Register> {
        match self.write {
            Write::PutNote(key) | Write::RemoveNote(key) => Some(Register::Note(key)),
            Write::SetTitle(key) => Some(Register::Title(key)),
            Write::SetDue(key) => Some(Register::Due(key)),
            Write::Mark(_) | Write::CopyCard { .. } => None,
        }
    }

    /// Returns whether its record shows this write. `None` is a removed record.
    fn is_in(&self, record: Option<&Shown>) -> bool {
        let Some(record) = record else { return matches!(self.write, Write::RemoveNote(_)) };
        match self.write {
            Write::RemoveNote(_) => false,
            // The write of an old app keeps the field that it lacks.
            Write::PutNote(_) => {
                record.title == self.number && self.record.due.is_none_or(|due| record.due == Some(due))
            }
            Write::SetTitle(_) => record.title == self.number,
            Write::SetDue(_) => record.due == Some(self.number),
            Write::Mark(_) => record.marks.contains(&self.number),
            Write::CopyCard { .. } => *record == self.record,
        }
    }

    fn is_stored(&self, records: &Records) -> bool {
        let records = if self.write.is_to_note() { &records.notes } else { &records.cards };
        let stored = records.get(&self.write.key());
        // A removal ends only the write that it has seen, and the earlier ones.
        let is_unseen = |note: &Shown| matches!(self.write, Write::RemoveNote(_)) && note.title > self.record.title;
        self.is_in(stored) || stored.is_some_and(is_unseen)
    }

    fn is_handed_back(&self, handed_back: &HandedBack) -> bool {
        let refused = if self.write.is_to_note() { &handed_back.notes } else { &handed_back.cards };
        refused.iter().any(|(of, record)| *of == self.write.key() && self.is_in(record.as_ref()))
    }
}

#[derive(Default)]
pub(super) struct Ledger(Vec<Entry>);

impl Ledger {
    pub(super) fn add(&mut self, number: u64, device: Option<usize>, write: Write, record: Shown) {
        self.0.push(Entry { number, device, write, record, was_denied: false, was_at_risk: false });
    }

    pub(super) fn note_denial(&mut self, device: usize, team: u64) {
        for entry in &mut self.0 {
            entry.was_denied |= entry.device == Some(device) && entry.write.key().0 == team;
        }
    }

    /// A member tells a denied user nothing about the scope. So only a new cluster id shows the loss to a device that is denied later.
    pub(super) fn note_loss(&mut self, changes_cluster: bool) {
        for entry in &mut self.0 {
            entry.was_at_risk |= entry.was_denied || !changes_cluster;
        }
    }

    /// `handed_back` has the refused writes of each device.
    pub(super) fn check(&self, on_members: &Records, handed_back: &[HandedBack]) -> Checked {
        for (at, entry) in self.0.iter().enumerate() {
            let Some(device) = entry.device.filter(|_| !(entry.was_denied && entry.was_at_risk)) else { continue };
            let replaces = |later: &&Entry| entry.register().is_some() && later.register() == entry.register();
            let mut successors = [entry].into_iter().chain(self.0[at + 1..].iter().filter(replaces));
            // A device repeats no removal of others, so a restore may undo one together with the write that it has removed.
            let is_removed = |by: &Entry| matches!(by.write, Write::RemoveNote(_)) && by.device != entry.device;
            if !successors.any(|write| {
                is_removed(write) || write.is_stored(on_members) || write.is_handed_back(&handed_back[device])
            }) {
                return Err(format!(
                    "{entry:?} is lost: the members have {on_members:?}, and the apps {handed_back:?}"
                )
                .into());
            }
        }
        Ok(())
    }
}
