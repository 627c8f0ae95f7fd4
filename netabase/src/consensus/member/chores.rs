//! Commands that the consensus task submits by itself. Each is a command like any other, and each kind has only one round
//! in flight, so that writes wait for one round at most.
//!
//! **Announcements** update outdated facts about this node in the roster: its vote log, its addresses, and the versions
//! and the protocol level that its program reads.
//! - The founders of a new cluster announce no addresses, because they were started with each other's addresses.
//! - A node that lost its log or its directory always announces its new vote log, because it votes only in an epoch
//!   whose seal names that (D9).
//!
//! **Schema upgrades**: once a new version of a record type is active, the leader has the old rows converted.
//! - Repeating an upgrade has no further effect, whichever node sends it.
//! - The leader converts the values on another thread, and the command carries them.
//! - Rows that could not be converted are tried again after a pause, because a write may have fixed the reason.
//!
//! **Expiry**: the leader removes records once the clocks of a majority of the voters have passed their expiry time.
//! - A single wrong clock, even the leader's, neither removes records early nor keeps them forever.
//! - One step removes a limited number of rows.
//!
//! **Results of request ids** get their age from the same clocks, and are removed after a day.
//!
//! **Large removals**: the leader finishes a decided one, and gives up one whose caller has gone before the decision.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;

use super::peers::{NodeProgress, Peers};
use super::report::{Report, Reporter};
use crate::command::{ADDRESS_BYTES_MAX, ADDRESSES_MAX, Action, MembershipChange, RequestsStep, VoteLogId};
use crate::consensus::addresses::{Addresses, member_id};
use crate::consensus::context::EpochContext;
use crate::consensus::submit::Submitter;
use crate::error::Result;
use crate::level::Level;
use crate::machine::{CLOCK_AHEAD_MS, DueUpgrade, Locks};
use crate::schema::RecordId;
use crate::storage::RemovalPhase;
use crate::tasks::time::Instant;
use crate::{clock, tasks};

/// The steps of a sweep that share a round. More gain little, and other writes wait for that round.
const REMOVAL_STEPS_MAX: u64 = 8;
/// Pause after an announcement, after a failed step, and after a step that removed no expired record.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause between activating a version and converting the rows. Nodes that have not applied the activation yet still
/// write the old version, which is accepted only until the conversion begins.
const ACTIVATED_PAUSE: Duration = Duration::from_secs(5);
/// Pause before the conversion of failed rows is tried again.
const STUCK_PAUSE: Duration = Duration::from_secs(30);

/// How long a large removal may lock records without a step.
const MARKING_TIMEOUT: Duration = Duration::from_secs(5);

/// A command in flight, and the pause after it.
enum Chore {
    Ready,
    InFlight,
    PausedUntil(Instant),
}

impl Chore {
    /// The state after a command has returned. The next one follows immediately only if `continues`.
    fn returned(now: Instant, continues: bool) -> Self {
        if continues { Chore::Ready } else { Chore::PausedUntil(now + PAUSE) }
    }

    fn is_ready(&self, now: Instant) -> bool {
        match self {
            Chore::Ready => true,
            Chore::InFlight => false,
            Chore::PausedUntil(until) => now >= *until,
        }
    }
}

/// The state of announcements, schema upgrades and expiry.
pub(super) struct Chores {
    announcement: Chore,
    upgrade: Chore,
    /// Earliest time to convert the rows of each recently activated version; and below, to retry the rows that could
    /// not be converted.
    convert_after: BTreeMap<RecordId, Instant>,
    retry_after: BTreeMap<RecordId, Instant>,
    expiry: Chore,
    /// Whether the last step of the expiry succeeded, but removed nothing.
    is_expiry_stuck: bool,
    /// Whether the warning about the log's clock was already written.
    has_warned_of_clock: bool,
    aging: Chore,
    removal: Chore,
    /// The round of the last step of a removal that is not decided, and when this node gives it up.
    marking: Option<(u64, Instant)>,
    /// As of the last round that this node has applied as the leader.
    locks: Option<Locks>,
    submitter: Arc<Submitter>,
    reporter: Reporter,
}

