//! The encoding and the comparison of the roster's maps.
//!
//! Readers keep the roster of their round, so each change clones it. Clones of an `OrdMap` share the parts that they have not
//! changed, and a comparison skips those.

use std::collections::BTreeMap;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Returns the keys that only one map has, or whose values differ, in ascending order.
pub(super) fn differing_keys<'a, K: Ord, V: PartialEq>(one: &'a OrdMap<K, V>, other: &'a OrdMap<K, V>) -> Vec<&'a K> {
    let key = |item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => key,
    };
    one.diff(other).map(key).collect()
}

pub(super) fn serialize<K: Ord + Serialize, V: Serialize, S: Serializer>(
    map: &OrdMap<K, V>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(map)
}

/// The decoder of imbl would allocate whatever length a damaged row states.
pub(super) fn deserialize<'de, K, V, D>(deserializer: D) -> Result<OrdMap<K, V>, D::Error>
where
    K: Deserialize<'de> + Clone + Ord,
    V: Deserialize<'de> + Clone,
    D: Deserializer<'de>,
{
    Ok(BTreeMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::codec;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Stored(#[serde(with = "super")] OrdMap<u8, u8>);

    #[test]
    fn differences_and_encodings_are_those_of_a_btree_map() {
        let mut map = OrdMap::<u8, u8>::new();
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
            }

            let changed = (0..=u8::MAX).filter(|key| oracle.get(key) != oracle_before.get(key));
            assert!(differing_keys(&map, &map_before).into_iter().copied().eq(changed));
            let encoded = codec::encode(&oracle).unwrap();
            assert_eq!(codec::encode(&Stored(map.clone())).unwrap(), encoded);
            assert_eq!(codec::decode::<Stored>(&encoded).unwrap().0, map);
        }
    }
}
