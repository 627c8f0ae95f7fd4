//! How much free space a node needs (D13).

use std::sync::Mutex;
use std::time::Duration;

pub use crate::storage::LOW_WATER_BYTES;
use crate::sync::lock;
use crate::tasks::time::Instant;

/// Below this, the reserve file shrinks to what a start needs.
pub const FULL_BYTES: u64 = 16 << 20;

/// No disk takes this many bytes within [`PLENTY_TIME`].
const PLENTY_BYTES: u64 = 4 << 30;
const PLENTY_TIME: Duration = Duration::from_millis(100);

/// Spares a write the system call for the free space, while the last one has found plenty.
#[derive(Debug, Default)]
pub(super) struct FreeSpace(Mutex<Option<(Instant, u64)>>);

impl FreeSpace {
    pub(super) fn bytes(&self, now: Instant, measure: impl FnOnce() -> Option<u64>) -> Option<u64> {
        if let Some((measured_at, bytes)) = *lock(&self.0)
            && bytes >= PLENTY_BYTES
            && now < measured_at + PLENTY_TIME
        {
            return Some(bytes);
        }

        let bytes = measure()?;
        *lock(&self.0) = Some((now, bytes));
        Some(bytes)
    }
}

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

    #[test]
    fn only_plenty_of_space_is_remembered_and_only_for_a_moment() {
        let space = FreeSpace::default();
        let now = Instant::now();
        assert_eq!(space.bytes(now, || Some(PLENTY_BYTES)), Some(PLENTY_BYTES));
        assert_eq!(space.bytes(now + PLENTY_TIME / 2, || Some(9)), Some(PLENTY_BYTES));
        assert_eq!(space.bytes(now + PLENTY_TIME, || Some(8)), Some(8));
        assert_eq!(space.bytes(now + PLENTY_TIME, || Some(7)), Some(7));
    }

    /// A copy of 5 MiB had room with 63 MiB free, but not with 68 MiB.
    #[test]
    fn more_free_space_never_leaves_less_room_for_a_copy() {
        let rooms: Vec<u64> = (0..=256).map(|free| room_for_copy(free << 20) >> 20).collect();
        assert!(rooms.is_sorted(), "{rooms:?}");
        assert_eq!([rooms[16], rooms[20], rooms[68], rooms[256]], [0, 4, 34, 192]);
    }
}
