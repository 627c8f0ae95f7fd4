//! Sets of numbers that are mostly consecutive.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A set of numbers, as ranges in ascending order that do not touch each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub(super) struct Ranges(Vec<Range<u64>>);

impl Ranges {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Range<u64>> {
        self.0.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.contains_all(&(number..number.saturating_add(1)))
    }

    pub(super) fn contains_all(&self, numbers: &Range<u64>) -> bool {
        let after = self.0.partition_point(|range| range.start <= numbers.start);
        after.checked_sub(1).is_some_and(|index| numbers.end <= self.0[index].end)
    }

    /// Returns the parts of these numbers that the set has.
    pub(super) fn within(&self, numbers: &Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let first = self.0.partition_point(|range| range.end <= numbers.start);
        let overlapping = self.0[first..].iter().take_while(|range| range.start < numbers.end);
        overlapping.map(|range| range.start.max(numbers.start)..range.end.min(numbers.end))
    }

    pub(super) fn extend(&mut self, ranges: impl IntoIterator<Item = Range<u64>>) {
        *self = std::mem::take(&mut self.0).into_iter().chain(ranges).collect();
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    /// Returns the numbers that only one of both sets has.
    pub(super) fn difference(&self, other: &Ranges) -> Ranges {
        let equal = self.0.iter().zip(&other.0).take_while(|(ours, theirs)| ours == theirs).count();
        let (ours, theirs) = (&self.0[equal..], &other.0[equal..]);
        let equal = ours.iter().rev().zip(theirs.iter().rev()).take_while(|(ours, theirs)| ours == theirs).count();
        let ranges = ours[..ours.len() - equal].iter().chain(&theirs[..theirs.len() - equal]);
        let mut bounds: Vec<u64> = ranges.flat_map(|range| [range.start, range.end]).collect();
        bounds.sort_unstable();
        bounds.chunks_exact(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Returns the numbers that the other set lacks.
    pub(super) fn without(&self, other: &Ranges) -> Ranges {
        if other.is_empty() {
            return self.clone();
        }
        other.difference(&self.iter().chain(other.iter()).cloned().collect())
    }

    /// Joins ranges in any order.
    fn joined(mut ranges: Vec<Range<u64>>) -> Self {
        ranges.retain(|range| !range.is_empty());
        // This sort merges the parts that are in order already.
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, range| {
            let touches = next.start <= range.end;
            if touches {
                range.end = range.end.max(next.end);
            }
            touches
        });
        Ranges(ranges)
    }
}

impl FromIterator<Range<u64>> for Ranges {
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(ranges: I) -> Self {
        Ranges::joined(ranges.into_iter().collect())
    }
}

/// Decodes ranges. A peer can send any numbers.
impl From<Vec<(u64, u64)>> for Ranges {
    fn from(encoded: Vec<(u64, u64)>) -> Self {
        let mut end = 0_u64;
        let decode = |(gap, length): (u64, u64)| {
            let start = end.saturating_add(gap);
            end = start.saturating_add(length);
            start..end
        };
        encoded.into_iter().map(decode).collect()
    }
}

/// Encodes each range as its distance from the one before and its length, because small numbers take fewer bytes.
impl From<Ranges> for Vec<(u64, u64)> {
    fn from(ranges: Ranges) -> Self {
        let mut end = 0;
        let encode = |range: Range<u64>| {
            let encoded = (range.start - end, range.end - range.start);
            end = range.end;
            encoded
        };
        ranges.0.into_iter().map(encode).collect()
    }
}
