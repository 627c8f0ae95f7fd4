//! Covers: ranges of rows among which each record of a result has one.

use std::ops::Bound;

use bytes::Bytes;

use super::own_rows::{index_row, record_key};
use super::row_bounds::{ReadRange, key_bounds, narrow};
use crate::error::Result;
use crate::schema::{After, Bounds, IndexId, KeyForm, Ranges, RecordId};
use crate::storage::layout;

/// Some checks of a list, with one bit for each position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CheckSet(u128);

impl CheckSet {
    /// A query has fewer checks than there are bits.
    pub(super) fn only(position: usize) -> CheckSet {
        CheckSet(1 << position)
    }

    pub(super) fn first(checks: usize) -> CheckSet {
        CheckSet((1 << checks) - 1)
    }

    pub(super) fn with(self, other: CheckSet) -> CheckSet {
        CheckSet(self.0 | other.0)
    }

    pub(super) fn includes(self, other: CheckSet) -> bool {
        self.with(other) == self
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Cover {
    pub(super) parts: Vec<Part>,
    /// The checks that the record of each row meets.
    pub(super) meets: CheckSet,
    /// How many fields narrow it. Of two covers, the one with more has probably fewer rows.
    pub(super) fields: usize,
}

/// Ranges of one index, or of the records themselves.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Part {
    pub(super) index: Option<IndexId>,
    pub(super) ranges: Ranges,
    /// Set if each range is one index key. Its rows are then in the order of the keys, and only these keys belong to the part.
    pub(super) keys: Option<Bounds>,
    /// Whether a record can have several rows.
    pub(super) has_repeats: bool,
    /// `None` unless the rows of each range are in the order of the result.
    pub(super) sort_key: Option<SortKey>,
    /// In a side of an `or`: a key in another index, without which that side selects no record.
    pub(super) also: Option<(IndexId, Vec<u8>)>,
}

/// Where a row has the index key by which its record is sorted.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum SortKey {
    /// It is the same for all. It is empty in the order of the keys, and for records without one.
    Fixed(Bytes),
    /// It follows these fields, which are the same within each range.
    After(KeyForm),
}

/// A stretch of a result.
#[derive(Clone, Copy, Default)]
pub(super) struct Stretch<'p> {
    pub(super) after: Option<&'p After>,
    pub(super) through: Option<&'p After>,
    pub(super) reverse: bool,
}

impl Cover {
    pub(super) fn of(part: Part) -> Cover {
        Cover { parts: vec![part], ..Cover::default() }
    }

    /// Joins a cover for each side of an `or`. It meets `check` if each of them is exact.
    pub(super) fn union(sides: impl IntoIterator<Item = (Cover, CheckSet)>, check: CheckSet) -> Cover {
        let mut union = Cover { parts: Vec::new(), meets: check, fields: usize::MAX };
        for (cover, all_checks) in sides {
            if cover.meets != all_checks {
                union.meets = CheckSet::default();
            }
            union.fields = union.fields.min(cover.fields);
            union.parts.extend(cover.parts);
        }
        union
    }

    /// Returns the same rows for a result with another order.
    pub(super) fn unordered(mut self) -> Cover {
        self.parts.iter_mut().for_each(|part| part.sort_key = None);
        self
    }

    /// Returns the number of ranges.
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|part| part.ranges.len()).sum()
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = (&Part, &Bounds)> {
        self.parts.iter().flat_map(|part| part.ranges.iter().map(move |bounds| (part, bounds)))
    }

    pub(super) fn range(&self, mut position: usize) -> Option<(&Part, &Bounds)> {
        self.parts.iter().find_map(|part| {
            let found = part.ranges.get(position).map(|bounds| (part, bounds));
            position = position.saturating_sub(part.ranges.len());
            found
        })
    }

    pub(super) fn only_range(&self) -> Option<(&Part, &Bounds)> {
        self.range(0).filter(|_| self.len() == 1)
    }

    /// Whether a merge of its ranges gives the order of the result.
    pub(super) fn is_ordered(&self) -> bool {
        self.parts.iter().all(|part| part.sort_key.is_some() || part.ranges.is_empty())
    }

    pub(super) fn has_repeats(&self) -> bool {
        self.parts.len() > 1 || self.parts.iter().any(|part| part.has_repeats)
    }

    pub(super) fn rows(&self, record: RecordId, stretch: Stretch<'_>) -> impl Iterator<Item = ReadRange> {
        self.ranges().filter_map(move |(part, bounds)| part.rows(record, bounds, stretch))
    }
}

