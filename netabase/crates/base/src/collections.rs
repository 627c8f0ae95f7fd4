//! Hash maps whose order a simulation can repeat.

mod recent;

pub use self::recent::Recent;

#[cfg(not(feature = "testing"))]
type HashKeys = std::hash::RandomState;
#[cfg(feature = "testing")]
use crate::simulated::HashKeys;

pub type HashMap<K, V> = std::collections::HashMap<K, V, HashKeys>;
pub type HashSet<T> = std::collections::HashSet<T, HashKeys>;

/// Removes the unused values from a full map. Called before each insert, it takes constant time on average.
pub fn prune<K: Eq + std::hash::Hash, V>(map: &mut HashMap<K, V>, is_used: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| is_used(value));
        // So the next pass is as far away as this one was long.
        map.reserve(map.len());
    }
}