impl Chores {
    pub(super) fn new(submitter: Arc<Submitter>, reporter: Reporter) -> Self {
        Chores {
            announcement: Chore::Ready,
            upgrade: Chore::Ready,
            convert_after: BTreeMap::new(),
            retry_after: BTreeMap::new(),
            expiry: Chore::Ready,
            is_expiry_stuck: false,
            has_warned_of_clock: false,
            aging: Chore::Ready,
            removal: Chore::Ready,
            marking: None,
            locks: None,
            submitter,
            reporter,
        }
    }

    pub(super) fn announce(
        &mut self,
        now: Instant,
        context: &EpochContext,
        addresses: &Addresses,
        vote_log: VoteLogId,
    ) {
        if !self.announcement.is_ready(now) {
            return;
        }
        let roster = context.replica.roster();
        let me = member_id(&context.config.me);
        let Some(known) = roster.member(&me) else { return };
        let addresses = addresses_to_announce(context, addresses);
        let moved = !addresses.is_empty() && known.addresses != addresses;
        let reads = context.replica.machine().announcement();
        let is_same = known.vote_log == Some(vote_log) && known.reads == reads;
        if is_same && (!moved || roster.is_as_founded()) {
            return;
        }
        let addresses = if addresses.is_empty() { known.addresses.clone() } else { addresses };
        let announce = Action::from(MembershipChange::Announce { member: me, vote_log, addresses, reads });
        self.announcement = Chore::InFlight;
        let submitter = Arc::clone(&self.submitter);
        self.reporter.spawn(async move {
            if let Err(error) = submitter.submit(announce).await {
                tracing::debug!(%error, "cannot announce this node");
            }
            Report::Announced
        });
    }

    pub(super) fn on_announced(&mut self, now: Instant) {
        self.announcement = Chore::returned(now, false);
    }

    /// On the leader: submits the next step of a schema upgrade, if one is due.
    pub(super) fn upgrade(&mut self, now: Instant, context: &EpochContext, peers: &Peers) {
        let agreed_ms = agreed_time_ms(now, context, peers);
        if !self.upgrade.is_ready(now) {
            return;
        }
        let machine = context.replica.machine();
        // The next step depends on the rules under which it will be applied. The first entry of this leader activates them.
        if machine.versions().level() < Level::NEWEST {
            return;
        }

        let may = |record: RecordId, due: DueUpgrade| {
            let (pauses, pause) = match due {
                DueUpgrade::Rows if machine.roster().nodes().count() == 1 => {
                    return true;
                }
                DueUpgrade::Stuck => (&mut self.retry_after, STUCK_PAUSE),
                DueUpgrade::Rows => (&mut self.convert_after, ACTIVATED_PAUSE),
            };
            *pauses.entry(record).or_insert_with(|| now + pause) <= now
        };
        let Some((record, due)) = machine.due_upgrade(may) else { return };
        let Some(now_ms) = conversion_time_ms(machine.expires(record), agreed_ms) else { return };
        let conversion = machine.next_conversion(record, now_ms, context.config.record_bytes_max);
        drop(machine);
        if due == DueUpgrade::Stuck {
            // The next pause begins when this pass over the rows ends.
            self.retry_after.remove(&record);
        }
        self.upgrade = Chore::InFlight;
        let submitter = Arc::clone(&self.submitter);
        self.reporter.spawn(async move {
            let upgraded = async {
                let action = match conversion {
                    Some(convert) => Action::Convert(Arc::new(tasks::spawn_blocking(convert).await??)),
                    None => Action::Upgrade(record),
                };
                submitter.submit(action).await
            };
            let upgraded = upgraded.await;
            if let Err(error) = &upgraded {
                tracing::debug!(%error, "a step of a schema upgrade failed");
            }
            Report::Upgraded { succeeded: upgraded.is_ok() }
        });
    }

