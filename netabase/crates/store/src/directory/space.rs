//! How much free space a node needs (D13).

/// Below this, the node refuses new writes. It still logs and votes for the writes of other nodes.
pub const LOW_WATER_BYTES: u64 = 64 << 20;
/// Below this, the reserve file is removed.
pub const FULL_BYTES: u64 = 16 << 20;

/// Returns why new writes are refused with this much free space. `None` if it is enough.
pub fn write_refusal(free_bytes: u64) -> Option<String> {
    (free_bytes < LOW_WATER_BYTES).then(|| {
        format!(
            "the disk has only {} MiB free, and new writes need {} MiB: free some space, then try again; reads still work",
            free_bytes >> 20,
            LOW_WATER_BYTES >> 20
        )
    })
}
