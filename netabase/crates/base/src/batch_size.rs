//! The number of records that one page, part or step holds. A simulation can lower it, so that ten records take the paths of
//! a million.

/// Returns `usual`, unless a simulation with smaller batches runs on this thread.
pub fn batch_size(usual: usize) -> usize {
    #[cfg(feature = "testing")]
    if let Some(world) = crate::simulated::World::current() {
        return usual.min(world.batch_size_max.get());
    }
    usual
}
