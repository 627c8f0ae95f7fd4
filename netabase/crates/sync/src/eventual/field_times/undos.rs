//! Lets an undo withdraw a write to plain fields. The field then has its earlier time again, so each concurrent change wins.
//!
//! ```text
//! Ada ticks a task at 9       done at 9, with the mark "write a has replaced the value of 2"
//! she undoes that             done at 2, and write a is withdrawn
//! Bob has ticked it at 5      done at 5
//! ```
//! No copy keeps a value that has lost. So if Bob's tick meets hers before the undo does, it drops her mark, and her tick stays.
//!
//! Invariant: a join only adds withdrawals and drops marks, so the combinations of two writes come to an end.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{FieldId, FieldTimes};
use crate::entropy;
use crate::eventual::row::HybridTime;

/// The most marks of a field, and removals behind a tombstone. Earlier marks are dropped.
const ENTRIES_MAX: usize = 32;
/// The most withdrawals of a record. The earliest ones are dropped.
const WITHDRAWN_MAX: usize = 256;

/// Names an undoable write to one record. Later writes have greater ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::eventual) struct UndoId {
    time: HybridTime,
    random: u32,
}

impl UndoId {
    pub(in crate::eventual) fn new(time: HybridTime) -> Self {
        UndoId { time, random: u32::from_be_bytes(entropy::bytes()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Mark {
    id: UndoId,
    /// The time of the value that this write has replaced.
    previous: HybridTime,
}

/// What has led to a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::eventual) enum Ending {
    #[default]
    Final,
    /// The record returns when all these removals are withdrawn.
    Undoable(BTreeSet<UndoId>),
    /// Nobody has asked to remove the changes of others, so a member accepts them.
    UndoneInsert,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Undos {
    /// The undoable writes that have led to the value of each field, oldest first.
    marks: BTreeMap<FieldId, Vec<Mark>>,
    /// Each has a number, which is greater for a later undo.
    withdrawn: BTreeMap<UndoId, u64>,
    ending: Ending,
}

static NO_UNDOS: Undos = Undos { marks: BTreeMap::new(), withdrawn: BTreeMap::new(), ending: Ending::Final };

impl Undos {
    pub(super) fn boxed(mut self) -> Option<Box<Undos>> {
        self.marks.retain(|_, marks| {
            marks.drain(..marks.len().saturating_sub(ENTRIES_MAX));
            !marks.is_empty()
        });
        if self.withdrawn.len() > WITHDRAWN_MAX {
            let by_number = BTreeSet::from_iter(self.withdrawn.iter().map(|(id, number)| (*number, *id)));
            self.withdrawn = by_number.into_iter().rev().take(WITHDRAWN_MAX).map(|(number, id)| (id, number)).collect();
        }
        if matches!(&self.ending, Ending::Undoable(ids) if ids.len() > ENTRIES_MAX) {
            self.ending = Ending::Final;
        }
        (self != NO_UNDOS).then(|| Box::new(self))
    }

    fn add_withdrawals(&mut self, other: &Undos) {
        for (id, number) in &other.withdrawn {
            let known = self.withdrawn.entry(*id).or_default();
            *known = (*known).max(*number);
        }
    }

    /// The approximate size in a message.
    pub(super) fn bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 23;
        let removals = if let Ending::Undoable(ids) = &self.ending { ids.len() } else { 0 };
        ENTRY_BYTES
            * (self.marks.values().map(|marks| 1 + marks.len()).sum::<usize>() + self.withdrawn.len() + removals)
    }
}

/// One field of a write, as it would be without the withdrawn writes.
#[derive(Clone, Copy)]
struct Candidate<'t> {
    time: HybridTime,
    marks: &'t [Mark],
    /// If so, the write lacks the value that belongs to `time`.
    is_withdrawn: bool,
}

impl Candidate<'_> {
    /// Returns the marks of this winner that stay true after it has met the other one.
    fn marks_after(self, loser: Candidate<'_>) -> Vec<Mark> {
        let mut marks = self.marks.to_vec();
        let is_same_write = |mark: &Mark| loser.marks.last().is_some_and(|last| last.id == mark.id);
        if loser.time == self.time {
            marks.retain(|mark| loser.marks.iter().any(|theirs| theirs.id == mark.id));
        } else if !marks.iter().any(|mark| mark.previous == loser.time || is_same_write(mark)) {
            marks.retain(|mark| mark.previous > loser.time);
        }
        marks
    }
}

impl FieldTimes {
    pub(super) fn undos(&self) -> &Undos {
        self.undos.as_deref().unwrap_or(&NO_UNDOS)
    }

    fn change_undos(&mut self, change: impl FnOnce(&mut Undos)) {
        let mut undos = self.undos.take().map(|undos| *undos).unwrap_or_default();
        change(&mut undos);
        self.undos = undos.boxed();
    }

