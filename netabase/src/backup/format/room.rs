//! The disk space that a backup or a snapshot may take from the node that sends it.
//!
//! Both are read from a view. While that exists, each page that the store writes takes new space. So the bytes for a slow receiver go
//! to a temporary file if the disk has plenty of room, which ends the view early. A view that costs too much is revoked.

use std::sync::Arc;
use std::time::Duration;

use crate::directory::{Disk, LOW_WATER_BYTES};
use crate::machine::ArchiveSource;
use crate::tasks::{self, time};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A view always survives this many written bytes, so that a node with a full disk can still be copied.
const WRITTEN_BYTES_MIN: u64 = 8 << 20;

/// Returns whether a temporary file of this size may grow. It then takes less than half of the free space.
pub(crate) fn has_room_for_copy(disk: &dyn Disk, bytes: u64) -> bool {
    disk.free_bytes().is_some_and(|free| free >= bytes.saturating_add(2 * LOW_WATER_BYTES))
}

/// Revokes the view of `source` before it fills the disk.
pub(crate) fn limit_view(disk: &Arc<dyn Disk>, source: &ArchiveSource) {
    let Some(limit) = disk.free_bytes().map(ViewLimit::new) else { return };
    let view = source.held_view();
    let written_before = disk.disk_full_policy().written_bytes();
    let disk = Arc::downgrade(disk);
    let is_exceeded = move || {
        let disk = disk.upgrade()?;
        Some(limit.is_exceeded(disk.disk_full_policy().written_bytes() - written_before, disk.free_bytes()?))
    };

    drop(tasks::spawn(async move {
        while !view.is_dropped() {
            if is_exceeded() == Some(true) {
                return drop(tasks::spawn_blocking(move || view.revoke()));
            }
            time::sleep(CHECK_INTERVAL).await;
        }
    }));
}

struct ViewLimit {
    /// The free space is no measure of a view's cost. A file does not shrink, so each further attempt would first reuse the pages of
    /// the last one, and then take another half of the rest.
    written_bytes_max: u64,
    /// For when the log, another backup or another program take the other half.
    free_bytes_min: u64,
}

impl ViewLimit {
    fn new(free_bytes: u64) -> Self {
        // A node that accepts puts should keep doing so.
        let mark = if free_bytes >= LOW_WATER_BYTES { LOW_WATER_BYTES } else { 0 };
        let spare_bytes = free_bytes - mark;
        ViewLimit { written_bytes_max: spare_bytes / 2, free_bytes_min: mark + LOW_WATER_BYTES.min(spare_bytes / 4) }
    }

    fn is_exceeded(&self, written_bytes: u64, free_bytes: u64) -> bool {
        written_bytes > WRITTEN_BYTES_MIN
            && (written_bytes > self.written_bytes_max || free_bytes < self.free_bytes_min)
    }
}
