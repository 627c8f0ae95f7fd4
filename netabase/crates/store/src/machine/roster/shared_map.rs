//! An ordered map whose clones share the parts that they have not changed.
//!
//! Readers keep the roster of their round, so each change clones it. With this map, a change copies one part, and a comparison
//! with the earlier roster skips all others. The map has the encoding of a [`SortedMap`].

use std::sync::Arc;

use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::collections::SortedMap;

const PART_ENTRIES_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct SharedMap<K, V> {
    /// In key order, and none is empty. Where a part ends depends on the history, so no result may depend on that.
    parts: Vec<Arc<Vec<(K, V)>>>,
}

impl<K, V> SharedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|part| part.len()).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.parts.iter().flat_map(|part| part.iter()).map(|(key, value)| (key, value))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Clone + Ord, V: Clone> SharedMap<K, V> {
    fn part_for(&self, key: &K) -> usize {
        self.parts.partition_point(|part| part[0].0 <= *key).saturating_sub(1)
    }

    /// Returns the part with this key, and its position there.
    fn find(&self, key: &K) -> Option<(usize, usize)> {
        let part = self.part_for(key);
        Some((part, self.parts.get(part)?.binary_search_by(|(known, _)| known.cmp(key)).ok()?))
    }

    pub(super) fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_some()
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let (part, at) = self.find(key)?;
        Some(&self.parts[part][at].1)
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (part, at) = self.find(key)?;
        Some(&mut Arc::make_mut(&mut self.parts[part])[at].1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let part = self.part_for(&key);
        if self.parts.is_empty() {
            self.parts.push(Arc::default());
        }

        let entries = Arc::make_mut(&mut self.parts[part]);
        match entries.binary_search_by(|(known, _)| known.cmp(&key)) {
            Ok(at) => entries[at].1 = value,
            Err(at) => entries.insert(at, (key, value)),
        }
        if entries.len() > PART_ENTRIES_MAX {
            let upper_half = entries.split_off(PART_ENTRIES_MAX / 2);
            self.parts.insert(part + 1, Arc::new(upper_half));
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        let Some((part, at)) = self.find(key) else { return };
        Arc::make_mut(&mut self.parts[part]).remove(at);
        if self.parts[part].is_empty() {
            self.parts.remove(part);
        }
    }

    /// Returns the keys that only one map has, or whose values differ, in ascending order.
    pub(super) fn differing_keys<'a>(&'a self, other: &'a Self) -> Vec<&'a K>
    where
        V: PartialEq,
    {
        let mut ours = self.parts.iter().peekable();
        let mut theirs = other.parts.iter().peekable();
        let mut unshared: Vec<&(K, V)> = Vec::new();
        while let (Some(&our), Some(&their)) = (ours.peek(), theirs.peek()) {
            if Arc::ptr_eq(our, their) {
                ours.next();
                theirs.next();
            } else if our[0].0 < their[0].0 {
                unshared.extend(our.iter());
                ours.next();
            } else {
                unshared.extend(their.iter());
                theirs.next();
            }
        }
        unshared.extend(ours.chain(theirs).flat_map(|part| part.iter()));

        unshared.sort_by(|one, other| one.0.cmp(&other.0));
        let by_key = unshared.chunk_by(|one, other| one.0 == other.0);
        by_key
            .filter(|entries| !matches!(entries, [one, other] if one.1 == other.1))
            .map(|entries| &entries[0].0)
            .collect()
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap { parts: Vec::new() }
    }
}

impl<K: Clone + Ord, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.differing_keys(other).is_empty()
    }
}

impl<K: Clone + Ord, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Clone + Ord, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SharedMap::default();
        entries.into_iter().for_each(|(key, value)| map.insert(key, value));
        map
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        self.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

impl<'de, K: Deserialize<'de> + Clone + Ord, V: Deserialize<'de> + Clone> Deserialize<'de> for SharedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(SortedMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::schema::codec;

    #[test]
    fn it_behaves_like_a_btree_map_and_leaves_its_clones_alone() {
        let mut map = SharedMap::<u8, u8>::default();
        let mut oracle = BTreeMap::new();
        for turn in 0..400_u32 {
            let map_before = map.clone();
            let oracle_before = oracle.clone();
            for change in blake3::hash(&turn.to_be_bytes()).as_bytes().chunks(2).take(turn as usize % 16) {
                let key = change[0];
                // The map fills, and then empties.
                if u32::from(change[1]) > turn {
                    map.insert(key, change[1] % 4);
                    oracle.insert(key, change[1] % 4);
                } else {
                    map.remove(&key);
                    oracle.remove(&key);
                }
                assert_eq!(map.get(&key), oracle.get(&key));
            }

            assert!(map_before.iter().eq(&oracle_before));
            let changed = (0..=u8::MAX).filter(|key| oracle.get(key) != oracle_before.get(key));
            assert!(map.differing_keys(&map_before).into_iter().copied().eq(changed));
            let encoded = codec::encode(&oracle).unwrap();
            assert_eq!(codec::encode(&map).unwrap(), encoded);
            assert_eq!(codec::decode::<SharedMap<u8, u8>>(&encoded).unwrap(), map);
        }
    }
}
