//! Removal of expired records: the leader proposes it when the clocks of a majority of the voters have passed the
//! expiry time.
//!
//! Invariants:
//! - A single wrong clock, even the leader's, neither removes records early nor keeps them forever.
//! - The removal is a command like any other and removes a limited number of rows, so that writes wait for one step at
//!   most.

use std::sync::Arc;
use std::time::Duration;

use super::ConsensusTask;
use super::report::Report;
use super::seal::NodeProgress;
use crate::clock;
use crate::command::Action;
use crate::consensus::leadership::LeadershipRole;
use crate::error::Result;
use crate::machine::CLOCK_AHEAD_MS;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause after a step that failed or removed nothing.
const PAUSE: Duration = Duration::from_secs(1);

/// The state of the leader's removal of expired records.
#[derive(Debug, Default)]
pub(super) struct Expiring {
    asking: bool,
    after: Option<Instant>,
    /// Whether the last step removed nothing.
    stuck: bool,
    /// Whether the warning about the log's clock was already written.
    warned_ahead: bool,
}

impl ConsensusTask {
    pub(super) fn expire(&mut self) -> Result<()> {
        let LeadershipRole::Leader { .. } = self.leadership.role() else { return Ok(()) };
        let now = Instant::now();
        if self.expiring.asking || self.expiring.after.is_some_and(|after| now < after) {
            return Ok(());
        }
        let Some(now_ms) = self.agreed_time_ms(now) else { return Ok(()) };
        self.warn_if_ahead(now_ms)?;
        if !self.context.replica.machine().is_due(now_ms)? {
            return Ok(());
        }
        self.expiring.asking = true;
        let (submitter, reports) = (Arc::clone(&self.submitter), self.reports.clone());
        tasks::spawn_local(async move {
            let expired = submitter.submit(Action::Expire { now_ms }).await;
            if let Err(error) = &expired {
                tracing::debug!(%error, "cannot remove expired records");
            }
            let taken = expired.is_ok();
            let removed = expired.is_ok_and(|applied| applied.existed);
            let _ = reports.send(Report::Expired { taken, removed }).await;
        });
        Ok(())
    }

    pub(super) fn on_expired(&mut self, now: Instant, taken: bool, removed: bool) -> Result<()> {
        let was_stuck = std::mem::replace(&mut self.expiring.stuck, taken && !removed);
        // A single step without effect may be normal: a previous leader may have removed the same records.
        if self.expiring.stuck && was_stuck {
            tracing::warn!("some expired records cannot be removed because they cannot be decoded");
        }
        (self.expiring.asking, self.expiring.after) = (false, pause_after(removed).map(|pause| now + pause));
        self.expire()
    }

    /// Warns if the log's clock is ahead of the voters' clocks, because a majority of those was or is wrong. New
    /// records that expire before the log's clock are removed immediately.
    fn warn_if_ahead(&mut self, now_ms: u64) -> Result<()> {
        let clock_ms = self.context.replica.machine().clock_ms()?;
        if clock_ms > now_ms.saturating_add(CLOCK_AHEAD_MS) && !self.expiring.warned_ahead {
            self.expiring.warned_ahead = true;
            tracing::error!(
                clock_ms,
                now_ms,
                "the log's expiry clock is ahead of the voters: records that expire before it are removed at once"
            );
        }
        Ok(())
    }

    /// The time that the clocks of a majority of the voters have reached; `None` if too few of them are known.
    pub(super) fn agreed_time_ms(&self, now: Instant) -> Option<u64> {
        let voters = &self.context.config.voters;
        let clocks = voters.iter().filter_map(|peer| match self.progress.get(peer) {
            _ if *peer == self.context.config.me => Some(clock::now_ms()),
            Some(progress) => clock_of(progress, now, self.liveness_timeout()),
            None => None,
        });
        reached_by_majority(clocks.collect(), voters.len())
    }
}

/// Extrapolates the current time of a voter's clock. Returns `None` if the voter has been silent for longer than
/// `silence_max`, because a wrong clock would go unnoticed.
fn clock_of(progress: &NodeProgress, now: Instant, silence_max: Duration) -> Option<u64> {
    let since = now.saturating_duration_since(progress.at);
    let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    (since <= silence_max).then(|| progress.clock_ms.saturating_add(since_ms))
}

/// The pause before the next step: none while steps still remove records.
fn pause_after(removed: bool) -> Option<Duration> {
    (!removed).then_some(PAUSE)
}

/// The latest time that a majority of the clocks has reached; `clocks` is the number of all voters.
fn reached_by_majority(mut clocks_ms: Vec<u64>, clocks: usize) -> Option<u64> {
    clocks_ms.sort_unstable_by(|one, other| other.cmp(one));
    clocks_ms.get(clocks / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A voter that had been down for weeks, and whose clock was ahead, caused records to be removed early.
    #[test]
    fn the_clock_of_a_silent_voter_does_not_count() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let progress = NodeProgress { applied: 0, durable: 0, at: now, clock_ms: 5_000 };
        assert_eq!(clock_of(&progress, now + second, second), Some(6_000));
        assert_eq!(clock_of(&progress, now + 2 * second, second), None);
    }

    #[test]
    fn steps_pause_only_after_removing_nothing() {
        assert_eq!((pause_after(true), pause_after(false)), (None, Some(PAUSE)));
    }

    #[test]
    fn a_minority_of_clocks_says_nothing() {
        assert_eq!(reached_by_majority(vec![7], 1), Some(7));
        assert_eq!(reached_by_majority(vec![7, u64::MAX], 2), Some(7));
        assert_eq!(reached_by_majority(vec![7, u64::MAX, 9], 3), Some(9), "one clock is years ahead");
        assert_eq!(reached_by_majority(vec![0, 8, 9], 3), Some(8), "one clock stands still");
        assert_eq!(reached_by_majority(vec![8, 9], 3), Some(8), "one voter is down");
        assert_eq!(reached_by_majority(vec![9], 3), None);
        assert_eq!(reached_by_majority(vec![5, 1, 4, 2, 3], 5), Some(3));
    }
}
