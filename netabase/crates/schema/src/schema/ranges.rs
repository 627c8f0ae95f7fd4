//! Sets of encoded keys, as several ranges.

use std::ops::{Bound, Deref};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::bounds::{Bounds, lower_rank, upper_rank};

/// Ranges in ascending order that do not overlap. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
                prop_assert_eq!(ranges.iter().filter(|range| range.contains(&key)).count(), usize::from(is_given));
            }
        }
    }
}
