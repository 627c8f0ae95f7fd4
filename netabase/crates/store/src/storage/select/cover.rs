//! Covers: ranges of rows among which each record of a result has one. Any condition on an index gives such a cover.

use std::ops::Bound;

use bytes::Bytes;

use super::row_bounds::{ReadRange, key_bounds};
use crate::schema::{Bounds, Check, IndexId, Lookup, Ranges, RecordId, RecordVtable};
use crate::storage::layout;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Cover {
    /// Ranges of an index, or of the records themselves.
    parts: Vec<(Option<IndexId>, Ranges)>,
    /// Whether the rows of each range are in the order of the keys. That holds for those of one index key.
    pub(super) is_in_key_order: bool,
}

impl Cover {
    pub(super) fn of_keys(ranges: Ranges) -> Cover {
        Cover { parts: vec![(None, ranges)], is_in_key_order: true }
    }

    /// Returns the number of ranges.
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|(_, ranges)| ranges.len()).sum()
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = (Option<IndexId>, &Bounds)> {
        self.parts.iter().flat_map(|(index, ranges)| ranges.iter().map(|bounds| (*index, bounds)))
    }

    /// Returns the rows of the range at this position. If only some `keys` are wanted, it has no others where that is possible.
    pub(super) fn rows(&self, record: RecordId, mut position: usize, keys: Option<&Bounds>) -> Option<ReadRange> {
        let (index, bounds) = self.parts.iter().find_map(|(index, ranges)| {
            let found = ranges.get(position).map(|bounds| (*index, bounds));
            position = position.saturating_sub(ranges.len());
            found
        })?;

        let rows = match (index, keys, &bounds.lower) {
            (None, Some(keys), _) => key_bounds(&layout::record_prefix(record), &bounds.and(keys)),
            (Some(id), Some(keys), Bound::Included(index_key)) if self.is_in_key_order => {
                key_bounds(&layout::index_key_prefix(record, id, index_key), keys)
            }
            _ => return Some(ReadRange::of(record, index, bounds, None, false)),
        };
        Some(ReadRange { record, index, rows })
    }

    /// Returns what all rows have before the key of their record, if they are those of one index key.
    pub(super) fn prefix_of_only_key(&self, record: RecordId) -> Option<Bytes> {
        let [(Some(index), ranges)] = &self.parts[..] else { return None };
        let [Bounds { lower: Bound::Included(index_key), .. }] = &ranges[..] else { return None };
        self.is_in_key_order.then(|| layout::index_key_prefix(record, *index, index_key))
    }

    pub(super) fn all_rows(&self, record: RecordId, keys: Option<&Bounds>) -> impl Iterator<Item = ReadRange> {
        (0..).map_while(move |position| self.rows(record, position, keys))
    }
}

/// The indexes of a record type, as they are stored now.
#[derive(Clone, Copy)]
pub(super) struct StoredIndexes<'v> {
    pub(super) vtable: &'v RecordVtable,
    /// The oldest version that a record may have.
    pub(super) floor: u8,
}

impl StoredIndexes<'_> {
    /// Returns rows that include those of all records which meet a check. Without stored rows, there are none.
    pub(super) fn cover(self, check: &Check) -> Option<Cover> {
        match check {
            Check::Within(None, ranges) => Some(Cover::of_keys(ranges.clone())),
            Check::Within(Some(index), ranges) => self.within(index.lookup, ranges.clone()),
            Check::Any(branches) => {
                let mut union = Cover { parts: Vec::new(), is_in_key_order: true };
                for checks in branches {
                    // An equality is probably narrower than a range.
                    let cover = checks
                        .iter()
                        .filter_map(|check| self.cover(check))
                        .min_by_key(|cover| (!cover.is_in_key_order, cover.len()))?;
                    union.parts.extend(cover.parts);
                    union.is_in_key_order &= cover.is_in_key_order;
                }
                Some(union)
            }
            _ => None,
        }
    }

    pub(super) fn within(self, lookup: Lookup, ranges: Ranges) -> Option<Cover> {
        let form = (lookup.complete_index(self.vtable, self.floor)?.form)();
        let is_in_key_order = ranges.iter().all(|bounds| bounds.single_key(&form).is_some());
        Some(Cover { parts: vec![(Some(lookup.id()), ranges)], is_in_key_order })
    }
}
