//! Lets a scan pass the records that fail a condition on one plain field. This runs for each row, so bounds become numbers first.

use std::ops::{Bound, RangeInclusive};

use crate::schema::plain_field::PlainField;
use crate::schema::{Bounds, Check, Ranges};

#[derive(Clone, Debug)]
pub(super) struct Sieve {
    field: &'static PlainField,
    wanted: Wanted,
    /// Whether a record must have no such key.
    is_negated: bool,
}

#[derive(Clone, Debug)]
enum Wanted {
    /// In ascending order.
    Numbers(Vec<RangeInclusive<u64>>),
    Keys(Ranges),
}

impl Sieve {
    pub(super) fn of(check: &Check) -> Option<Sieve> {
        let (Check::Within(Some(index), ranges) | Check::Outside(index, ranges)) = check else { return None };
        let field = index.field?;
        let wanted = match field.number_bytes() {
            Some(bytes) => Wanted::Numbers(ranges.iter().filter_map(|bounds| numbers_in(bounds, bytes)).collect()),
            None => Wanted::Keys(ranges.clone()),
        };
        Some(Sieve { field, wanted, is_negated: matches!(check, Check::Outside(..)) })
    }

    /// Returns `false` if the value meets the check, or must be decoded.
    #[inline(always)]
    pub(super) fn rejects(&self, value: &[u8]) -> bool {
        let has_key = match &self.wanted {
            Wanted::Numbers(ranges) => self.field.has_number(value, |number| contains(ranges, number)),
            Wanted::Keys(ranges) => self.has_key(value, ranges),
        };
        has_key == Some(self.is_negated)
    }

    /// Its buffer would slow down the loop over numbers.
    #[inline(never)]
    fn has_key(&self, value: &[u8], ranges: &Ranges) -> Option<bool> {
        self.field.with_key(value, |key| key.is_some_and(|key| ranges.contains(key)))
    }
}

#[inline]
fn contains(ranges: &[RangeInclusive<u64>], number: u64) -> bool {
    let range = match ranges {
        [only] => Some(only),
        _ => ranges.get(ranges.partition_point(|range| *range.end() < number)),
    };
    // With two comparisons, the processor would mispredict the first one for many rows.
    range.is_some_and(|range| number.wrapping_sub(*range.start()) <= range.end() - range.start())
}

/// Returns the keys of this size between the bounds, as big-endian numbers. `None` if there are none.
fn numbers_in(bounds: &Bounds, bytes: usize) -> Option<RangeInclusive<u64>> {
    // A bound may have another size. Among keys of two bytes, `[7]` is just before `[7, 0]`, and `[7, 0, 0]` just after it.
    let padded = |bound: &[u8]| (0..bytes).fold(0, |sum, at| sum << 8 | u128::from(*bound.get(at).unwrap_or(&0)));
    let first_from = |bound: &[u8]| padded(bound) + u128::from(bound.len() > bytes);
    let first_above = |bound: &[u8]| padded(bound) + u128::from(bound.len() >= bytes);

    let start = match &bounds.lower {
        Bound::Included(bound) => first_from(bound),
        Bound::Excluded(bound) => first_above(bound),
        Bound::Unbounded => 0,
    };
    let end = match &bounds.upper {
        Bound::Included(bound) => first_above(bound),
        Bound::Excluded(bound) => first_from(bound),
        Bound::Unbounded => 1 << (8 * bytes),
    };
    (start < end).then(|| start as u64..=(end - 1) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_of_any_size_have_the_same_numbers_as_keys() {
        let ends = [0, 1, 2, 3, 8, 9].into_iter().flat_map(|size| [0, 1, 0xff].map(|byte| vec![byte; size]));
        let ends = ends.flat_map(|end| [Bound::Included(end.clone()), Bound::Excluded(end)]);
        let ends = Vec::from_iter(ends.chain([Bound::Unbounded]));
        let all = ends
            .iter()
            .flat_map(|lower| ends.iter().map(|upper| Bounds { lower: lower.clone(), upper: upper.clone() }));

        for bounds in all {
            for bytes in [1, 2, 8] {
                let ranges = Vec::from_iter(numbers_in(&bounds, bytes));
                for pattern in [0, 1, 1 << 56, u64::MAX / 0xff, 0xff << 56, u64::MAX - 1, u64::MAX] {
                    let key = &pattern.to_be_bytes()[..bytes];
                    let number = pattern >> (64 - 8 * bytes);
                    assert_eq!(contains(&ranges, number), bounds.contains(key), "{key:?} in {bounds:?}");
                }
            }
        }
    }
}
