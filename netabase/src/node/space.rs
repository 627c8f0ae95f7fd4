//! Watches the free disk space, and refuses new writes before the node becomes unable to vote (D13).
//!
//! ```text
//! enough ─▶ below 64 MiB: refuse new writes, keep voting ─▶ below 16 MiB: remove the reserve file, keep voting
//! ```
//!
//! Invariant: the reserve file is changed on another thread, since the node's thread applies and confirms writes.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Event;
use crate::directory::{Disk, FULL_BYTES, LOW_WATER_BYTES, write_refusal};
use crate::event::EventBus;
use crate::tasks;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Calls `refuse_writes` with the reason when there is too little space for new writes, and with `None` when there is
/// enough again. Runs next to the node until it is dropped.
pub(super) async fn watch(
    disk: Arc<dyn Disk>,
    refuse_writes: impl Fn(Option<String>),
    event_bus: Arc<EventBus<Event>>,
) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    let mut low = false;
    // The size of the reserve file, as far as this task knows.
    let mut reserved = 0;
    loop {
        interval.tick().await;
        let Some(free) = disk.free_bytes() else { continue };
        reserved = update_reserve_file(&disk, free, reserved).await;
        if (free < LOW_WATER_BYTES) == low {
            continue;
        }
        low = !low;
        if low {
            event_bus.publish(&Event::DiskNearlyFull { free_bytes: free });
            tracing::error!(free, "the disk is nearly full, so this node refuses new writes: free some space");
        } else {
            event_bus.publish(&Event::DiskHasRoom { free_bytes: free });
            tracing::info!(free, "the disk has free space again: this node accepts writes");
        }
        refuse_writes(write_refusal(free));
    }
}

/// Extends the reserve file if there is plenty of space, and removes it if the disk is full. Returns its size.
async fn update_reserve_file(disk: &Arc<dyn Disk>, free: u64, reserved: u64) -> u64 {
    let Some(reserve_file) = disk.reserve_file() else { return reserved };
    let wanted = reserve_file.wanted_bytes();
    // The margin of `wanted` prevents that the file is removed and created in turns.
    let grows = wanted > reserved && free + reserved >= LOW_WATER_BYTES + 2 * wanted;
    if !grows && free >= FULL_BYTES {
        return reserved;
    }
    // The directory stays locked until this is done.
    let disk = Arc::clone(disk);
    let updated = tasks::spawn_blocking(move || {
        let _disk = disk;
        if grows {
            return reserve_file.grow(wanted).map(|()| wanted);
        }
        if reserve_file.remove()? {
            tracing::error!(free, "the disk is full, and the reserve file was removed: free some space");
        }
        Ok(0)
    });
    match updated.await {
        Ok(Ok(bytes)) => bytes,
        Ok(Err(error)) => {
            tracing::warn!(%error, "the reserve file could not be changed");
            reserved
        }
        // The runtime stops.
        Err(_) => reserved,
    }
}
