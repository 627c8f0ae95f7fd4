//! Ranges of encoded keys.

use std::cmp::Ordering;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::compared::compared_by;
use super::key::{Key, KeyForm};

/// Bounds on encoded keys.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bounds {
    pub lower: Bound<Vec<u8>>,
    pub upper: Bound<Vec<u8>>,
}

compared_by!(Bounds, |bounds| (lower_rank(&bounds.lower), upper_rank(&bounds.upper)));

impl Bounds {
    #[doc(hidden)]
    #[must_use]
    pub fn exactly(key: &impl Key) -> Bounds {
        Bounds::only(key.to_bytes())
    }

    pub fn only(key: Vec<u8>) -> Bounds {
        Bounds { lower: Bound::Included(key.clone()), upper: Bound::Included(key) }
    }

    pub fn everything() -> Bounds {
        Bounds { lower: Bound::Unbounded, upper: Bound::Unbounded }
    }

    pub fn nothing() -> Bounds {
        Bounds { lower: Bound::Included(Vec::new()), upper: Bound::Excluded(Vec::new()) }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn starting_with(prefix: Vec<u8>) -> Bounds {
        Bounds { lower: Bound::Included(prefix.clone()), upper: successor(prefix) }
    }

    /// Inverted bounds such as `20..10` become an empty range, because ordered maps panic on them.
    pub fn between(lower: Bound<Vec<u8>>, upper: Bound<Vec<u8>>) -> Bounds {
        match (&lower, &upper) {
            (Bound::Excluded(before), _) => match successor(before.clone()) {
                // More fields may follow the excluded ones.
                Bound::Excluded(first) => Bounds::between(Bound::Included(first), upper),
                _ => Bounds { lower: Bound::Included(before.clone()), upper: Bound::Excluded(before.clone()) },
            },
            (Bound::Included(low), Bound::Included(high) | Bound::Excluded(high)) if low > high => {
                Bounds { lower: Bound::Included(high.clone()), upper: Bound::Excluded(high.clone()) }
            }
            _ => Bounds { lower, upper },
        }
    }

    /// Turns bounds on one field into bounds on the keys in which it follows `prefix`. More fields may follow it.
    pub fn after_fields(self, prefix: &[u8]) -> Bounds {
        let joined = |field: &[u8]| [prefix, field].concat();
        let lower = match &self.lower {
            Bound::Unbounded => Bound::Included(prefix.to_vec()),
            bound => bound.as_ref().map(|field| joined(field)),
        };
        let upper = match &self.upper {
            Bound::Unbounded => successor(prefix.to_vec()),
            Bound::Included(field) => successor(joined(field)),
            Bound::Excluded(field) => Bound::Excluded(joined(field)),
        };
        Bounds { lower, upper }
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        // Most keys differ from a bound in their first bytes. A loop finds that faster than a call of `memcmp`.
        let compared_with = |bound: &[u8]| key.iter().cmp(bound);
        let is_above_lower = match &self.lower {
            Bound::Included(first) => compared_with(first).is_ge(),
            Bound::Excluded(before) => compared_with(before).is_gt(),
            Bound::Unbounded => true,
        };
        is_above_lower
            && match &self.upper {
                Bound::Included(last) => compared_with(last).is_le(),
                Bound::Excluded(end) => compared_with(end).is_lt(),
                Bound::Unbounded => true,
            }
    }

    /// Returns the key if the range consists of exactly one.
    pub fn exact(&self) -> Option<&[u8]> {
        match (&self.lower, &self.upper) {
            (Bound::Included(lower), Bound::Included(upper)) if lower == upper => Some(lower),
            _ => None,
        }
    }

    /// Returns the key if the range has room for only one with this layout.
    pub fn single_key(&self, form: &KeyForm) -> Option<&[u8]> {
        let Bound::Included(key) = &self.lower else { return None };
        let ends_with_key = || self.exact().is_some() || self.upper == successor(key.clone());
        (form.length_in(key) == Some(key.len()) && ends_with_key()).then_some(key)
    }

    pub fn is_empty(&self) -> bool {
        Bounds::is_empty_between(&self.lower, &self.upper)
    }

    pub(super) fn is_empty_between(lower: &Bound<Vec<u8>>, upper: &Bound<Vec<u8>>) -> bool {
        match (lower, upper) {
            (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
            (Bound::Included(low), Bound::Included(high)) => low > high,
            (Bound::Included(low) | Bound::Excluded(low), Bound::Included(high) | Bound::Excluded(high)) => low >= high,
        }
    }

    /// Returns the keys that are in both ranges.
    pub fn and(&self, other: &Bounds) -> Bounds {
        let lower = std::cmp::max_by_key(&self.lower, &other.lower, |bound| lower_rank(bound));
        let upper = std::cmp::min_by_key(&self.upper, &other.upper, |bound| upper_rank(bound));
        match lower {
            Bound::Excluded(_) => Bounds { lower: lower.clone(), upper: upper.clone() },
            _ => Bounds::between(lower.clone(), upper.clone()),
        }
    }

    /// Whether every key in the range begins with `prefix`.
    pub fn all_start_with(&self, prefix: &[u8]) -> bool {
        self.and(&Bounds::starting_with(prefix.to_vec())) == *self
    }
}

/// Sorts lower bounds by where they begin.
pub fn lower_rank(bound: &Bound<Vec<u8>>) -> Option<(&[u8], Ordering)> {
    match bound {
        Bound::Unbounded => None,
        Bound::Included(key) => Some((key, Ordering::Equal)),
        Bound::Excluded(key) => Some((key, Ordering::Greater)),
    }
}

/// Sorts upper bounds by where they end.
pub fn upper_rank(bound: &Bound<Vec<u8>>) -> (bool, &[u8], Ordering) {
    match bound {
        Bound::Excluded(key) => (false, key, Ordering::Less),
        Bound::Included(key) => (false, key, Ordering::Equal),
        Bound::Unbounded => (true, &[], Ordering::Equal),
    }
}

/// Returns the smallest byte string above everything that starts with `prefix`. `Unbounded` if there is none.
pub fn successor(mut prefix: Vec<u8>) -> Bound<Vec<u8>> {
    while let Some(last) = prefix.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            return Bound::Excluded(prefix);
        }
        prefix.pop();
    }
    Bound::Unbounded
}
