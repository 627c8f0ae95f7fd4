//! Hash maps whose order a simulation can repeat, and an ordered map for few entries, such as one per member or per record type.
//!
//! The ordered map has the encoding of a `BTreeMap`, and those of its methods that this crate needs. The compiler generates the code of
//! a map again for each pair of types, and a `BTreeMap` has about ten times as much of it. In return, an insertion moves all
//! greater entries, so a map that can have many thousands of entries in random order must be a `BTreeMap`.

mod recent;

use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::recent::Recent;

#[cfg(not(feature = "testing"))]
type HashKeys = std::hash::RandomState;
#[cfg(feature = "testing")]
use crate::simulated::HashKeys;

pub type HashMap<K, V> = std::collections::HashMap<K, V, HashKeys>;
pub type HashSet<T> = std::collections::HashSet<T, HashKeys>;

/// A map in a sorted vector.
#[derive(Clone, PartialEq, Eq)]
pub struct SortedMap<K, V> {
    /// Sorted by key, without duplicates.
    entries: Vec<(K, V)>,
}

impl<K: Ord, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        SortedMap { entries: Vec::new() }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn position<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.entries.binary_search_by(|(known, _)| known.borrow().cmp(key))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.position(key).ok().map(|at| &self.entries[at].1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.position(key).ok().map(|at| &mut self.entries[at].1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.position(key).is_ok()
    }

    /// Returns the value that the key had before.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.position(&key) {
            Ok(at) => Some(std::mem::replace(&mut self.entries[at].1, value)),
            Err(at) => {
                self.entries.insert(at, (key, value));
                None
            }
        }
    }

    /// Returns the value of the key. If there is none, inserts a new value first.
    pub fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        let at = self.position(&key).unwrap_or_else(|at| {
            self.entries.insert(at, (key, new()));
            at
        });
        &mut self.entries[at].1
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.position(key).ok().map(|at| self.entries.remove(at).1)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.entries.is_empty()).then(|| self.entries.remove(0))
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off(&mut self, key: &K) -> Self {
        let at = self.position(key).unwrap_or_else(|at| at);
        SortedMap { entries: self.entries.split_off(at) }
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        self.into_iter()
    }

    /// Iterates over the entries from `key` on.
    pub fn range_from(&self, key: &K) -> Iter<'_, K, V> {
        let at = self.position(key).unwrap_or_else(|at| at);
        self.entries[at..].iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.entries.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.entries.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.entries.into_iter().map(|(_, value)| value)
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap { entries: Vec::new() }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

/// The entries of a [`SortedMap`] in key order.
pub type Iter<'a, K, V> = std::iter::Map<std::slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> (&'a K, &'a V)>;

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.entries.iter().map(|(key, value)| (key, value))
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SortedMap::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SortedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for SortedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MapVisitor(PhantomData))
    }
}

struct MapVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for MapVisitor<K, V> {
    type Value = SortedMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map with ascending keys")
    }

    /// Refuses unsorted input, because sorting what a peer sends could take long.
    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let mut entries: Vec<(K, V)> = Vec::new();
        while let Some((key, value)) = access.next_entry()? {
            if entries.last().is_some_and(|(last, _)| *last >= key) {
                return Err(A::Error::custom("the keys of a map are not in ascending order"));
            }
            entries.push((key, value));
        }
        Ok(SortedMap { entries })
    }
}

/// Removes the unused values from a full map. Called before each insert, it takes constant time on average.
pub fn prune<K: Eq + std::hash::Hash, V>(map: &mut HashMap<K, V>, is_used: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| is_used(value));
        // So the next pass is as far away as this one was long.
        map.reserve(map.len());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn encode(value: &impl Serialize) -> Vec<u8> {
        bincode::serde::encode_to_vec(value, bincode::config::standard()).expect("it can be encoded")
    }

    fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, bincode::error::DecodeError> {
        bincode::serde::decode_from_slice(bytes, bincode::config::standard()).map(|(value, _)| value)
    }

    #[derive(Clone, Debug)]
    enum Change {
        Insert(u8, u16),
        GetOrInsert(u8, u16),
        Remove(u8),
        PopFirst,
        SplitOff(u8),
    }

    fn change() -> impl Strategy<Value = Change> {
        let key = 0..32_u8;
        prop_oneof![
            6 => (key.clone(), any::<u16>()).prop_map(|(key, value)| Change::Insert(key, value)),
            2 => (key.clone(), any::<u16>()).prop_map(|(key, value)| Change::GetOrInsert(key, value)),
            2 => key.clone().prop_map(Change::Remove),
            1 => Just(Change::PopFirst),
            1 => key.prop_map(Change::SplitOff),
        ]
    }

    fn apply(change: Change, map: &mut SortedMap<u8, u16>, oracle: &mut BTreeMap<u8, u16>) {
        match change {
            Change::Insert(key, value) => assert_eq!(map.insert(key, value), oracle.insert(key, value)),
            Change::GetOrInsert(key, value) => {
                assert_eq!(map.get_or_insert_with(key, || value), oracle.entry(key).or_insert(value));
            }
            Change::Remove(key) => assert_eq!(map.remove(&key), oracle.remove(&key)),
            Change::PopFirst => assert_eq!(map.pop_first(), oracle.pop_first()),
            Change::SplitOff(key) => {
                let (removed, expected) = (map.split_off(&key), oracle.split_off(&key));
                assert!(removed.iter().eq(&expected));
            }
        }
    }

    proptest! {
        #[test]
        fn a_sorted_map_behaves_like_a_btree_map(changes in vec(change(), 0..64), key in 0..32_u8) {
            let (mut map, mut oracle) = (SortedMap::new(), BTreeMap::new());
            for change in changes {
                apply(change, &mut map, &mut oracle);
                prop_assert!(map.iter().eq(&oracle));
            }
            prop_assert_eq!(map.get(&key), oracle.get(&key));
            prop_assert!(map.range_from(&key).eq(oracle.range(key..)));
            let encoded = encode(&map);
            prop_assert_eq!(&encoded, &encode(&oracle));
            prop_assert!(decode::<SortedMap<u8, u16>>(&encoded).expect("it can be decoded") == map);
        }
    }

    #[test]
    fn a_sorted_map_refuses_unsorted_input() {
        for entries in [vec![(2_u8, 0_u8), (1, 0)], vec![(1, 0), (1, 1)]] {
            let encoded = encode(&entries);
            assert!(decode::<BTreeMap<u8, u8>>(&encoded).is_ok());
            assert!(decode::<SortedMap<u8, u8>>(&encoded).is_err());
        }
    }
}
