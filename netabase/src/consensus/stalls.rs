//! Tells a slow cluster from a stuck one. It is pure: the time and the observations are arguments.
//!
//! A node *advances* while it applies rounds, while large messages move for it, or while it waits for a flush of a voter's store. Calls
//! then keep waiting (`cluster::patience`). Work that does not advance for several seconds, and for much longer than a round takes,
//! is a [`Stall`]. So is such a flush, although calls wait for it.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

use super::id::Round;
use crate::cluster::{Stall, StallCause};
use crate::tasks::time::Instant;

/// Work is stuck after this time and so many steps. An election needs about eight steps until it applies a round.
pub(super) const STALL_TIME: Duration = Duration::from_secs(5);
const STALL_STEPS: u32 = 10;
/// A slow store is reported earlier, so that a probe tells the leader before its open round counts as stuck.
const SLOW_STORE_TIME: Duration = Duration::from_secs(3);
/// After the last progress, calls wait for this time and so many steps. A node observes nothing while it enters an epoch.
const GRACE_TIME: Duration = Duration::from_secs(4);
const GRACE_STEPS: u32 = 5;

/// The state of this node at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    /// One round trip and one fsync.
    pub(super) step: Duration,
    pub(super) applied: Round,
    /// Whether large messages move between this node, its leader or a candidate, and the voters.
    pub(super) is_transferring: bool,
    /// Whether writes or linearizable reads wait here.
    pub(super) has_calls: bool,
    pub(super) majority_answers: bool,
    pub(super) has_leader: bool,
    pub(super) has_open_round: bool,
    /// Whether it lacks decided rounds, and no page or snapshot is arriving.
    pub(super) is_behind: bool,
    /// Why its last attempt to fetch a snapshot has failed.
    pub(super) snapshot_stall: Option<StallCause>,
    pub(super) is_disk_hung: bool,
    /// Whether its write buffer is full, and a flush runs.
    pub(super) awaits_own_flush: bool,
    /// Whether it waits for a voter that has reported the same.
    pub(super) awaits_other_flush: bool,
    /// The voters that answer this leader, and do not vote at the moment.
    pub(super) absent_voters: Vec<PeerId>,
}

impl Observation {
    fn awaits_flush(&self) -> bool {
        self.awaits_own_flush || self.awaits_other_flush
    }
}

#[derive(Debug)]
pub(super) struct StallDetector {
    me: PeerId,
    applied: Round,
    /// The last time at which this node advanced, or had no calls.
    advanced_at: Instant,
    /// The stalls that each observation has suggested since this time.
    suspected: BTreeMap<Stall, Instant>,
}

/// The result of an observation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) stalls: Vec<Stall>,
    /// Until when calls should wait. `None` if this node does not advance.
    pub(super) wait_until: Option<Instant>,
}

impl StallDetector {
    pub(super) fn new(now: Instant, me: PeerId) -> Self {
        StallDetector { me, applied: 0, advanced_at: now, suspected: BTreeMap::new() }
    }

    /// Returns whether the last observation had another applied round.
    pub(super) fn is_new_round(&self, applied: Round) -> bool {
        self.applied != applied
    }

    pub(super) fn observe(&mut self, now: Instant, seen: &Observation) -> Verdict {
        let has_applied = std::mem::replace(&mut self.applied, seen.applied) != seen.applied;
        if has_applied || seen.is_transferring || seen.awaits_flush() || !seen.has_calls {
            self.advanced_at = now;
        }

        let since = |stall| (stall, self.suspected.get(&stall).copied().unwrap_or(now));
        self.suspected = self.suspects(seen, has_applied).into_iter().map(since).collect();

        let stall_time = STALL_TIME + STALL_STEPS * seen.step;
        // These are observed only after they have lasted, or do not pass by themselves.
        let is_certain = |stall: &Stall| {
            matches!(stall.cause, StallCause::HungDisk | StallCause::NoMajority | StallCause::NoRoom { .. })
        };
        let time_of = |stall: &Stall| if stall.cause == StallCause::SlowStore { SLOW_STORE_TIME } else { stall_time };
        let lasting =
            self.suspected.iter().filter(|(stall, since)| is_certain(stall) || now >= **since + time_of(stall));
        let stalls: Vec<Stall> = lasting.map(|(stall, _)| *stall).collect();

        let is_stuck = stalls.iter().any(|stall| stall.node == self.me && stall.cause != StallCause::SlowStore);
        let advances = now < self.advanced_at + stall_time && !is_stuck;
        Verdict { stalls, wait_until: advances.then(|| now + GRACE_TIME + GRACE_STEPS * seen.step) }
    }

    fn suspects(&self, seen: &Observation, has_applied: bool) -> Vec<Stall> {
        let could_decide = seen.majority_answers && !seen.is_transferring;
        let could_catch_up = seen.majority_answers && !seen.awaits_own_flush;
        let own = [
            (StallCause::HungDisk, seen.is_disk_hung),
            (StallCause::NoMajority, !seen.majority_answers),
            (StallCause::NoLeader, could_decide && !seen.has_leader),
            (
                StallCause::OpenRound { round: seen.applied + 1 },
                could_decide && seen.has_open_round && !seen.awaits_flush(),
            ),
            (StallCause::NotCatchingUp, could_catch_up && seen.is_behind && !has_applied),
            (StallCause::SlowStore, seen.awaits_own_flush),
        ];

        let own = own.into_iter().filter(|(_, holds)| *holds).map(|(cause, _)| cause);
        let own = own.chain(seen.snapshot_stall).map(|cause| Stall { node: self.me, cause });
        let others = seen.absent_voters.iter().map(|&node| Stall { node, cause: StallCause::NoVotes });
        own.chain(others).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the causes, and whether calls still wait, after the same observation for ten seconds.
    fn after_ten_seconds(seen: &Observation) -> (Vec<StallCause>, bool) {
        let began = Instant::now();
        let mut detector = StallDetector::new(began, PeerId::random());
        assert_eq!(detector.observe(began, seen).stalls, []);

        let verdict = detector.observe(began + Duration::from_secs(10), seen);
        (verdict.stalls.iter().map(|stall| stall.cause).collect(), verdict.wait_until.is_some())
    }

    #[test]
    fn slow_work_is_no_stall_and_stuck_work_names_its_cause() {
        let idle = Observation { majority_answers: true, has_leader: true, ..Observation::default() };
        let open = Observation { has_calls: true, has_open_round: true, ..idle.clone() };
        let cases = [
            (idle.clone(), None, true),
            (open.clone(), Some(StallCause::OpenRound { round: 1 }), false),
            (Observation { is_transferring: true, ..open.clone() }, None, true),
            (
                Observation { awaits_own_flush: true, is_behind: true, ..open.clone() },
                Some(StallCause::SlowStore),
                true,
            ),
            (Observation { awaits_other_flush: true, ..open.clone() }, None, true),
            (Observation { step: Duration::from_secs(2), ..open }, None, true),
            (Observation { has_calls: true, ..idle.clone() }, None, false),
            (Observation { has_leader: false, ..idle.clone() }, Some(StallCause::NoLeader), false),
            (Observation { is_behind: true, ..idle.clone() }, Some(StallCause::NotCatchingUp), false),
            (Observation { absent_voters: vec![PeerId::random()], ..idle }, Some(StallCause::NoVotes), true),
        ];
        for (seen, cause, waits) in cases {
            assert_eq!(after_ten_seconds(&seen), (Vec::from_iter(cause), waits), "{seen:?}");
        }
    }
}