    pub(super) fn on_upgraded(&mut self, now: Instant, succeeded: bool) {
        self.upgrade = Chore::returned(now, succeeded);
    }

    /// On the leader: submits the next step of the removal of expired records, if one is due.
    pub(super) fn expire(&mut self, now: Instant, context: &EpochContext, peers: &Peers) -> Result<()> {
        if !self.expiry.is_ready(now) {
            return Ok(());
        }
        let Some(now_ms) = agreed_time_ms(now, context, peers) else { return Ok(()) };
        self.warn_if_ahead(context, now_ms)?;
        if !context.replica.machine().is_due(now_ms)? {
            return Ok(());
        }
        self.expiry = Chore::InFlight;
        let submitter = Arc::clone(&self.submitter);
        self.reporter.spawn(async move {
            let expired = submitter.submit(Action::Expire { now_ms }).await;
            if let Err(error) = &expired {
                tracing::debug!(%error, "cannot remove expired records");
            }
            Report::Expired { succeeded: expired.is_ok(), removed: expired.is_ok_and(|applied| applied.existed) }
        });
        Ok(())
    }

    pub(super) fn on_expired(&mut self, now: Instant, succeeded: bool, removed: bool) {
        let was_stuck = std::mem::replace(&mut self.is_expiry_stuck, succeeded && !removed);
        // A single step without effect may be normal: a previous leader may have removed the same records.
        if self.is_expiry_stuck && was_stuck {
            tracing::warn!("some expired records cannot be removed because they cannot be decoded");
        }
        self.expiry = Chore::returned(now, removed);
    }

    /// On the leader: submits the next step that dates or removes the results of request ids, if one is due.
    pub(super) fn age_requests(&mut self, now: Instant, context: &EpochContext, peers: &Peers) -> Result<()> {
        if !self.aging.is_ready(now) {
            return Ok(());
        }
        // The round is read before the time, so that no result counts as older than it is.
        let round = context.replica.machine().applied();
        let Some(now_ms) = agreed_time_ms(now, context, peers) else { return Ok(()) };
        if !context.replica.machine().is_aging_due(now_ms)? {
            return Ok(());
        }

        self.aging = Chore::InFlight;
        let submitter = Arc::clone(&self.submitter);
        self.reporter.spawn(async move {
            let aged = submitter.submit(Action::Requests(Arc::new(RequestsStep::Age { round, now_ms }))).await;
            if let Err(error) = &aged {
                tracing::debug!(%error, "cannot remove old results of request ids");
            }
            Report::RequestsAged { succeeded: aged.is_ok() }
        });
        Ok(())
    }

    pub(super) fn on_requests_aged(&mut self, now: Instant, succeeded: bool) {
        self.aging = Chore::returned(now, succeeded);
    }

    /// On the leader: continues a large removal right after its decision, for which its caller would otherwise wait.
    pub(super) fn on_applied(&mut self, now: Instant, context: &EpochContext) -> Result<()> {
        let locks = self.submitter.locks.current();
        if std::mem::replace(&mut self.locks, locks) == locks { Ok(()) } else { self.remove(now, context) }
    }

    /// On the leader: submits the next step of a large removal, if one is due.
    pub(super) fn remove(&mut self, now: Instant, context: &EpochContext) -> Result<()> {
        if !self.removal.is_ready(now) {
            return Ok(());
        }
        let machine = context.replica.machine();
        let Some(pending) = machine.pending_removal()? else { return Ok(()) };
        if pending.phase == RemovalPhase::Marking {
            self.marking.take_if(|(round, _)| *round != pending.round);
            let (_, deadline) = *self.marking.get_or_insert((pending.round, now + MARKING_TIMEOUT));
            if now < deadline {
                return Ok(());
            }
        }
        let steps = pending.independent_steps().min(REMOVAL_STEPS_MAX);
        let prepare = machine.next_removal_step(pending);
        drop(machine);

        self.removal = Chore::InFlight;
        let submitter = Arc::clone(&self.submitter);
        self.reporter.spawn(async move {
            let succeeded = match tasks::spawn_blocking(prepare).await.flatten() {
                Ok(command) => {
                    let step = Action::Removal(Arc::new(command));
                    try_join_all((0..steps).map(|_| Arc::clone(&submitter).submit(step.clone()))).await.is_ok()
                }
                Err(error) => {
                    tracing::warn!(%error, "a large removal cannot continue, and is tried again");
                    false
                }
            };
            Report::RemovalStep { succeeded }
        });
        Ok(())
    }

