//! Finds the watchers whose filters match a change without checking every filter: exact keys by hash, ranges in an
//! interval tree.
//!
//! The index keys of a change are computed at most once, and only if there are watchers of an index.
//!
//! The interval tree is our own, because the crates that support unbounded ranges do not fit: `store-interval-tree` is
//! not `Send`, and `unbounded-interval-tree` cannot store a value (here the watcher) with a range.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use super::filter::Filter;
use crate::collections::HashMap;
use crate::schema::{Bounds, LazyKeys, Lookup, RecordId, RecordVtable, lower_rank, upper_rank};
use crate::storage::Change;

/// The id of a watcher, unique in its hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WatcherId(pub(super) u64);

/// The filters of all watchers.
#[derive(Debug, Default)]
pub(super) struct FilterIndex {
    records: HashMap<RecordId, RecordFilters>,
    /// The filters that need more than a key in their range.
    with_conditions: HashMap<WatcherId, Filter>,
}

/// The filters for one record type.
#[derive(Debug)]
struct RecordFilters {
    vtable: RecordVtable,
    keys: KeyFilters,
    indexes: BTreeMap<Lookup, KeyFilters>,
}

impl FilterIndex {
    pub(super) fn add(&mut self, id: WatcherId, filter: &Filter) {
        if filter.selector.has_conditions() {
            self.with_conditions.insert(id, filter.clone());
        }
        let new =
            || RecordFilters { vtable: filter.selector.vtable, keys: KeyFilters::default(), indexes: BTreeMap::new() };
        let record_filters = self.records.entry(filter.record).or_insert_with(new);
        match filter.selector.index {
            None => record_filters.keys.add(id, &filter.selector.bounds),
            Some(index) => record_filters.indexes.entry(index).or_default().add(id, &filter.selector.bounds),
        }
    }

    pub(super) fn remove(&mut self, id: WatcherId, filter: &Filter) {
        self.with_conditions.remove(&id);
        let Some(record_filters) = self.records.get_mut(&filter.record) else { return };
        match filter.selector.index {
            None => record_filters.keys.remove(id, &filter.selector.bounds),
            Some(index) => {
                if let Some(key_filters) = record_filters.indexes.get_mut(&index) {
                    key_filters.remove(id, &filter.selector.bounds);
                    if key_filters.is_empty() {
                        record_filters.indexes.remove(&index);
                    }
                }
            }
        }
        if record_filters.keys.is_empty() && record_filters.indexes.is_empty() {
            self.records.remove(&filter.record);
        }
    }

    /// Fills `found` with the watchers that match the change, each once.
    pub(super) fn find(&mut self, change: &Change, found: &mut Vec<WatcherId>) {
        found.clear();
        let Some(record_filters) = self.records.get_mut(&change.record) else { return };
        record_filters.keys.find(&change.key, found);
        if !record_filters.indexes.is_empty() {
            for value in change.values() {
                let mut keys = LazyKeys::new(&record_filters.vtable, value);
                for (index, key_filters) in record_filters.indexes.iter_mut() {
                    keys.get(*index).into_iter().flatten().for_each(|key| key_filters.find(key, found));
                }
            }
            // The record may match before and after the change, and with several keys.
            found.sort_unstable();
            found.dedup();
        }
        found.retain(|id| self.with_conditions.get(id).is_none_or(|filter| filter.matches(change)));
    }
}

/// The filters of several watchers on the same kind of key.
#[derive(Debug, Default)]
struct KeyFilters {
    exact: HashMap<Vec<u8>, Vec<WatcherId>>,
    ranges: IntervalTree,
}

impl KeyFilters {
    fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.ranges.entries.is_empty()
    }

    fn add(&mut self, id: WatcherId, range: &Bounds) {
        match range.exact() {
            Some(key) => self.exact.entry(key.to_vec()).or_default().push(id),
            None => self.ranges.add(id, range.clone()),
        }
    }

    fn remove(&mut self, id: WatcherId, range: &Bounds) {
        let Some(key) = range.exact() else { return self.ranges.remove(id) };
        if let Some(ids) = self.exact.get_mut(key) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.exact.remove(key);
            }
        }
    }

    fn find(&mut self, key: &[u8], found: &mut Vec<WatcherId>) {
        found.extend(self.exact.get(key).into_iter().flatten());
        self.ranges.find(key, found);
    }
}

/// A balanced interval tree in a sorted list: each subtree is a part of the list, with its root in the middle. The
/// first search after a change of the list sorts it again, because watchers change less often than records.
#[derive(Debug, Default)]
struct IntervalTree {
    /// Sorted by lower bound before a search.
    entries: Vec<(Bounds, WatcherId)>,
    /// For each subtree, by its root: the entry with the greatest upper bound.
    farthest: Vec<usize>,
    sorted: bool,
}

impl IntervalTree {
    fn add(&mut self, id: WatcherId, range: Bounds) {
        self.entries.push((range, id));
        self.sorted = false;
    }

