//! The rule by which the log and both histories are pruned. It is pure: all sizes are arguments.
//!
//! Rows stay while they are recent, or while a member or a watch lacks them. Their size counts only at the cap, and when disk
//! space is short. Needed rows then get more room than those that are merely recent.
//!
//! The room depends only on the space that is still free. Pruning frees pages but does not shorten a file, so a rule that
//! pruned until there is enough free space would drop everything.

/// Below this free space, a node refuses writes that store records. It still removes records, and votes for other nodes' writes.
pub const LOW_WATER_BYTES: u64 = 64 << 20;
/// However full the disk is, rows may take this part of its free space, or this size.
const FREE_PARTS: u64 = 16;
const ROOM_BYTES_MIN: u64 = 1 << 20;

/// The configured bounds of a log or a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruningRule {
    /// This much stays whatever its age, if the disk has room.
    pub bytes_min: u64,
    pub bytes_max: u64,
}

/// The reasons to keep rows. Both sizes count back from the newest row, so they overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The rows of the last day.
    pub recent_bytes: u64,
    /// The rows that a member or a watch lacks.
    pub needed_bytes: u64,
}

impl PruningRule {
    /// The default for a history.
    pub const HISTORY: PruningRule = PruningRule { bytes_min: 4 << 20, bytes_max: 64 << 20 };

    /// Returns how many bytes of the newest rows stay.
    pub fn bytes_to_keep(self, demand: Demand, free_bytes: u64) -> u64 {
        let spare_bytes = free_bytes.saturating_sub(LOW_WATER_BYTES);
        let room_min = (free_bytes / FREE_PARTS).max(ROOM_BYTES_MIN);

        let needed = demand.needed_bytes.min(spare_bytes.max(room_min));
        let recent = demand.recent_bytes.max(self.bytes_min).min((spare_bytes / 2).max(room_min));
        needed.max(recent).min(self.bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept_mib(recent: u64, needed: u64, free: u64) -> u64 {
        let demand = Demand { recent_bytes: recent << 20, needed_bytes: needed << 20 };
        PruningRule::HISTORY.bytes_to_keep(demand, free << 20) >> 20
    }

    #[test]
    fn age_and_need_decide_between_the_bounds() {
        assert_eq!(kept_mib(0, 0, 1_000), 4);
        assert_eq!(kept_mib(30, 10, 1_000), 30);
        assert_eq!(kept_mib(10, 30, 1_000), 30);
        assert_eq!(kept_mib(100, 100, 1_000), 64);
    }

    #[test]
    fn recent_rows_give_way_before_needed_ones() {
        let free = [192, 128, 96, 64, 32, 0];
        assert_eq!(free.map(|free| kept_mib(64, 0, free)), [64, 32, 16, 4, 2, 1]);
        assert_eq!(free.map(|free| kept_mib(64, 64, free)), [64, 64, 32, 4, 2, 1]);
    }
}
