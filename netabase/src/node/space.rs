//! Watches the free disk space, and refuses new writes before the node becomes unable to vote (D13).
//!
//! ```text
//! enough ─▶ below 64 MiB: refuse puts, keep voting ─▶ below 16 MiB: reserve only for a start, keep voting
//! ```
//!
//! Each check also gives back the memory of large work that has ended, which needs no wake-up of its own that way.
//!
//! Invariant: the reserve file is changed on another thread, since the node's thread applies and confirms writes.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Event;
use crate::directory::Disk;
use crate::event::EventBus;
use crate::tasks;

/// The next check comes before writes at this rate could fill the disk, within these limits.
const WRITTEN_BYTES_PER_SECOND: u64 = 256 << 20;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(500);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Runs next to the node until it is dropped. `refuses` gets the free bytes, and returns whether the node refuses records now.
pub(super) async fn watch(disk: Arc<dyn Disk>, refuses: impl Fn(u64) -> bool, event_bus: Arc<EventBus<Event>>) {
    let mut interval = Duration::ZERO;
    let mut was_low = false;
    loop {
        tokio::time::sleep(interval).await;
        disk.memory().release_if_idle();
        let free = disk.free_bytes();
        let until_full = Duration::from_secs(free.unwrap_or(0) / WRITTEN_BYTES_PER_SECOND);
        interval = until_full.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);

        let Some(free) = free else { continue };
        let is_low = refuses(free);
        if is_low && !was_low {
            event_bus.publish(&Event::DiskNearlyFull { free_bytes: free });
            tracing::error!(free, "the disk is nearly full, so this node refuses new writes: free some space");
        } else if was_low && !is_low {
            event_bus.publish(&Event::DiskHasRoom { free_bytes: free });
            tracing::info!(free, "the disk has free space again: this node accepts writes");
        }
        was_low = is_low;
        resize_reserve_file(&disk, free).await;
    }
}

async fn resize_reserve_file(disk: &Arc<dyn Disk>, free: u64) {
    let Some((bytes, file)) = disk.reserve_file().and_then(|file| Some((file.next_size(free)?, file))) else { return };
    // The directory stays locked until this is done.
    let disk = Arc::clone(disk);
    let resized = tasks::spawn_blocking(move || {
        let _disk = disk;
        file.resize(bytes)
    });
    if let Ok(Err(error)) = resized.await {
        tracing::warn!(%error, "the reserve file could not be changed");
    }
}
