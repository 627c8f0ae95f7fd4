//! Sets of encoded keys, as several ranges.

use std::ops::{Bound, Deref};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::bounds::{Bounds, lower_rank, upper_rank};

/// Ranges in ascending order that do not overlap. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Vec<Bounds>", into = "Vec<Bounds>")]
pub struct Ranges(Arc<[Bounds]>);

impl Ranges {
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        if let [only] = &self[..] {
            return only.contains(key);
        }
        let ends_before_key = |range: &Bounds| match &range.upper {
            Bound::Included(last) => last[..] < *key,
            Bound::Excluded(end) => end[..] <= *key,
            Bound::Unbounded => false,
        };
        self.get(self.partition_point(ends_before_key)).is_some_and(|range| range.contains(key))
    }

    /// Returns the smallest range that has all of these.
    pub fn hull(&self) -> Bounds {
        let ends = self.first().zip(self.last());
        ends.map_or_else(Bounds::nothing, |(first, last)| Bounds {
            lower: first.lower.clone(),
            upper: last.upper.clone(),
        })
    }

    #[must_use]
    pub fn and(&self, other: &Ranges) -> Ranges {
        let (mut ours, mut theirs) = (&self[..], &other[..]);
        let mut both = Vec::new();
        while let Some((one, other)) = ours.first().zip(theirs.first()) {
            both.push(one.and(other));
            let ended = if upper_rank(&one.upper) < upper_rank(&other.upper) { &mut ours } else { &mut theirs };
            *ended = &ended[1..];
        }
        both.into()
    }

    pub(super) fn or(&self, other: &Ranges) -> Ranges {
        [&self[..], other].concat().into()
    }

    /// Returns the keys that are in none of the ranges.
    #[must_use]
    pub fn others(&self) -> Ranges {
        let beyond = |bound: &Bound<Vec<u8>>| match bound {
            Bound::Included(key) => Some(Bound::Excluded(key.clone())),
            Bound::Excluded(key) => Some(Bound::Included(key.clone())),
            Bound::Unbounded => None,
        };
        let ranges = || self.iter().filter(|range| !range.is_empty());
        let starts = [Some(Bound::Unbounded)].into_iter().chain(ranges().map(|range| beyond(&range.upper)));
        let ends = ranges().map(|range| beyond(&range.lower)).chain([Some(Bound::Unbounded)]);
        Vec::from_iter(starts.zip(ends).filter_map(|(lower, upper)| Some(Bounds::between(lower?, upper?)))).into()
    }
}

impl Deref for Ranges {
    type Target = [Bounds];

    fn deref(&self) -> &[Bounds] {
        &self.0
    }
}

impl From<Bounds> for Ranges {
    fn from(range: Bounds) -> Ranges {
        Ranges(Arc::new([range]))
    }
}

impl From<Vec<Bounds>> for Ranges {
    fn from(mut ranges: Vec<Bounds>) -> Ranges {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by(|one, other| lower_rank(&one.lower).cmp(&lower_rank(&other.lower)));
        ranges.dedup_by(|next, kept| {
            let overlaps = !Bounds::is_empty_between(&next.lower, &kept.upper);
            if overlaps && upper_rank(&next.upper) > upper_rank(&kept.upper) {
                std::mem::swap(&mut kept.upper, &mut next.upper);
            }
            overlaps
        });
        Ranges(ranges.into())
    }
}

impl From<Ranges> for Vec<Bounds> {
    fn from(ranges: Ranges) -> Self {
        ranges.to_vec()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
        let key = || (0..12_u8).prop_map(|byte| vec![byte]);
        prop_oneof![1 => Just(Bound::Unbounded), 8 => key().prop_map(Bound::Included), 8 => key().prop_map(Bound::Excluded)]
    }

    proptest! {
        #[test]
        fn each_key_of_any_range_is_in_exactly_one(ends in proptest::collection::vec((bound(), bound()), 0..6)) {
            let given: Vec<Bounds> = ends.into_iter().map(|(lower, upper)| Bounds { lower, upper }).collect();
            let ranges = Ranges::from(given.clone());
            for key in (0..12).map(|byte| [byte]) {
                let is_given = given.iter().any(|range| range.contains(&key));
                prop_assert_eq!(ranges.contains(&key), is_given);
                prop_assert_eq!(ranges.others().contains(&key), !is_given);
                prop_assert!(!ranges.and(&ranges.others()).contains(&key));
                prop_assert_eq!(ranges.iter().filter(|range| range.contains(&key)).count(), usize::from(is_given));
            }
        }
    }
}
