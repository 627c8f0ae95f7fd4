//! When each plain field of a record was last changed. A few further entries say what else is known about the write.

mod encoding;
mod undos;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::undos::Undos;
pub(super) use self::undos::{Ending, UndoId};
use super::row::HybridTime;

/// The first bytes of a hash of the name that a field had first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FieldId([u8; 4]);

impl FieldId {
    /// Has a record version in the place of its time. That is earlier than any write.
    const PROGRAM: FieldId = FieldId([0; 4]);
    /// The first entry in the times of a tombstone. A move of 0.1.x has a hash of its new key there instead.
    const REMOVAL: FieldId = FieldId([0, 0, 0, 1]);
    /// A restore changes no field. This entry makes it a change that no earlier removal has seen.
    const RETURN: FieldId = FieldId([0, 0, 0, 2]);
    /// Has the `rest` of the removed record under the same key.
    const REPLACED: FieldId = FieldId([0, 0, 0, 4]);
    /// Has no time of its own, but the mark of an undoable insert.
    const CREATION: FieldId = FieldId([0, 0, 0, 6]);

    pub(super) fn named(name: &str) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(name.as_bytes()).as_bytes();
        FieldId([a, b, c, d])
    }

    /// Returns the id in a tombstone, where none may sort before `REMOVAL`. Two fields rarely get the same one.
    fn in_tombstone(self) -> Self {
        let FieldId([a, b, c, d]) = self;
        FieldId([a, b, c, d | 1])
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldTimes {
    /// The time of all other fields, also of those that this program lacks.
    rest: HybridTime,
    changed: BTreeMap<FieldId, HybridTime>,
    undos: Option<Box<Undos>>,
}

impl FieldTimes {
    /// Returns the times of a write that has set all fields.
    pub(super) fn all(time: HybridTime) -> Self {
        FieldTimes { rest: time, changed: BTreeMap::new(), undos: None }
    }

    /// Returns the times for a tombstone, whose writer has `seen` a record with these.
    pub(super) fn of_removal(seen: &FieldTimes) -> Self {
        let mut times = FieldTimes::all(seen.rest).with_undos_of(seen).without_marks();
        times.set(FieldId::REMOVAL, HybridTime::default());
        for field in seen.changed.keys().filter(|field| seen.is_changed(**field)) {
            times.set(field.in_tombstone(), seen.of(*field));
        }
        times.with_replaced(seen.replaced())
    }

    /// Returns whether these are the times of a tombstone that states what its writer has seen.
    pub(super) fn is_of_removal(&self) -> bool {
        self.changed.keys().next() == Some(&FieldId::REMOVAL)
    }

    /// Returns the times that the writer of this tombstone has seen of the fields with these names.
    pub(super) fn seen_by_removal(&self, names: &[&str]) -> FieldTimes {
        let mut seen = FieldTimes::all(self.rest).with_withdrawals_of(self);
        for field in names.iter().map(|name| FieldId::named(name)).chain([FieldId::RETURN]) {
            if self.is_changed(field.in_tombstone()) {
                seen.set(field, self.of(field.in_tombstone()));
            }
        }
        seen.with_replaced(self.replaced())
    }

    /// Returns whether the writer of this tombstone has missed a change with these times.
    pub(super) fn has_missed(&self, times: &FieldTimes) -> bool {
        let is_missed = |field: &FieldId| times.standing(*field, self) > self.of(field.in_tombstone());
        times.rest > self.rest || times.changed.keys().any(is_missed)
    }

    /// Returns whether a record with these times has each change of one with the other times, or a later one.
    pub(super) fn covers(&self, other: &FieldTimes) -> bool {
        other.rest <= self.rest && other.changed.keys().all(|field| other.standing(*field, self) <= self.of(*field))
    }

    /// Returns whether both differ at most in what undos need.
    pub(super) fn has_times_of(&self, other: &FieldTimes) -> bool {
        (self.rest, &self.changed) == (other.rest, &other.changed)
    }

    /// Returns when the record was last restored.
    pub(super) fn returned_at(&self) -> Option<HybridTime> {
        self.is_changed(FieldId::RETURN).then(|| self.of(FieldId::RETURN))
    }

    pub(super) fn with_return(mut self, time: Option<HybridTime>) -> Self {
        if let Some(time) = time.max(self.returned_at()) {
            self.set(FieldId::RETURN, time);
        }
        self
    }

    /// Returns the `rest` of the removed record that this one has replaced. Only a record without merged fields has that.
    pub(super) fn replaced(&self) -> Option<HybridTime> {
        self.changed.get(&FieldId::REPLACED).copied().filter(|time| *time < self.rest)
    }

    pub(super) fn with_replaced(mut self, rest: Option<HybridTime>) -> Self {
        self.changed.extend(rest.map(|rest| (FieldId::REPLACED, rest)));
        self
    }

    /// Returns whether this record was created after the removal of the one with the other times.
    pub(super) fn has_replaced(&self, other: &FieldTimes) -> bool {
        self.replaced() >= Some(other.rest)
    }

    /// Returns when all fields were last set together: by the creation of the record, or by a put.
    pub(super) fn rest(&self) -> HybridTime {
        self.rest
    }

    pub(super) fn of(&self, field: FieldId) -> HybridTime {
        self.changed.get(&field).map_or(self.rest, |time| self.rest.max(*time))
    }

    /// Returns whether a field was changed after the last write that has set all of them.
    fn is_changed(&self, field: FieldId) -> bool {
        self.of(field) > self.rest
    }

    pub(super) fn set(&mut self, field: FieldId, time: HybridTime) {
        self.changed.insert(field, time);
        self.drop_marks(field);
    }

    /// Returns the times after a change to each field with one of these names.
    pub(super) fn with_all(mut self, names: &[&str], time: HybridTime) -> Self {
        names.iter().for_each(|name| self.set(FieldId::named(name), time));
        self
    }

    /// Returns the record version of the program that has made the write, if it names one (`local_copy/versions/old_edits.rs`).
    pub(super) fn program(&self) -> Option<u8> {
        self.changed.get(&FieldId::PROGRAM)?.0.try_into().ok()
    }

    pub(super) fn set_program(&mut self, version: u8) {
        self.set(FieldId::PROGRAM, HybridTime(version.into()));
    }

    /// Returns the time of the last change.
    pub(super) fn last(&self) -> HybridTime {
        self.changed.values().copied().fold(self.rest, Ord::max)
    }

    /// Returns the times without those of the fields that have none of these names. None is later than `last`.
    pub(super) fn within(&self, names: &[&str], last: HybridTime) -> FieldTimes {
        let kept = names.iter().map(|name| FieldId::named(name)).chain([FieldId::RETURN, FieldId::REPLACED]);
        let changed: BTreeMap<_, _> = kept.filter_map(|field| Some((field, *self.changed.get(&field)?))).collect();
        let times = FieldTimes { rest: self.rest, changed: changed.clone(), undos: self.undos.clone() };
        let is_kept = |field| field == FieldId::CREATION || changed.contains_key(&field);
        times.keeping_marks(is_kept, last).with_ending(Ending::Final).until(last)
    }

    /// Returns the same times, but none that is later than `last`.
    pub(super) fn until(&self, last: HybridTime) -> FieldTimes {
        let changed = self.changed.iter().map(|(field, time)| (*field, last.min(*time))).collect();
        FieldTimes { rest: self.rest.min(last), changed, undos: self.undos.clone() }.keeping_marks(|_| true, last)
    }

    /// Returns the time of the winner of each field.
    pub(super) fn join(&self, other: &FieldTimes) -> FieldTimes {
        let rest = self.rest.max(other.rest);
        let fields = self.changed.keys().chain(other.changed.keys());
        let times = fields.map(|field| (*field, if other.wins(*field, self) { other } else { self }.of(*field)));
        let changed = times.filter(|(_, time)| *time > rest).collect();
        let joined = FieldTimes { rest, changed, undos: self.joined_undos(other) };
        joined.with_replaced(self.replaced().max(other.replaced()))
    }

    /// The approximate size in a message.
    pub(super) fn bytes(&self) -> usize {
        const FIELD_BYTES: usize = 13;
        FIELD_BYTES * (1 + self.changed.len()) + self.undos().bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::codec;

    /// The fixtures of the tombstones with which 0.1.5 and 0.1.6 have ended a move.
    #[test]
    fn stored_moves_stay_valid() {
        for stored in [&[0, 1, 0, 0, 0, 7, 0][..], &[3, 2, 0, 0, 0, 6, 0, 0, 0, 0, 7, 5]] {
            assert!(!codec::decode::<FieldTimes>(stored).expect("field times").is_of_removal());
        }
    }

    /// The fixture of a tombstone with the times that its writer has seen.
    #[test]
    fn stored_seen_times_stay_valid() {
        let field = FieldId([0, 0, 0, 3]);
        let changed_at =
            |time| FieldTimes { changed: [(field, HybridTime(time))].into(), ..FieldTimes::all(HybridTime(3)) };
        let removal: FieldTimes = codec::decode(&[3, 2, 0, 0, 0, 1, 0, 0, 0, 0, 3, 5]).expect("field times");

        assert_eq!(removal, FieldTimes::of_removal(&changed_at(5)));
        assert_eq!([4, 5, 6].map(|time| removal.has_missed(&changed_at(time))), [false, false, true]);
    }

    /// The fixture of both entries.
    #[test]
    fn stored_returns_and_replacements_stay_valid() {
        let times: FieldTimes = codec::decode(&[5, 2, 0, 0, 0, 2, 9, 0, 0, 0, 4, 3]).expect("field times");
        assert_eq!((times.returned_at(), times.replaced()), (Some(HybridTime(9)), Some(HybridTime(3))));
        assert_eq!(times.join(&times), times);
    }

    /// The fixture of this entry.
    #[test]
    fn stored_programs_stay_valid() {
        let times: FieldTimes = codec::decode(&[9, 1, 0, 0, 0, 0, 2]).expect("field times");
        assert_eq!(times.program(), Some(2));
        assert_eq!(times.join(&times), FieldTimes::all(HybridTime(9)));
    }
}
