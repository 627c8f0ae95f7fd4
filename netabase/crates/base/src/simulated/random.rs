//! Random numbers from a seed, so that a test can repeat its faults.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::time::Duration;

/// A random number generator that produces the same numbers for the same seed. Tests print their seed.
///
/// The algorithm is SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014).
///
/// ```
/// use netabase::testing::Random;
///
/// let (mut one, mut same) = (Random::new(7), Random::new(7));
/// assert_eq!(one.next_number(), same.next_number());
/// assert!(one.below(10) < 10);
/// ```
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator with this seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Random(seed)
    }

    /// Creates a generator with the seed in the environment variable `NETABASE_SEED` or else `NETABASE_FIRST_SEED`, or with a
    /// random one. Prints the seed, so that a run can be repeated. In a simulation, uses the seed of that simulation.
    #[must_use]
    pub fn from_environment() -> (u64, Self) {
        if let Some(world) = super::World::current() {
            return (world.seed, Random(world.seed));
        }
        let seed =
            ["NETABASE_SEED", "NETABASE_FIRST_SEED"].iter().find_map(|name| std::env::var(name).ok()?.parse().ok());
        let seed = seed.unwrap_or_else(|| RandomState::new().hash_one(0) >> 32);
        println!("NETABASE_SEED={seed}");
        (seed, Random(seed))
    }

    /// Returns the next number.
    pub fn next_number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`, which must not be 0. It ignores the small bias of the remainder.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_number() % bound
    }

    /// Returns an index into a list of `count` elements, which must not be empty.
    pub fn index(&mut self, count: usize) -> usize {
        self.below(count as u64) as usize
    }

    /// Returns `true` in this many of a thousand cases.
    pub fn happens(&mut self, per_thousand: u64) -> bool {
        self.below(1000) < per_thousand
    }

    /// Returns a time in this range, in whole milliseconds. For an empty range, returns its start.
    pub fn duration(&mut self, range: Range<Duration>) -> Duration {
        let milliseconds = u64::try_from(range.end.saturating_sub(range.start).as_millis()).unwrap_or(u64::MAX);
        range.start + Duration::from_millis(self.below(milliseconds.max(1)))
    }
}
