//! Decides when the store is flushed. It is pure: the time and the sizes are arguments.
//!
//! The log already makes each write durable. A flush only bounds the memory, the log, and the work of a restart. With random
//! keys it writes a whole page for each row, so a busy node gathers rows until one of these bounds is reached.

use std::time::Duration;

use crate::machine::Unflushed;
use crate::tasks::time::Instant;

/// At this interval, a node flushes unless it is busy.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node is busy if it has written this many bytes since the last check. A single caller that writes in a loop exceeds it.
const BUSY_BYTES: usize = 256 << 10;
/// A restart takes about as long for each write, whatever its size. So the write buffer holds one write per this many bytes.
const WRITE_BYTES: usize = 400;
/// The change rows are spilled when they take this part of the write buffer.
const SPILL_PARTS: usize = 16;

#[derive(Debug)]
pub(super) struct FlushSchedule {
    /// A flush begins when this many bytes wait for it.
    buffer_bytes: usize,
    next_check: Instant,
    /// The bytes that had been written at the last check.
    checked_bytes: usize,
    /// Returns a random number from 0 to 1, which keeps nodes that share a disk from flushing at the same time.
    jitter: fn() -> f64,
}

impl FlushSchedule {
    pub(super) fn new(now: Instant, buffer_bytes: usize, jitter: fn() -> f64) -> Self {
        FlushSchedule { buffer_bytes, next_check: now, checked_bytes: 0, jitter }
    }

    /// Returns whether to flush these rounds now. `is_needed`: the log is above its limit, or a backup waits.
    pub(super) fn take_due(&mut self, now: Instant, unflushed: Unflushed, is_needed: bool) -> bool {
        let is_full =
            unflushed.memory.max(unflushed.writes * WRITE_BYTES).max(unflushed.written / 2) >= self.buffer_bytes;
        if !is_full && now < self.next_check {
            return false;
        }
        let is_due = is_full || is_needed || unflushed.written < self.checked_bytes + BUSY_BYTES;
        self.next_check = now + CHECK_INTERVAL.mul_f64(0.8 + 0.4 * (self.jitter)());
        self.checked_bytes = if is_due { 0 } else { unflushed.written };
        is_due
    }

    pub(super) fn is_spill_due(&self, unflushed: Unflushed) -> bool {
        unflushed.changes >= self.buffer_bytes / SPILL_PARTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_node_flushes_only_at_a_bound() {
        let start = Instant::now();
        let mut schedule = FlushSchedule::new(start, 32 << 20, || 0.5);
        let mut is_due = |ms, written: usize, is_needed| {
            let unflushed = Unflushed { memory: written.min(20 << 20), written, ..Unflushed::default() };
            schedule.take_due(start + Duration::from_millis(ms), unflushed, is_needed)
        };
        assert!(is_due(0, 100, false));
        assert!(!is_due(500, 100, false), "too early");
        assert!(!is_due(1_000, BUSY_BYTES, false) && !is_due(2_000, 2 * BUSY_BYTES, false), "busy");
        assert!(is_due(3_000, 2 * BUSY_BYTES + 100, false), "no longer busy");
        assert!(!is_due(3_001, 63 << 20, false) && is_due(3_002, 64 << 20, false), "the same rows again and again");
        assert!(is_due(5_000, BUSY_BYTES, true));
        assert!(schedule.take_due(start, Unflushed { memory: 32 << 20, ..Unflushed::default() }, false));
        assert!(schedule.take_due(start, Unflushed { writes: 90_000, ..Unflushed::default() }, false));
    }
}
