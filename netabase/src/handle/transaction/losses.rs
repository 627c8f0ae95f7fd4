//! Decides for how long a transaction that keeps losing asks the cluster to hold other writes.

use std::time::Duration;

use crate::cluster::{TURN_TIME, TURN_TIME_MAX};

/// Each commit with a multiple of this many conflicts asks for no hold. The held writes then pass, even if turns do not help.
const RELEASE_INTERVAL: u32 = 8;

/// The conflicts of one call.
#[derive(Default)]
pub(super) struct Losses {
    count: u32,
    /// Of the last run without a hold.
    run_time: Duration,
    /// Of the fastest commit. The others may have waited for other turns.
    commit_time: Option<Duration>,
    /// What the last lost commit has asked for.
    hold: Duration,
    /// No hold is asked for below this count.
    resumes_at: u32,
}

impl Losses {
    pub(super) fn has_lost(&self) -> bool {
        self.count > 0
    }

    /// Whether other writes may be waiting for the next commit.
    pub(super) fn is_holding(&self) -> bool {
        !self.hold.is_zero()
    }

    pub(super) fn on_run(&mut self, time: Duration) {
        if !self.is_holding() {
            self.run_time = time;
        } else if time + self.commit_time.unwrap_or_default() >= self.hold {
            // The closure may itself wait for a write that it holds.
            self.resumes_at = self.count.saturating_mul(2);
        }
    }

    /// Returns how long others should wait if the next commit loses, too. A single conflict is no reason for that.
    pub(super) fn next_hold(&self) -> Duration {
        if self.count.is_multiple_of(RELEASE_INTERVAL) || self.count < self.resumes_at {
            return Duration::ZERO;
        }
        TURN_TIME_MAX.min(TURN_TIME + 2 * (self.run_time + self.commit_time.unwrap_or_default()))
    }

    pub(super) fn on_conflict(&mut self, commit_time: Duration) {
        self.hold = self.next_hold();
        self.count = self.count.saturating_add(1);
        // Measure again after each release, since the cluster may have become slower.
        let fastest = self.commit_time.filter(|_| self.is_holding()).unwrap_or(commit_time);
        self.commit_time = Some(fastest.min(commit_time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the holds that the commits ask for, if they all lose.
    fn holds_ms(run_time: impl Fn(&Losses) -> Duration) -> Vec<u128> {
        let mut losses = Losses::default();
        let lose = |_| {
            losses.on_run(run_time(&losses));
            losses.on_conflict(Duration::from_millis(5));
            losses.hold.as_millis()
        };
        (0..11).map(lose).collect()
    }

    #[test]
    fn a_hold_lasts_for_a_run_and_lets_others_pass_at_times() {
        assert_eq!(holds_ms(|_| Duration::from_millis(20)), [0, 300, 300, 300, 300, 300, 300, 300, 0, 300, 300]);
    }

    #[test]
    fn a_closure_that_waits_for_its_own_hold_rarely_asks_for_one() {
        assert_eq!(holds_ms(|losses| losses.hold), [0, 260, 0, 0, 260, 0, 0, 0, 0, 0, 260]);
    }
}