    fn marks(&self, field: FieldId) -> &[Mark] {
        self.undos().marks.get(&field).map_or(&[], Vec::as_slice)
    }

    fn candidate(&self, field: FieldId, other: &FieldTimes) -> Candidate<'_> {
        let is_withdrawn = |id| self.undos().withdrawn.contains_key(id) || other.undos().withdrawn.contains_key(id);
        let mut candidate = Candidate { time: self.of(field), marks: self.marks(field), is_withdrawn: false };
        while let Some((last, marks)) = candidate.marks.split_last().filter(|(last, _)| is_withdrawn(&last.id)) {
            candidate = Candidate { time: last.previous, marks, is_withdrawn: true };
        }
        candidate
    }

    /// Returns the time of a field without the writes that one of both has withdrawn.
    pub(super) fn standing(&self, field: FieldId, other: &FieldTimes) -> HybridTime {
        self.candidate(field, other).time
    }

    /// Returns whether the combination of both writes has the field of this one, whichever is later.
    pub(in crate::eventual) fn wins(&self, field: FieldId, other: &FieldTimes) -> bool {
        let rank = |times: &FieldTimes, other| {
            let candidate = times.candidate(field, other);
            (candidate.time, !candidate.is_withdrawn, times.of(field))
        };
        rank(self, other) > rank(other, self)
    }

    pub(super) fn joined_undos(&self, other: &FieldTimes) -> Option<Box<Undos>> {
        self.undos.as_ref().or(other.undos.as_ref())?;
        let (ours, theirs) = (self.undos(), other.undos());

        let mut marks = BTreeMap::new();
        for field in ours.marks.keys().chain(theirs.marks.keys()).copied() {
            let (winner, loser) = if other.wins(field, self) { (other, self) } else { (self, other) };
            let kept = match winner.candidate(field, loser) {
                Candidate { is_withdrawn: true, .. } => winner.marks(field).to_vec(),
                candidate => candidate.marks_after(loser.candidate(field, winner)),
            };
            marks.insert(field, kept);
        }

        let ending = match (&ours.ending, &theirs.ending) {
            (Ending::Undoable(ours), Ending::Undoable(theirs)) => Ending::Undoable(ours | theirs),
            (Ending::UndoneInsert, Ending::UndoneInsert) => Ending::UndoneInsert,
            _ => Ending::Final,
        };
        let mut joined = Undos { marks, withdrawn: ours.withdrawn.clone(), ending };
        joined.add_withdrawals(theirs);
        joined.boxed()
    }

    /// Returns the same times with the withdrawals alone, and with the marks of these fields. None of those is later than `last`.
    pub(super) fn keeping_marks(mut self, fields: impl Fn(FieldId) -> bool, last: HybridTime) -> Self {
        if self.undos.is_some() {
            self.change_undos(|undos| {
                undos.marks.retain(|field, _| fields(*field));
                undos.marks.values_mut().flatten().for_each(|mark| mark.previous = mark.previous.min(last));
            });
        }
        self
    }

    pub(in crate::eventual) fn without_marks(self) -> Self {
        self.keeping_marks(|_| false, HybridTime::MAX)
    }

    pub(super) fn drop_marks(&mut self, field: FieldId) {
        if !self.marks(field).is_empty() {
            self.change_undos(|undos| _ = undos.marks.remove(&field));
        }
    }

    pub(in crate::eventual) fn with_undos_of(self, other: &FieldTimes) -> Self {
        FieldTimes { undos: other.undos.clone(), ..self }
    }

    /// Like `set`, for a write that may be undone.
    pub(in crate::eventual) fn set_undoably(&mut self, field: FieldId, time: HybridTime, id: UndoId) {
        let mark = Mark { id, previous: self.of(field) };
        self.changed.insert(field, time);
        self.change_undos(|undos| undos.marks.entry(field).or_default().push(mark));
    }

    /// Marks a new record. A concurrent creation drops that mark, like any change that loses.
    pub(in crate::eventual) fn with_creation(mut self, id: Option<UndoId>) -> Self {
        let mark = id.map(|id| Mark { id, previous: HybridTime::default() });
        self.change_undos(|undos| _ = undos.marks.insert(FieldId::CREATION, Vec::from_iter(mark)));
        self
    }

    /// Returns the undoable write that has created this record, if no other one has.
    pub(in crate::eventual) fn creation(&self) -> Option<UndoId> {
        self.marks(FieldId::CREATION).last().map(|mark| mark.id)
    }

    /// Returns whether a field has the value of this write, and can return to the one before.
    pub(in crate::eventual) fn is_undoable(&self, field: FieldId, id: UndoId) -> bool {
        self.marks(field).last().is_some_and(|mark| mark.id == id)
    }

