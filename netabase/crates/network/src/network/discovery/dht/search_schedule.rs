//! When a DHT node searches for the members of its network. It has no I/O, and time is an argument.

use std::time::Duration;

use tokio::time::Instant;

/// The pause before the next search doubles from `PAUSE_MIN` to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);
/// The longest pause while no other node of the DHT answers, or no member is connected.
pub(super) const ALONE_PAUSE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct SearchSchedule {
    last: Instant,
    next: Instant,
    /// The pause after the next search.
    pause: Duration,
    /// Before this time, a lost peer does not restart the searches. A peer that keeps hanging up would cause one per second.
    ignores_losses_until: Instant,
}

impl SearchSchedule {
    pub(super) fn new(now: Instant) -> Self {
        SearchSchedule { last: now, next: now, pause: PAUSE_MIN, ignores_losses_until: now }
    }

    pub(super) fn next(&self) -> Instant {
        self.next
    }

    pub(super) fn restart(&mut self, now: Instant) {
        self.next = now;
        self.pause = PAUSE_MIN;
    }

    pub(super) fn on_search(&mut self, now: Instant, jitter: f64) {
        self.last = now;
        self.next = now + self.pause.mul_f64(1.0 - jitter / 4.0);
        self.pause = PAUSE_MAX.min(2 * self.pause);
    }

    pub(super) fn on_peer_lost(&mut self, now: Instant) {
        if now >= self.ignores_losses_until {
            self.ignores_losses_until = now + ALONE_PAUSE_MAX;
            self.restart(now);
        }
    }

    /// Must be called regularly while this node is alone.
    pub(super) fn on_alone(&mut self) {
        self.next = self.next.min(self.last + ALONE_PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of the searches in the first 100, if `each_second` happens.
    fn searches(each_second: impl Fn(&mut SearchSchedule, u64, Instant)) -> Vec<u64> {
        let start = Instant::now();
        let mut schedule = SearchSchedule::new(start);
        let searches = (0..100).filter(|second| {
            let now = start + Duration::from_secs(*second);
            each_second(&mut schedule, *second, now);
            let is_due = schedule.next() <= now;
            if is_due {
                schedule.on_search(now, 0.0);
            }
            is_due
        });
        searches.collect()
    }

    #[test]
    fn searches_become_rare_unless_a_peer_is_missing() {
        assert_eq!(searches(|_, _, _| {}), [0, 1, 3, 7, 15, 31, 63]);
        assert_eq!(searches(|schedule, _, _| schedule.on_alone()), [0, 1, 3, 7, 15, 30, 45, 60, 75, 90]);

        let keeps_hanging_up = |schedule: &mut SearchSchedule, second, now| {
            if second >= 80 {
                schedule.on_peer_lost(now);
            }
        };
        assert_eq!(searches(keeps_hanging_up)[7..], [80, 81, 83, 87, 95, 96, 98]);
    }
}
