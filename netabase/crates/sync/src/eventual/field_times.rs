//! When each plain field of a record with `merge_fields` was last changed, and which program has edited a record of a newer one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::row::HybridTime;

/// The first bytes of a hash of the name that a field had first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FieldId([u8; 4]);

impl FieldId {
    /// Has a record version in the place of its time. That is earlier than any write.
    const PROGRAM: FieldId = FieldId([0; 4]);

    pub(super) fn named(name: &str) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(name.as_bytes()).as_bytes();
        FieldId([a, b, c, d])
    }

    /// Returns an id that does not sort before `first`, since the first entry of a tombstone names its new key. Two fields rarely get the same one.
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

    /// For the tombstone of a move. Its first entry has the first bytes of the `record_hash` of the new key. The other entries and `rest`
    /// are the times of the record that the mover has `seen`. 0.1.5 writes none of them.
    pub(super) fn of_move(destination: u64, seen: &FieldTimes) -> Self {
        let [a, b, c, d, ..] = destination.to_be_bytes();
        let first = FieldId([a, b, c, d]);

        let mut times = FieldTimes { rest: seen.rest, changed: [(first, HybridTime::default())].into() };
        for field in seen.changed.keys().filter(|field| seen.is_changed(**field)) {
            times.set(field.after(first), seen.of(*field));
        }
        times
    }

    /// Returns the times of the tombstone of a move, without those of fields that have none of these names.
    pub(super) fn of_move_within(&self, names: &[&str]) -> Option<FieldTimes> {
        let first = *self.changed.keys().next()?;
        let mut seen = FieldTimes::all(self.rest);
        for field in names.iter().map(|name| FieldId::named(name)) {
            seen.set(field, self.of(field.after(first)));
        }
        Some(FieldTimes::of_move(*self.destination()?.start(), &seen))
    }

    /// Returns whether the move with this tombstone is known to have missed a change with these times.
    pub(super) fn has_missed(&self, times: &FieldTimes) -> bool {
        let Some(first) = self.changed.keys().next() else { return false };
        let is_unseen = |field: &FieldId| times.of(*field) > self.of(field.after(*first));
        self.rest != HybridTime::default() && (times.rest > self.rest || times.changed.keys().any(is_unseen))
    }

    /// Returns the hashes that the new key may have, if these are the times of a tombstone.
    pub(super) fn destination(&self) -> Option<RangeInclusive<u64>> {
        let first = u64::from(u32::from_be_bytes(self.changed.keys().next()?.0)) << 32;
        Some(first..=first | u64::from(u32::MAX))
    }

    /// Returns when all fields were last set together. With `merge_fields`, that is the creation of the record.
    pub(super) fn rest(&self) -> HybridTime {
        self.rest
    }

    pub(super) fn of(&self, field: FieldId) -> HybridTime {
        self.changed.get(&field).map_or(self.rest, |time| self.rest.max(*time))
    }

    /// Returns whether a field was changed after the last write that has set all of them.
    pub(super) fn is_changed(&self, field: FieldId) -> bool {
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

    /// The fixture of such a tombstone.
    #[test]
    fn stored_destinations_stay_valid() {
        let times: FieldTimes = codec::decode(&[0, 1, 0, 0, 0, 7, 0]).expect("field times");
        assert_eq!(times.destination(), Some(0x7_0000_0000..=0x7_ffff_ffff));
        assert!(!times.has_missed(&FieldTimes::all(HybridTime(9))));
    }

    /// The fixture of such a tombstone with the times that its writer has seen.
    #[test]
    fn stored_seen_times_stay_valid() {
        let field = FieldId([0, 0, 0, 1]);
        let changed_at = |time| FieldTimes { rest: HybridTime(3), changed: [(field, HybridTime(time))].into() };
        let times: FieldTimes = codec::decode(&[3, 2, 0, 0, 0, 6, 0, 0, 0, 0, 7, 5]).expect("field times");

        assert_eq!(times, FieldTimes::of_move(0x6_0000_0009, &changed_at(5)));
        assert_eq!(times.destination(), Some(0x6_0000_0000..=0x6_ffff_ffff));
        assert_eq!([4, 5, 6].map(|time| times.has_missed(&changed_at(time))), [false, false, true]);
    }

    /// The fixture of this entry.
    #[test]
    fn stored_programs_stay_valid() {
        let times: FieldTimes = codec::decode(&[9, 1, 0, 0, 0, 0, 2]).expect("field times");
        assert_eq!(times.program(), Some(2));
        assert_eq!(times.join(&times), FieldTimes::all(HybridTime(9)));
    }
}
