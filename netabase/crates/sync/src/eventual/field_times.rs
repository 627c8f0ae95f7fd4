//! When each plain field of a record was last changed, and which program has edited a record of a newer one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::row::HybridTime;

/// The first bytes of a hash of the name that a field had first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FieldId([u8; 4]);

impl FieldId {
    /// Has a record version in the place of its time. That is earlier than any write.
    const PROGRAM: FieldId = FieldId([0; 4]);
    /// The first entry in the times of a tombstone. A move of 0.1.x has a hash of its new key there.
    const REMOVAL: FieldId = FieldId([0, 0, 0, 1]);

    pub(super) fn named(name: &str) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(name.as_bytes()).as_bytes();
        FieldId([a, b, c, d])
    }

    /// Returns an id that does not sort before `first`, which must stay the first entry of a tombstone. Two fields rarely get the same one.
    fn after(self, first: FieldId) -> Self {
        FieldId(std::array::from_fn(|index| self.0[index] | first.0[index]))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldTimes {
    /// The time of all other fields, also of those that this program lacks.
    rest: HybridTime,
    changed: BTreeMap<FieldId, HybridTime>,
}

impl FieldTimes {
    /// Returns the times of a write that has set all fields.
    pub(super) fn all(time: HybridTime) -> Self {
        FieldTimes { rest: time, changed: BTreeMap::new() }
    }

    /// Returns the times for a tombstone, whose writer has `seen` a record with these.
    pub(super) fn of_removal(seen: &FieldTimes) -> Self {
        FieldTimes::marked(FieldId::REMOVAL, seen)
    }

    fn marked(first: FieldId, seen: &FieldTimes) -> Self {
        let mut times = FieldTimes { rest: seen.rest, changed: [(first, HybridTime::default())].into() };
        for field in seen.changed.keys().filter(|field| seen.is_changed(**field)) {
            times.set(field.after(first), seen.of(*field));
        }
        times
    }

    /// Returns the times of a tombstone, without those of fields that have none of these names.
    pub(super) fn of_removal_within(&self, names: &[&str]) -> Option<FieldTimes> {
        let first = *self.changed.keys().next()?;
        let mut seen = FieldTimes::all(self.rest);
        for field in names.iter().map(|name| FieldId::named(name)) {
            seen.set(field, self.of(field.after(first)));
        }
        Some(FieldTimes::marked(first, &seen))
    }

    /// Returns whether the removal with this tombstone is known to have missed a change with these times.
    pub(super) fn has_missed(&self, times: &FieldTimes) -> bool {
        let Some(first) = self.changed.keys().next() else { return false };
        let is_unseen = |field: &FieldId| times.of(*field) > self.of(field.after(*first));
        self.rest != HybridTime::default() && (times.rest > self.rest || times.changed.keys().any(is_unseen))
    }

    /// Returns whether these are the times of a tombstone with which 0.1.x has ended a move.
    pub(super) fn is_earlier_move(&self) -> bool {
        self.changed.keys().next() != Some(&FieldId::REMOVAL)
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

    /// Returns the times of the fields with these names, none of them later than `last`.
    pub(super) fn within(&self, names: &[&str], last: HybridTime) -> FieldTimes {
        let time = |field| Some((field, last.min(*self.changed.get(&field)?)));
        let changed = names.iter().filter_map(|name| time(FieldId::named(name))).collect();
        FieldTimes { rest: self.rest.min(last), changed }
    }

    /// Returns the times right before each change, and `rest` for the other fields.
    pub(super) fn just_before(&self, rest: HybridTime) -> FieldTimes {
        let earlier = |field: &FieldId| (*field, HybridTime(self.of(*field).0.saturating_sub(1)));
        let mut times = FieldTimes { rest, changed: self.changed.keys().map(earlier).collect() };
        if let Some(version) = self.program() {
            times.set_program(version);
        }
        times
    }

    /// Returns the later time of each field.
    pub(super) fn join(&self, other: &FieldTimes) -> FieldTimes {
        let rest = self.rest.max(other.rest);
        let fields = self.changed.keys().chain(other.changed.keys());
        let times = fields.map(|field| (*field, self.of(*field).max(other.of(*field))));
        FieldTimes { rest, changed: times.filter(|(_, time)| *time > rest).collect() }
    }

    /// The approximate size in a message.
    pub(super) fn bytes(&self) -> usize {
        const FIELD_BYTES: usize = 13;
        FIELD_BYTES * (1 + self.changed.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::codec;

    /// The fixture of a tombstone of 0.1.5.
    #[test]
    fn stored_destinations_stay_valid() {
        let times: FieldTimes = codec::decode(&[0, 1, 0, 0, 0, 7, 0]).expect("field times");
        assert!(times.is_earlier_move());
        assert!(!times.has_missed(&FieldTimes::all(HybridTime(9))));
    }

    /// The fixtures of tombstones with the times that their writers have seen.
    #[test]
    fn stored_seen_times_stay_valid() {
        let field = FieldId([0, 0, 0, 3]);
        let changed_at = |time| FieldTimes { rest: HybridTime(3), changed: [(field, HybridTime(time))].into() };
        let of_move: FieldTimes = codec::decode(&[3, 2, 0, 0, 0, 6, 0, 0, 0, 0, 7, 5]).expect("field times");
        let removal: FieldTimes = codec::decode(&[3, 2, 0, 0, 0, 1, 0, 0, 0, 0, 3, 5]).expect("field times");

        assert_eq!(removal, FieldTimes::of_removal(&changed_at(5)));
        assert!(of_move.is_earlier_move() && !removal.is_earlier_move());
        for times in [of_move, removal] {
            assert_eq!([4, 5, 6].map(|time| times.has_missed(&changed_at(time))), [false, false, true]);
        }
    }

    /// The fixture of this entry.
    #[test]
    fn stored_programs_stay_valid() {
        let times: FieldTimes = codec::decode(&[9, 1, 0, 0, 0, 0, 2]).expect("field times");
        assert_eq!(times.program(), Some(2));
        assert_eq!(times.join(&times), FieldTimes::all(HybridTime(9)));
    }
}
