//! The regular step in which the consensus task observes the links and the disks, and passes the result to its parts.
//!
//! ```text
//! probes ─┬─▶ pace ───────▶ timeouts, the size of entries
//!         ├─▶ stalls ─────▶ the status, and how long calls wait
//!         └─▶ succession ─▶ handover
//! ```

use std::time::Duration;

use libp2p::PeerId;

use super::ConsensusTask;
use super::probes::Pace;
use super::seal::is_up_to_date;
use crate::cluster::submit::OldestCommands;
use crate::cluster::{Stall, StallCause};
use crate::consensus::message::{Activity, Condition, ForwardAnswer};
use crate::consensus::stalls::{Observation, STALL_TIME};
use crate::consensus::succession::{Successor, better_voter};
use crate::tasks::time::Instant;

/// Bytes that have moved, or a vote that has arrived, count as present for this long.
const MOMENT: Duration = Duration::from_secs(1);

impl ConsensusTask {
    pub(super) fn observe(&mut self, now: Instant) {
        self.probes.tick(now, &self.context);
        let pace = self.probes.pace(now, &self.context, self.paxos.leadership().leader(now));
        self.paxos.adapt(now, &self.context, &self.probes, pace);
        self.peers.set_timing(self.paxos.leadership().timing());

        let hung = self.context.other_voters().filter(|voter| self.is_disk_hung(*voter)).collect();
        self.context.deliveries().set_hung(hung);

        if self.stall_detector.is_new_round(self.context.replica.applied()) && !self.integrity.is_rebuilding() {
            self.installer.on_applied();
        }
        let seen = self.observation(now, pace);
        let mut verdict = self.stall_detector.observe(now, &seen);
        verdict.stalls.extend(self.rivals.enforce(&self.context, self.membership.addresses(), &self.submitter));
        self.submitter.patience.set_step(pace.step);
        if let Some(until) = verdict.wait_until {
            self.submitter.patience.extend(until);
        }
        self.report_condition(now, verdict.stalls);
        self.resend_if_dropped(now, &seen);

        if let Some(Successor { peer, reason }) = self.succession.poll(now, seen.applied, self.better_leader(now, pace))
        {
            tracing::warn!(%peer, ?reason, "this leader hands over to a better one");
            self.paxos.move_leadership(now, peer);
        }
    }

    fn resend_if_dropped(&mut self, now: Instant, seen: &Observation) {
        let follows = seen.has_leader && !self.paxos.leads();
        let oldest = if follows { self.submitter.oldest() } else { OldestCommands::default() };

        let delays =
            |stall: &Stall| matches!(stall.cause, StallCause::OpenRound { .. }) || stall.node == self.context.config.me;
        let is_delayed =
            seen.is_transferring || seen.awaits_other_flush || self.status.borrow().stalls.iter().any(delays);
        if self.drop_detector.poll(now, oldest, seen.step, is_delayed) {
            self.submitter.resend_all();
        }
    }

    fn is_disk_hung(&self, node: PeerId) -> bool {
        let hung = Stall { node, cause: StallCause::HungDisk };
        self.probes.condition(node).is_some_and(|condition| condition.stalls.contains(&hung))
    }

    fn has_slow_store(&self, node: PeerId) -> bool {
        self.probes.condition(node).is_some_and(Condition::has_slow_store)
    }

    /// Returns whether the leader has a slow store, or so many voters that each majority needs one of them.
    fn awaits_other_flush(&self, leader: Option<PeerId>) -> bool {
        let (slow, others): (Vec<_>, Vec<_>) =
            self.context.other_voters().partition(|voter| self.has_slow_store(*voter));
        let voters = &self.context.config.voters;
        let own_votes = usize::from(voters.position(&self.context.config.me).is_some());
        let answering = others.into_iter().filter(|voter| self.probes.condition(*voter).is_some()).count();
        leader.is_some_and(|leader| slow.contains(&leader))
            || (!slow.is_empty() && own_votes + answering < voters.majority())
    }

    fn moves_bytes(&self, peer: PeerId) -> bool {
        self.context.network.has_moved_within(peer, MOMENT)
    }

    /// Returns whether a campaign or a round of this node waits for large messages.
    fn is_transferring(&self, now: Instant) -> bool {
        let is_awaited = |voter| self.paxos.campaigns() || !self.context.deliveries().owed_for(now, &voter).is_zero();
        self.context.other_voters().any(|voter| is_awaited(voter) && self.moves_bytes(voter))
    }