    /// Returns the times after the undo of a write.
    pub(in crate::eventual) fn withdrawing(mut self, id: UndoId) -> Self {
        let mut earlier = Vec::new();
        self.change_undos(|undos| {
            let next = undos.withdrawn.values().max().map_or(0, |last| last.saturating_add(1));
            undos.withdrawn.insert(id, next);
            for (field, marks) in &mut undos.marks {
                earlier.extend(marks.pop_if(|mark| mark.id == id).map(|mark| (*field, mark.previous)));
            }
        });
        self.changed.extend(earlier);
        self
    }

    pub(in crate::eventual) fn with_withdrawals_of(mut self, other: &FieldTimes) -> Self {
        if other.undos.is_some() {
            self.change_undos(|undos| undos.add_withdrawals(other.undos()));
        }
        self
    }

    pub(in crate::eventual) fn ending(&self) -> &Ending {
        &self.undos().ending
    }

    pub(in crate::eventual) fn with_ending(mut self, ending: Ending) -> Self {
        if *self.ending() != ending {
            self.change_undos(|undos| undos.ending = ending);
        }
        self
    }

    /// Returns the removals behind this tombstone that can still be undone. `None` if one of them never can.
    pub(in crate::eventual) fn open_removals(&self, other: &FieldTimes) -> Option<Vec<UndoId>> {
        let Ending::Undoable(ids) = self.ending() else { return None };
        let is_open =
            |id: &UndoId| !self.undos().withdrawn.contains_key(id) && !other.undos().withdrawn.contains_key(id);
        Some(ids.iter().copied().filter(is_open).collect())
    }

    /// Returns whether each removal behind this tombstone was undone, if the record with these times counts, too.
    pub(in crate::eventual) fn is_undone_by(&self, record: &FieldTimes) -> bool {
        self.open_removals(record).is_some_and(|open| open.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::codec;

    const DONE: FieldId = FieldId([9; 4]);

    fn id(time: u64) -> UndoId {
        UndoId { time: HybridTime(time), random: 1 }
    }

    fn ticked(mut times: FieldTimes, time: u64) -> FieldTimes {
        times.set_undoably(DONE, HybridTime(time), id(time));
        times
    }

    fn created() -> FieldTimes {
        FieldTimes::all(HybridTime(2))
    }

    #[test]
    fn an_undo_beats_its_write_and_no_other_one() {
        let (ada, bob) = (ticked(created(), 9), ticked(created(), 5));
        let undone = ada.clone().withdrawing(id(9));

        assert!(undone.wins(DONE, &ada) && bob.wins(DONE, &undone));
        assert_eq!(ada.join(&undone).join(&bob).of(DONE), HybridTime(5));
        assert!(undone.join(&bob).join(&ada).is_undoable(DONE, id(5)));
    }

    #[test]
    fn a_write_that_has_replaced_an_unseen_one_stays() {
        let (first, bob) = (ticked(created(), 9), ticked(created(), 5));
        let second = ticked(first.clone(), 12);
        assert!(second.join(&first).join(&created()).withdrawing(id(12)).is_undoable(DONE, id(9)));

        let both = second.join(&bob);
        let undone = second.withdrawing(id(12));
        assert!(both.is_undoable(DONE, id(12)) && !both.join(&undone).is_undoable(DONE, id(9)));
        assert_eq!(both.join(&undone).of(DONE), HybridTime(9));
    }

    #[test]
    fn a_removal_after_an_undo_has_seen_neither_value() {
        let (ada, bob) = (ticked(created(), 9), ticked(created(), 5));
        let removal = FieldTimes::of_removal(&ada.clone().withdrawing(id(9)));
        assert_eq!([&ada, &bob].map(|times| removal.has_missed(times)), [false, true]);
    }

    #[test]
    fn the_withdrawal_of_an_old_write_outlasts_earlier_withdrawals() {
        let ada = ticked(created(), 5);
        let busy = (10..400).fold(ada.clone(), |times, time| times.withdrawing(id(time)));
        assert!(busy.withdrawing(id(5)).wins(DONE, &ada));
    }

    /// The fixture of this format.
    #[test]
    fn stored_undos_stay_valid() {
        let times = ticked(created(), 5).withdrawing(id(7)).with_ending(Ending::Undoable([id(8)].into()));
        let stored =
            [&[253][..], &[255; 8], &[2, 1, 9, 9, 9, 9, 5], &[1, 9, 9, 9, 9, 1, 5, 1, 2, 1, 7, 1, 0, 1, 1, 8, 1]];
        assert_eq!(codec::encode(&times).ok(), Some(stored.concat()));
        assert_eq!(codec::decode(&stored.concat()).ok(), Some(times));
    }
}
