//! Paces a bulk call: it has as many records in flight as the cluster handles in about a second. It is pure.
//!
//! Other writes queue up behind those records, on a narrow link as well as on a busy processor. So they wait about that long.

use std::time::Duration;

use crate::memory::Budget;

const BYTES_MIN: usize = 16 << 10;
const BYTES_FIRST: usize = 64 << 10;
#[cfg(target_family = "wasm")]
const BYTES_FIRST_LOCAL: usize = 2 << 20;
/// More gains nothing, also with a large budget.
const BYTES_MAX: usize = 8 << 20;
/// A smaller record counts as this size, since applying it takes about as long.
const RECORD_BYTES_MIN: usize = 256;
/// How much longer than the fastest one a record may take. Distance and slow disks delay each record, however few are in flight.
const QUEUE_TIME: Duration = Duration::from_millis(800);
/// If a record takes only this part of that time, there is room for so many more.
const HEADROOM: u32 = 16;

/// The bytes that may be in flight. A single record may be larger.
#[derive(Debug)]
pub(crate) struct Window {
    bytes: usize,
    bytes_max: usize,
    fastest: Duration,
}

impl Window {
    pub(crate) fn new(budget: Budget) -> Self {
        Window { bytes: BYTES_FIRST, bytes_max: budget.in_flight_bytes().min(BYTES_MAX), fastest: Duration::MAX }
    }

    /// For writes that cross no link. Each of their commits may copy most pages of the file, so they need few and large ones.
    #[cfg(target_family = "wasm")]
    pub(crate) fn for_local_writes(budget: Budget) -> Self {
        Window { bytes: BYTES_FIRST_LOCAL, ..Window::new(budget) }
    }

    /// Returns the bytes that a record of this size occupies.
    pub(crate) fn weight(record_bytes: usize) -> usize {
        record_bytes.max(RECORD_BYTES_MIN)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that records of this weight are done. `in_flight` includes them.
    pub(crate) fn on_done(&mut self, weight: usize, in_flight: usize, took: Duration) {
        self.fastest = self.fastest.min(took);
        let bytes = if took < QUEUE_TIME / HEADROOM {
            self.bytes + HEADROOM as usize * weight
        } else if took < self.fastest + QUEUE_TIME {
            self.bytes + weight
        } else {
            // Another limit may have kept the window from filling.
            self.bytes.min(2 * in_flight).saturating_sub(weight / 2)
        };
        self.bytes = bytes.clamp(BYTES_MIN, self.bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the longest time that a full window takes, and the last one.
    fn times(round_trip: Duration, bytes_per_second: usize) -> (Duration, Duration) {
        let mut window = Window::new(Budget::of_app(Some(512 << 20)).unwrap());
        let mut longest = Duration::ZERO;
        let mut took = Duration::ZERO;
        for _ in 0..30 {
            took = round_trip + Duration::from_secs_f64(window.bytes() as f64 / bytes_per_second as f64);
            longest = longest.max(took);
            window.on_done(window.bytes(), window.bytes(), took);
        }
        (longest, took)
    }

    #[test]
    fn the_window_follows_the_rate_and_not_the_distance() {
        for round_trip in [Duration::ZERO, Duration::from_secs(3)] {
            for bytes_per_second in [200_000, 4_000_000] {
                let (longest, last) = times(round_trip, bytes_per_second);
                assert!(longest < round_trip + 3 * QUEUE_TIME, "{longest:?}");
                assert!(last > round_trip + QUEUE_TIME / 3, "{last:?}");
            }
        }
    }
}
