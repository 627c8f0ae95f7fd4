//! The number of records in the next step of a removal.
//!
//! Other writes wait while a node applies a step. On a fast disk and link, they would wait many times as long as usual for a
//! large one. So steps only grow while that does not make them much slower, as on a link with a long round trip.

use std::time::Duration;

const RECORDS_USUAL: usize = 8;
const RECORDS_MAX: usize = 32;

pub(super) struct Pace {
    records: usize,
    fastest_step: Duration,
}

impl Pace {
    pub(super) fn new() -> Pace {
        Pace { records: RECORDS_USUAL, fastest_step: Duration::MAX }
    }

    pub(super) fn records(&self) -> usize {
        self.records
    }

    /// Follows a step that has succeeded in this time.
    pub(super) fn advance(&mut self, time: Duration) {
        self.fastest_step = self.fastest_step.min(time);
        let is_slow = time > self.fastest_step + self.fastest_step / 4;
        let wanted = if is_slow { RECORDS_USUAL.max(self.records - 1) } else { RECORDS_MAX };
        self.records = wanted.min(self.records + 1);
    }

    /// Follows a step with this many records that was refused.
    #[cfg(feature = "client")]
    pub(super) fn halve(&mut self, records: usize) {
        self.records = records.div_ceil(2).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_only_grow_on_a_slow_link() {
        let settled = |round_trip_us: u64| {
            let mut pace = Pace::new();
            for _ in 0..100 {
                pace.advance(Duration::from_micros(round_trip_us + 100 * pace.records() as u64));
            }
            pace.records()
        };
        assert!((RECORDS_USUAL..=12).contains(&settled(300)), "{}", settled(300));
        assert_eq!(settled(50_000), RECORDS_MAX);
    }
}