    fn observation(&self, now: Instant, pace: Pace) -> Observation {
        let context = &self.context;
        let leader = self.paxos.leadership().leader(now);
        let applied = context.replica.applied();

        let lacks_rounds = applied < context.fetch_target() && !self.paxos.leads();
        let is_receiving = self.fetch.asked_peer().or(leader).is_some_and(|peer| self.moves_bytes(peer));
        let is_catching_up = lacks_rounds && (is_receiving || self.installer.awaits_snapshot());
        let is_forwarding = self.forwarder.is_busy() && leader.is_some_and(|leader| self.moves_bytes(leader));
        let others_transfer = context.other_voters().any(|voter| {
            let Some(condition) = self.probes.condition(voter) else { return false };
            condition.is_transferring && (Some(voter) == leader || condition.activity == Activity::Campaigning)
        });

        let is_absent = |voter: &PeerId| {
            let deliveries = context.deliveries();
            let is_late = deliveries.owed_for(now, voter) > MOMENT && !self.moves_bytes(*voter);
            let is_left_out = !deliveries.is_receiver(now, voter, context.decided());
            let is_explained = self.has_slow_store(*voter);
            self.paxos.leads() && self.probes.answers(now, context, *voter) && (is_late || is_left_out) && !is_explained
        };
        Observation {
            step: pace.step,
            applied,
            is_transferring: self.is_transferring(now) || others_transfer || is_forwarding || is_catching_up,
            has_calls: self.submitter.waiting() > 0 || !self.submitter.relay().is_idle() || !self.reads.is_idle(),
            majority_answers: pace.majority_answers,
            has_leader: leader.is_some(),
            has_open_round: self.paxos.has_open_round(),
            is_behind: lacks_rounds && !is_catching_up,
            snapshot_stall: self.installer.stall_cause(),
            is_disk_hung: context.log.hangs(STALL_TIME) && !context.log.is_paused(),
            awaits_own_flush: self.retention.holds_writes_back(context),
            awaits_other_flush: self.awaits_other_flush(leader),
            absent_voters: context.other_voters().filter(is_absent).collect(),
        }
    }

    /// Tells the voters, the status and the log what this node has found.
    fn report_condition(&mut self, now: Instant, stalls: Vec<Stall>) {
        // Each start begins without a majority.
        let is_news =
            |stall: &&Stall| stall.cause != StallCause::NoMajority && !self.probes.own().stalls.contains(stall);
        for stall in stalls.iter().filter(is_news) {
            tracing::warn!(%stall, "a node is stalled: run `netabase doctor`");
        }

        let commits = self.context.log.recent_commits();
        let condition = Condition {
            activity: self.paxos.activity(&self.context),
            is_transferring: self.is_transferring(now),
            usual_sync: commits.median().unwrap_or_default(),
            longest_sync: commits.max().unwrap_or_default(),
            reached_voters: self.probes.reached_voters(&self.context),
            stalls,
        };
        if self.probes.set_own(now, condition) {
            self.peers.send_probes(&self.context, self.probes.own());
        }

        let stalls = self.probes.stalls();
        if *self.status.borrow().stalls != stalls {
            self.status.send_modify(|local_status| local_status.stalls = stalls.into());
        }
    }

    fn better_leader(&self, now: Instant, pace: Pace) -> Option<Successor> {
        if !self.paxos.leads() {
            return None;
        }
        let able = self.context.other_voters().filter(|voter| self.can_lead(now, *voter));
        let followers = able.filter_map(|voter| Some((voter, self.probes.condition(voter)?))).collect();
        better_voter(self.probes.own(), followers, self.context.config.voters.majority(), pace.round_trip)
    }

    fn can_lead(&self, now: Instant, voter: PeerId) -> bool {
        let majority = self.context.config.voters.majority();
        let is_able = |voter: &Condition| {
            voter.activity != Activity::Passive && voter.reached_voters.count_ones() as usize >= majority
        };
        is_up_to_date(now, &self.context, &self.peers, voter) && self.probes.condition(voter).is_none_or(is_able)
    }

    /// Begins the handover that an operator has asked this leader for.
    pub(super) fn on_move_leader(&mut self, now: Instant, to: PeerId) -> ForwardAnswer {
        let reason = if to == self.context.config.me {
            return if self.paxos.hands_over() { ForwardAnswer::Overloaded } else { ForwardAnswer::Taken };
        } else if self.context.config.voters.position(&to).is_none() {
            format!("{to} is not a voter: choose one of the voters")
        } else if !self.can_lead(now, to) {
            format!("{to} does not answer, lags, or cannot vote: choose another voter, or run `netabase doctor`")
        } else if self.paxos.move_leadership(now, to) {
            return ForwardAnswer::Taken;
        } else {
            return ForwardAnswer::Overloaded;
        };
        ForwardAnswer::Refused { reason }
    }
}