    fn remove(&mut self, id: WatcherId) {
        self.entries.retain(|(_, other)| *other != id);
        self.sorted = false;
    }

    fn find(&mut self, key: &[u8], found: &mut Vec<WatcherId>) {
        if !self.sorted {
            self.entries.sort_unstable_by(|(a, _), (b, _)| lower_rank(&a.lower).cmp(&lower_rank(&b.lower)));
            self.farthest = vec![0; self.entries.len()];
            self.reach(0, self.entries.len());
            self.sorted = true;
        }
        self.search(0, self.entries.len(), key, found);
    }

    /// Fills in `farthest` for a subtree, and returns the value of its root.
    fn reach(&mut self, from: usize, to: usize) -> Option<usize> {
        let root = middle(from, to)?;
        let below = [Some(root), self.reach(from, root), self.reach(root + 1, to)];
        let farthest = below.into_iter().flatten().max_by_key(|entry| upper_rank(&self.entries[*entry].0.upper))?;
        self.farthest[root] = farthest;
        Some(farthest)
    }

    fn search(&self, from: usize, to: usize, key: &[u8], found: &mut Vec<WatcherId>) {
        let Some(root) = middle(from, to) else { return };
        if !reaches(&self.entries[self.farthest[root]].0.upper, key) {
            return;
        }
        self.search(from, root, key, found);
        let (range, id) = &self.entries[root];
        // The entries to the right have the same or a greater lower bound.
        if begins(&range.lower, key) {
            if reaches(&range.upper, key) {
                found.push(*id);
            }
            self.search(root + 1, to, key, found);
        }
    }
}

fn middle(from: usize, to: usize) -> Option<usize> {
    (from < to).then(|| from + (to - from) / 2)
}

fn begins(lower: &Bound<Vec<u8>>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&(lower.as_ref().map(Vec::as_slice), Bound::Unbounded), key)
}

fn reaches(upper: &Bound<Vec<u8>>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&(Bound::Unbounded, upper.as_ref().map(Vec::as_slice)), key)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::super::fixture::{self, VTABLE, plan};
    use super::*;
    use crate::schema::IndexId;

    fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
        let key = prop::collection::vec(0..3_u8, 0..3);
        prop_oneof![
            1 => Just(Bound::Unbounded),
            4 => key.clone().prop_map(Bound::Included),
            2 => key.prop_map(Bound::Excluded),
        ]
    }

    fn filters() -> impl Strategy<Value = Vec<Filter>> {
        let filter = (0..3_u32, prop::option::of(0..2_usize), bound(), bound(), any::<bool>()).prop_map(
            |(record, index, lower, upper, exact)| {
                let upper = if exact { lower.clone() } else { upper };
                let index = index.map(|index| IndexId::named(VTABLE.indexes[index].name));
                Filter::new(&crate::schema::Plan { lower, upper, index, ..plan(RecordId(record)) }, VTABLE, None)
                    .unwrap()
            },
        );
        prop::collection::vec(filter, 0..30)
    }

    fn changes() -> impl Strategy<Value = Vec<Change>> {
        let key = || prop::collection::vec(0..3_u8, 0..3);
        let value = move || prop::option::of((key(), prop::option::of(key())));
        let encode =
            |value: Option<(Vec<u8>, Option<Vec<u8>>)>| value.map(|(a, b)| fixture::value(&a, b.as_deref(), 0));
        let change = (0..3_u32, key(), value(), value()).prop_map(move |(record, key, before, after)| Change {
            record: RecordId(record),
            key: Bytes::from(key),
            before: encode(before).map(|value| (1, value)),
            after: encode(after),
        });
        prop::collection::vec(change.prop_filter("a change has a value", |it| it.values().next().is_some()), 1..10)
    }

    proptest! {
        /// The index finds exactly the watchers whose filters match, while watchers are added and removed.
        #[test]
        fn the_index_finds_exactly_the_matching_filters(filters in filters(), changes in changes(), gone in any::<u32>()) {
            let mut filter_index = FilterIndex::default();
            let ids = || (0..).map(WatcherId);
            for (id, filter) in ids().zip(&filters) {
                filter_index.add(id, filter);
            }
            let mut found = Vec::new();
            let is_gone = |id: WatcherId| gone >> (id.0 % 32) & 1 == 1;
            for some_are_gone in [false, true] {
                for change in &changes {
                    filter_index.find(change, &mut found);
                    let matching = ids().zip(&filters).filter(|(_, filter)| filter.matches(change)).map(|(id, _)| id);
                    let expected: Vec<_> = matching.filter(|id| !(some_are_gone && is_gone(*id))).collect();
                    found.sort_unstable();
                    prop_assert_eq!(&found, &expected);
                }
                for (id, filter) in ids().zip(&filters).filter(|(id, _)| is_gone(*id)) {
                    filter_index.remove(id, filter);
                }
            }
            for (id, filter) in ids().zip(&filters) {
                filter_index.remove(id, filter);
            }
            prop_assert!(filter_index.records.is_empty(), "no empty entries remain");
        }
    }
}
