//! The rule by which the log and both histories are pruned.
//!
//! Rows stay while they are recent, or while a member or a watch lacks them. Their size counts only at the cap, and when disk
//! space is short. The log then gets more room than the histories: without it, a member needs room for a snapshot.
//!
//! The room depends only on the space that is still free. Pruning frees pages but does not shorten a file, so a rule that
//! pruned until there is enough free space would drop everything.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Below this free space, a node refuses writes that store records. It still removes records, and votes for other nodes' writes.
pub const LOW_WATER_BYTES: u64 = 64 << 20;
/// Free space above this is spare. A file grows for two more flushes after pruning begins, which must not cause a refusal.
const SPARE_FROM_BYTES: u64 = LOW_WATER_BYTES + (16 << 20);
/// However full the disk is, rows may take this part of its free space, or this size.
const FREE_PARTS: u64 = 16;
const ROOM_BYTES_MIN: u64 = 1 << 20;
/// Next to a long history, another one still gets this share of the spare space.
const SPARE_PERCENT_MIN: u64 = 25;

/// The configured bounds of a log or a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruningRule {
    /// This much stays whatever its age, if the disk has room.
    pub bytes_min: u64,
    pub bytes_max: u64,
    /// The size of the rows, at most, in percent of the spare space.
    pub(super) spare_percent: u64,
}

/// The reasons to keep rows. Both sizes count back from the newest row, so they overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The rows of the last day.
    pub recent_bytes: u64,
    /// The rows that a member or a watch lacks.
    pub needed_bytes: u64,
}

/// Connects the two histories of a member. With the whole room for each, they would fill a small disk.
#[derive(Debug, Default)]
pub struct SharedRoom {
    own_bytes: Arc<AtomicU64>,
    other_bytes: Arc<AtomicU64>,
}

impl SharedRoom {
    #[must_use]
    pub fn other_side(&self) -> SharedRoom {
        SharedRoom { own_bytes: Arc::clone(&self.other_bytes), other_bytes: Arc::clone(&self.own_bytes) }
    }

    /// Publishes the size of this history, and returns that of the other one.
    pub(super) fn exchange(&self, own_bytes: u64) -> u64 {
        self.own_bytes.store(own_bytes, Ordering::Relaxed);
        self.other_bytes.load(Ordering::Relaxed)
    }
}

impl PruningRule {
    /// The default for a history.
    pub const HISTORY: PruningRule = PruningRule { bytes_min: 4 << 20, bytes_max: 64 << 20, spare_percent: 75 };

    pub const fn of_log(bytes_max: u64) -> Self {
        PruningRule { bytes_min: 0, bytes_max, spare_percent: 100 }
    }

    /// Returns the rule next to another history. Its rows count twice, since they may fill only half of their pages.
    pub(super) fn next_to(self, other_bytes: u64, free_bytes: u64) -> Self {
        let taken_percent = 2 * other_bytes * 100 / free_bytes.saturating_sub(SPARE_FROM_BYTES).max(1);
        PruningRule { spare_percent: self.spare_percent.saturating_sub(taken_percent).max(SPARE_PERCENT_MIN), ..self }
    }

    /// Returns how many bytes of the newest rows stay.
    pub fn bytes_to_keep(self, demand: Demand, free_bytes: u64) -> u64 {
        let spare_bytes = free_bytes.saturating_sub(SPARE_FROM_BYTES);
        let share = spare_bytes.saturating_mul(self.spare_percent) / 100;
        let room = share.max(free_bytes / FREE_PARTS).max(ROOM_BYTES_MIN);

        let wanted = demand.recent_bytes.max(demand.needed_bytes).max(self.bytes_min);
        wanted.min(self.bytes_max).min(room)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept_mib(recent: u64, needed: u64) -> u64 {
        let demand = Demand { recent_bytes: recent << 20, needed_bytes: needed << 20 };
        PruningRule::HISTORY.bytes_to_keep(demand, u64::MAX) >> 20
    }

    #[test]
    fn age_and_need_decide_between_the_bounds() {
        assert_eq!(kept_mib(0, 0), 4);
        assert_eq!(kept_mib(30, 10), 30);
        assert_eq!(kept_mib(10, 30), 30);
        assert_eq!(kept_mib(100, 100), 64);
    }

    #[test]
    fn the_histories_give_way_before_the_log() {
        let all = Demand { recent_bytes: u64::MAX, needed_bytes: u64::MAX };
        let rooms =
            |rule: PruningRule| [208, 144, 112, 64, 32, 0].map(|free| rule.bytes_to_keep(all, free << 20) >> 20);
        assert_eq!(rooms(PruningRule::of_log(256 << 20)), [128, 64, 32, 4, 2, 1]);
        assert_eq!(rooms(PruningRule::HISTORY), [64, 48, 24, 4, 2, 1]);
        assert_eq!(rooms(PruningRule::HISTORY.next_to(64 << 20, 208 << 20)), [32, 16, 8, 4, 2, 1]);
    }
}