impl Part {
    pub(super) fn of_records(ranges: Ranges, sort_key: Option<SortKey>) -> Part {
        Part { index: None, ranges, keys: None, has_repeats: false, sort_key, also: None }
    }

    /// Returns the rows of one of its ranges. If they are in the order of the result, it leaves out those beyond the stretch.
    pub(super) fn rows(&self, record: RecordId, bounds: &Bounds, stretch: Stretch<'_>) -> Option<ReadRange> {
        let prefix = |index_key: &[u8]| match self.index {
            Some(index) => layout::index_key_prefix(record, index, index_key),
            None => Bytes::copy_from_slice(&layout::record_prefix(record)),
        };
        let mut range = match &self.keys {
            Some(keys) => ReadRange { record, index: self.index, rows: key_bounds(&prefix(first_key(bounds)), keys) },
            None => ReadRange::of(record, self.index, bounds, None, false),
        };

        let after = stretch.after.map(|position| (position, Bound::Excluded(()), stretch.reverse));
        let through = stretch.through.map(|position| (position, Bound::Included(()), !stretch.reverse));
        for (position, kind, is_upper) in after.into_iter().chain(through) {
            let (sort_key, key) = position.keys();
            let row = match &self.sort_key {
                Some(SortKey::Fixed(fixed)) if fixed == sort_key => [&prefix(first_key(bounds)), key].concat(),
                Some(SortKey::Fixed(fixed)) if (sort_key < &fixed[..]) == is_upper => return None,
                Some(SortKey::After(_)) if !sort_key.is_empty() => {
                    [&prefix(&first_key(bounds)[..self.places(bounds).skipped]), sort_key, key].concat()
                }
                Some(SortKey::After(_)) if is_upper => return None,
                _ => continue,
            };
            narrow(&mut range.rows, kind.map(|()| row.into()), is_upper);
        }
        Some(range)
    }

    pub(super) fn places(&self, bounds: &Bounds) -> Places {
        let (fixed, skipped) = match &self.sort_key {
            Some(SortKey::Fixed(fixed)) => (Some(fixed.clone()), 0),
            Some(SortKey::After(fields)) => (None, fields.length_in(first_key(bounds)).unwrap_or(0)),
            None => (None, 0),
        };
        Places { over_index: self.index.is_some(), fixed, skipped }
    }
}

/// Reads the positions from the rows of one range.
pub(super) struct Places {
    pub(super) over_index: bool,
    fixed: Option<Bytes>,
    skipped: usize,
}

impl Places {
    /// Returns the sort key and the key.
    #[inline]
    pub(super) fn of<'r>(&'r self, (row_key, row_value): (&'r [u8], &[u8])) -> Result<(&'r [u8], &'r [u8])> {
        let (index_key, key) =
            if self.over_index { index_row(row_key, row_value)? } else { (&[][..], record_key(row_key)?) };
        Ok((self.fixed.as_deref().or(index_key.get(self.skipped..)).unwrap_or_default(), key))
    }
}

/// Returns the bytes at which a range begins.
pub(super) fn first_key(bounds: &Bounds) -> &[u8] {
    match &bounds.lower {
        Bound::Included(key) | Bound::Excluded(key) => key,
        Bound::Unbounded => &[],
    }
}
