//! Decides when the store is flushed. It is pure: the time and the sizes are arguments.
//!
//! The log already makes each write durable. A flush only bounds the memory, the log, and the work of a restart. With random
//! keys it writes a whole page for each row, so a busy node gathers rows until one of these bounds is reached.

use std::time::Duration;

use crate::batch_size::batch_size;
use crate::machine::Unflushed;
use crate::tasks::time::Instant;

/// At this interval, a node flushes unless it is busy.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The average time between two flushes of a few writes. Each one writes dozens of pages.
const SMALL_FLUSH_SECONDS: usize = 60;
/// When the writes pause for this long, up to this many of those flushes may come early.
const PAUSE: Duration = Duration::from_millis(1_500);
const EARLY_FLUSHES: u32 = 8;
/// A node is busy if it has written this many bytes since the last check. A single caller that writes in a loop exceeds it.
const BUSY_BYTES: usize = 256 << 10;
/// A restart takes about as long for each write, whatever its size. So the write buffer holds one write per this many bytes.
const WRITE_BYTES: usize = 400;
/// The change rows are spilled when they take this part of the write buffer.
const SPILL_PARTS: usize = 16;

#[derive(Debug)]
pub(super) struct FlushSchedule {
    next_check: Instant,
    next_small_flush: Instant,
    /// The bytes that were written, and since when.
    written: (usize, Instant),
    /// The bytes that had been written at the last check.
    checked_bytes: usize,
    /// Returns a random number from 0 to 1, which keeps nodes that share a disk from flushing at the same time.
    jitter: fn() -> f64,
}

impl FlushSchedule {
    pub(super) fn new(now: Instant, jitter: fn() -> f64) -> Self {
        FlushSchedule { next_check: now, next_small_flush: now, written: (0, now), checked_bytes: 0, jitter }
    }

    /// Brings the next check forward, for a caller that waits.
    pub(super) fn check_at(&mut self, now: Instant) {
        self.next_check = now;
    }

    /// Returns whether to flush these rounds now. `is_needed`: the log is above its limit, or a backup waits.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        unflushed: Unflushed,
        buffer_bytes: usize,
        is_needed: bool,
    ) -> bool {
        if self.written.0 != unflushed.written {
            self.written = (unflushed.written, now);
        }
        let is_full = is_buffer_full(unflushed, buffer_bytes);
        if !is_full && now < self.next_check {
            return false;
        }

        let is_busy = unflushed.written >= self.checked_bytes + BUSY_BYTES;
        let is_due =
            is_full || is_needed || (!is_busy && (unflushed.written >= BUSY_BYTES || self.take_small_flush(now)));
        self.next_check = now + CHECK_INTERVAL.mul_f64(0.8 + 0.4 * (self.jitter)());
        self.checked_bytes = if is_due { 0 } else { unflushed.written };
        if is_due {
            self.written = (0, now);
        }
        is_due
    }

    fn take_small_flush(&mut self, now: Instant) -> bool {
        let interval = Duration::from_secs(batch_size(SMALL_FLUSH_SECONDS) as u64);
        let early = if now >= self.written.1 + PAUSE { interval * EARLY_FLUSHES } else { Duration::ZERO };
        let is_due = now + early >= self.next_small_flush;
        if is_due {
            self.next_small_flush = self.next_small_flush.max(now) + interval;
        }
        is_due
    }
}

pub(super) fn is_buffer_full(unflushed: Unflushed, buffer_bytes: usize) -> bool {
    unflushed.memory.max(unflushed.writes * WRITE_BYTES).max(unflushed.written / 2) >= buffer_bytes
}

pub(super) fn is_spill_due(unflushed: Unflushed, buffer_bytes: usize) -> bool {
    unflushed.changes >= buffer_bytes / SPILL_PARTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_node_flushes_once_a_minute() {
        let start = Instant::now();
        let mut schedule = FlushSchedule::new(start, || 0.5);
        // The writes pause after 130 seconds.
        let unflushed = |second: u64| Unflushed { written: 1 + second.min(130) as usize, ..Unflushed::default() };
        let is_due =
            |second: &u64| schedule.take_due(start + Duration::from_secs(*second), unflushed(*second), 32 << 20, false);
        assert_eq!(Vec::from_iter((0..134).filter(is_due)), [0, 60, 120, 132]);
    }

    #[test]
    fn a_busy_node_flushes_only_at_a_bound() {
        let start = Instant::now();
        let mut schedule = FlushSchedule::new(start, || 0.5);
        let mut is_due = |ms, written: usize, is_needed| {
            let unflushed = Unflushed { memory: written.min(20 << 20), written, ..Unflushed::default() };
            schedule.take_due(start + Duration::from_millis(ms), unflushed, 32 << 20, is_needed)
        };
        assert!(is_due(0, 100, false));
        assert!(!is_due(500, 100, false), "too early");
        assert!(!is_due(1_000, BUSY_BYTES, false) && !is_due(2_000, 2 * BUSY_BYTES, false), "busy");
        assert!(is_due(3_000, 2 * BUSY_BYTES + 100, false), "no longer busy");
        assert!(!is_due(3_001, 63 << 20, false) && is_due(3_002, 64 << 20, false), "the same rows again and again");
        assert!(is_due(5_000, BUSY_BYTES, true));
        assert!(schedule.take_due(start, Unflushed { memory: 32 << 20, ..Unflushed::default() }, 32 << 20, false));
        assert!(schedule.take_due(start, Unflushed { writes: 90_000, ..Unflushed::default() }, 32 << 20, false));
    }
}
