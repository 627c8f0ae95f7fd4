//! Decides how long the calls of a handle wait for the cluster: for their timeout, and beyond it while the cluster advances.
//!
//! A record of 1 MB needs 16 s to reach two followers over an uplink of 1 Mbit/s. Giving up after 10 s would not stop that transfer,
//! and the caller's retry would double it. On a node, `consensus::stalls` detects the progress. A client gets it from its member.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The default timeout. A program that has set a shorter one has asked for a bound, so that one is never extended.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const EXTENSION_MAX: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) struct Patience {
    timeout: Duration,
    extended_until: Mutex<Option<Instant>>,
    paused_until: Mutex<Option<Instant>>,
    /// One round trip and one fsync. Zero on a client.
    step: Mutex<Duration>,
}

impl Patience {
    pub(super) fn new(timeout: Duration) -> Self {
        Patience { timeout, extended_until: Mutex::default(), paused_until: Mutex::default(), step: Mutex::default() }
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.timeout < REQUEST_TIMEOUT
    }

    /// Records progress, after which no call times out before `until`.
    pub(crate) fn extend(&self, until: Instant) {
        let mut extended_until = lock(&self.extended_until);
        *extended_until = Some(until).max(*extended_until);
    }

    /// Lets each timeout, also a strict one, start again at `until`: the member of this client waits for a lock or a turn.
    pub(crate) fn pause(&self, until: Instant) {
        *lock(&self.paused_until) = Some(until);
    }

    /// Returns how long the last progress still counts.
    pub(crate) fn extension(&self, now: Instant) -> Duration {
        lock(&self.extended_until).map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    /// Returns when a call ends whose timeout is over at `due`, unless there is more progress.
    pub(crate) fn extended(&self, due: Instant) -> Instant {
        if self.is_strict() { due } else { due + self.extension(due).min(EXTENSION_MAX) }
    }

    /// Returns `None` if the call has timed out.
    pub(crate) async fn wait_for<T>(&self, outcome: impl Future<Output = T>) -> Option<T> {
        let mut outcome = pin!(outcome);
        if let Ok(outcome) = time::timeout(self.timeout, &mut outcome).await {
            return Some(outcome);
        }

        let due = time::now();
        let after_pause = || lock(&self.paused_until).map_or(due, |until| until + self.timeout);
        let deadline = || self.extended(due.max(after_pause()));
        while time::now() < deadline() {
            if let Ok(outcome) = time::timeout_at(deadline(), &mut outcome).await {
                return Some(outcome);
            }
        }
        None
    }

    pub(crate) fn set_step(&self, step: Duration) {
        *lock(&self.step) = step;
    }

    /// Returns what slow links and disks add to a wait for several rounds in a row, such as an election or a new epoch.
    pub(crate) fn for_several_rounds(&self) -> Duration {
        const STEPS: u32 = 16;
        if self.is_strict() { Duration::ZERO } else { STEPS * *lock(&self.step) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn progress_extends_a_timeout_up_to_a_bound_unless_it_is_short() {
        crate::testing::follow_paused_clock();
        for (timeout_s, progress_s, waited_s) in [(10, 0, 10), (10, 25, 25), (10, 9_000, 610), (2, 25, 2)] {
            let patience = Patience::new(Duration::from_secs(timeout_s));
            let began = time::now();
            patience.extend(began + Duration::from_secs(progress_s));

            assert_eq!(patience.wait_for(std::future::pending::<()>()).await, None);
            assert_eq!(began.elapsed().as_secs(), waited_s);
        }
    }
}
