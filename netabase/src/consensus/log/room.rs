//! The disk space of `log.redb` that pruned rows have left. It is pure.
//!
//! Later rows reuse that space, and a rewrite gives it back. So it counts as free, both for the rows that an absent member needs
//! and for new records.

use crate::storage::LOW_WATER_BYTES;

/// Rows take up to this many times their size in pages.
const PAGE_FACTOR_MAX: u64 = 3;
/// Votes wait while the log is rewritten, so it must be short. On a nearly full disk, the space is worth a longer wait.
const QUIET_REWRITE_BYTES_MAX: u64 = 2 << 20;
const URGENT_REWRITE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRoom {
    pub(super) file_bytes: u64,
    pub(super) row_bytes: u64,
    /// The most rows that this file has had since the start.
    pub(super) row_bytes_peak: u64,
}

impl LogRoom {
    /// The file was full at the peak. So if 60 MiB once held 40 MiB of rows, and 10 MiB are left, 45 MiB are unused.
    pub(crate) fn unused_bytes(self) -> u64 {
        let peak = self.row_bytes_peak.max(self.file_bytes / PAGE_FACTOR_MAX).max(1);
        let unused = u128::from(self.file_bytes) * u128::from(peak.saturating_sub(self.row_bytes)) / u128::from(peak);
        unused as u64
    }

    /// Returns whether a quiet node rewrites the log.
    pub(crate) fn is_rewrite_cheap(self) -> bool {
        self.rewrite_pays(QUIET_REWRITE_BYTES_MAX)
    }

    /// Returns whether a busy one does. While a member is absent, the log never gets empty, and its file would keep the space that
    /// new records need.
    pub(crate) fn is_rewrite_urgent(self, free_bytes: u64) -> bool {
        free_bytes < 2 * LOW_WATER_BYTES && self.rewrite_pays(URGENT_REWRITE_BYTES_MAX)
    }

    fn rewrite_pays(self, bytes_max: u64) -> bool {
        self.row_bytes <= bytes_max && self.file_bytes > bytes_max + PAGE_FACTOR_MAX * self.row_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_pages_of_pruned_rows_are_unused() {
        let unused =
            |file_bytes, row_bytes, row_bytes_peak| LogRoom { file_bytes, row_bytes, row_bytes_peak }.unused_bytes();
        assert_eq!(unused(60, 10, 40), 45);
        assert_eq!(unused(60, 20, 20), 0, "rows that fill their pages badly");
        assert_eq!(unused(60, 10, 10), 30, "the peak was before the start");
    }
}
