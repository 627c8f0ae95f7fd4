//! How much free space a node needs (D13).

pub use crate::storage::LOW_WATER_BYTES;

/// Below this, the reserve file shrinks to what a start needs.
pub const FULL_BYTES: u64 = 16 << 20;

/// Returns why records are refused with this much free space, and this much that removed records and pruned rounds have left in their
/// files.
pub fn write_refusal(free_bytes: u64, reusable_bytes: u64) -> Option<String> {
    (free_bytes.saturating_add(reusable_bytes) < LOW_WATER_BYTES || free_bytes < FULL_BYTES).then(|| {
        format!(
            "the disk has only {} MiB free, and new writes need {} MiB: free some space or remove records, then try again; \
             reads still work",
            free_bytes >> 20,
            LOW_WATER_BYTES >> 20
        )
    })
}

/// Returns how much of the free space the copy of a compaction may take.
///
/// On a nearly full disk, it may cross the low-water mark. Otherwise a node just above that mark could never give space back.
pub(super) fn room_for_copy(free_bytes: u64) -> u64 {
    let kept_bytes = (free_bytes / 2).clamp(FULL_BYTES, LOW_WATER_BYTES);
    free_bytes.saturating_sub(kept_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A copy of 5 MiB had room with 63 MiB free, but not with 68 MiB.
    #[test]
    fn more_free_space_never_leaves_less_room_for_a_copy() {
        let rooms: Vec<u64> = (0..=256).map(|free| room_for_copy(free << 20) >> 20).collect();
        assert!(rooms.is_sorted(), "{rooms:?}");
        assert_eq!([rooms[16], rooms[20], rooms[68], rooms[256]], [0, 4, 34, 192]);
    }
}
