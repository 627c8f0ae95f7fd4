//! Detects that the leader has dropped a command which it had taken. It is pure: the time is an argument.
//!
//! A follower sends its commands again when the ballot changes. But a leader that steps down may win again under the same ballot.
//! That is rare, so the wait is long enough to spare a slow cluster.

use std::time::Duration;

use crate::cluster::submit::OldestCommands;
use crate::tasks::time::Instant;

/// A command is overdue after this time and so many steps in which nothing else explains its delay.
const QUIET_TIME: Duration = Duration::from_secs(3);
const QUIET_STEPS: u32 = 10;
/// The transfers of other writers may never end.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Watches the oldest command of this node, and that of its clients.
#[derive(Debug, Default)]
pub(super) struct DropDetector {
    own: Option<Watched>,
    relayed: Option<Watched>,
}

#[derive(Debug)]
struct Watched {
    number: u64,
    since: Instant,
    quiet_since: Instant,
}

impl DropDetector {
    /// Returns whether to send the commands again. `is_delayed`: a transfer or a stall explains why they wait.
    pub(super) fn poll(&mut self, now: Instant, oldest: OldestCommands, step: Duration, is_delayed: bool) -> bool {
        let mut is_overdue = false;
        for (watched, number) in [(&mut self.own, oldest.own), (&mut self.relayed, oldest.relayed)] {
            watched.take_if(|watched| Some(watched.number) != number);
            let Some(number) = number else { continue };

            let watched = watched.get_or_insert(Watched { number, since: now, quiet_since: now });
            if is_delayed {
                watched.quiet_since = now;
            }
            is_overdue |= now >= (watched.quiet_since + QUIET_TIME + QUIET_STEPS * step).min(watched.since + WAIT_MAX);
        }

        if is_overdue {
            *self = DropDetector::default();
        }
        is_overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_stays_the_oldest_is_sent_again() {
        let first_resend = |relayed: Option<u64>, is_delayed: bool| {
            let mut detector = DropDetector::default();
            let began = Instant::now();
            (0..200).find(|&second| {
                let oldest = OldestCommands { own: Some(second), relayed };
                detector.poll(began + Duration::from_secs(second), oldest, Duration::ZERO, is_delayed)
            })
        };
        assert_eq!(first_resend(None, false), None);
        assert_eq!(first_resend(Some(7), false), Some(3));
        assert_eq!(first_resend(Some(7), true), Some(120));
    }
}