    pub(super) fn on_removal_step(&mut self, now: Instant, succeeded: bool) {
        self.removal = Chore::returned(now, succeeded);
    }

    /// Warns if the log's clock is ahead of the voters' clocks, because a majority of those was or is wrong. New
    /// records that expire before the log's clock are removed immediately.
    fn warn_if_ahead(&mut self, context: &EpochContext, now_ms: u64) -> Result<()> {
        let clock_ms = context.replica.machine().clock_ms()?;
        if clock_ms > now_ms.saturating_add(CLOCK_AHEAD_MS) && !self.has_warned_of_clock {
            self.has_warned_of_clock = true;
            tracing::error!(
                clock_ms,
                now_ms,
                "the log's expiry clock is ahead of the voters: records that expire before it are removed at once"
            );
        }
        Ok(())
    }
}

/// Returns the best addresses of this node. Their order is stable.
fn addresses_to_announce(context: &EpochContext, addresses: &Addresses) -> Vec<String> {
    let mut addresses: Vec<String> = addresses.of_this_node(&context.network).iter().map(ToString::to_string).collect();
    addresses.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
    addresses.truncate(ADDRESSES_MAX);
    addresses
}

/// Returns the time by which a conversion removes expired records. They would reappear if the new version does not expire
/// them. It is that of a majority, which is known after the first answers to heartbeats: `None` until then.
fn conversion_time_ms(expires: bool, agreed_ms: Option<u64>) -> Option<u64> {
    if expires { agreed_ms } else { Some(0) }
}

/// The time that the clocks of a majority of the voters have reached; `None` if too few of them are known.
#[expect(
    clippy::disallowed_methods,
    reason = "the leader compares the clocks of a majority; `apply` uses only the time in the log"
)]
fn agreed_time_ms(now: Instant, context: &EpochContext, peers: &Peers) -> Option<u64> {
    let voters = &context.config.voters;
    let clocks = voters.iter().filter_map(|peer| match peers.progress(peer) {
        _ if *peer == context.config.me => Some(clock::now_ms()),
        Some(progress) => clock_of(progress, now, peers.liveness_timeout()),
        None => None,
    });
    reached_by_majority(clocks.collect(), voters.len())
}

/// Extrapolates the current time of a voter's clock. Returns `None` if the voter has been silent for longer than
/// `silence_max`, because a wrong clock would go unnoticed.
fn clock_of(progress: &NodeProgress, now: Instant, silence_max: Duration) -> Option<u64> {
    let since = now.saturating_duration_since(progress.at);
    let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    (since <= silence_max).then(|| progress.clock_ms.saturating_add(since_ms))
}

/// The latest time that a majority of the clocks has reached; `clocks` is the number of all voters.
fn reached_by_majority(mut clocks_ms: Vec<u64>, clocks: usize) -> Option<u64> {
    clocks_ms.sort_unstable_by(|one, other| other.cmp(one));
    clocks_ms.get(clocks / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiring_rows_are_not_converted_without_a_majority_time() {
        assert_eq!(conversion_time_ms(true, Some(9)), Some(9));
        assert_eq!(conversion_time_ms(true, None), None, "the time of a majority is unknown");
        assert_eq!(conversion_time_ms(false, None), Some(0));
    }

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
        let now = Instant::now();
        assert!(Chore::returned(now, true).is_ready(now));
        assert!(!Chore::returned(now, false).is_ready(now) && Chore::returned(now, false).is_ready(now + PAUSE));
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
