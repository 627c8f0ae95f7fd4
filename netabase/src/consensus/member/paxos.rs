//! Drives Paxos on this node: runs the instance, campaigns, and proposes commands as the leader.
//!
//! Invariants:
//! - A campaign starts only when no append of this node is in flight (D12).
//! - Results of a stopped instance are ignored: reports of campaigns and appends carry the number of their instance.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::disk::copy_error;
use super::handover::Handover;
use super::local_status::Control;
use super::peers::Peers;
use super::probes::{Pace, Probes};
use super::report::{Report, Reporter};
use super::retention::{is_store_lagging, store_awaits_space};
use crate::command::{BATCH_BYTES, Batch, COMMANDS_MAX, EncodedCommand, EntryIds, Seal, single_command_body_bytes};
use crate::consensus::acceptor::Acceptor;
use crate::consensus::context::EpochContext;
use crate::consensus::election;
use crate::consensus::entries::EntryFactory;
use crate::consensus::id::Ballot;
use crate::consensus::instance::{AppendOutcome, InstanceError, PaxosInstance};
use crate::consensus::leadership::{Leadership, LeadershipAction, LeadershipRole, Timing};
use crate::consensus::log::Mirror;
use crate::consensus::message::{Activity, ForwardAnswer};
use crate::consensus::proposer::Proposer;
use crate::consensus::submit::Submitter;
use crate::entropy;
use crate::error::{Error, Result, repair_advice};
use crate::tasks::time::Instant;

/// A leader steps down if a commit of its log hangs for at least this long (D13), or if its appends wait this long for no request.
const STUCK_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between campaigns of the node that is to lead first in an epoch.
const FIRST_CAMPAIGN_PAUSE: Duration = Duration::from_millis(20);

/// A step that is due, and that needs other parts of the consensus task.
pub(super) enum PaxosAction {
    RequestPreVotes,
    Campaign,
    SendHeartbeats { ballot: Ballot },
}

/// The Paxos instance of this node, its role, and the leader's queue.
pub(super) struct PaxosDriver {
    timing: Timing,
    pace: Pace,
    leadership: Leadership,
    proposer: Proposer,
    entries: Arc<EntryFactory>,
    instance: Option<PaxosInstance>,
    /// Number of the current Paxos instance: reports of earlier ones are ignored.
    instance_number: u64,
    campaign_in_flight: bool,
    /// Earliest time for the next campaign of this node, if it is to lead first in a new epoch and the other voters
    /// have not entered it yet. `None` if there is nothing to wait for.
    campaign_after: Option<Instant>,
    /// The latest time at which this task should have run again: if it runs much later, the process was stalled.
    expected_wakeup: Instant,
    /// The last time that had already passed when the task planned to wake up for it.
    last_overdue: Option<Instant>,
    /// The state of the handover; `None` unless this node is stopping or moving its leadership.
    handover: Option<Handover>,
    submitter: Arc<Submitter>,
    reporter: Reporter,
}

impl PaxosDriver {
    pub(super) fn new(
        now: Instant,
        context: &EpochContext,
        timing: Timing,
        ids: EntryIds,
        submitter: Arc<Submitter>,
        reporter: Reporter,
    ) -> Self {
        let (me, voters) = (context.config.me, context.config.voters.clone());
        PaxosDriver {
            timing,
            pace: Pace::default(),
            leadership: Leadership::new(timing, me, voters, now, entropy::fraction),
            proposer: Proposer::new(&submitter.memory),
            entries: Arc::new(EntryFactory::new(ids)),
            instance: None,
            instance_number: 0,
            campaign_in_flight: false,
            campaign_after: None,
            expected_wakeup: now,
            last_overdue: None,
            handover: None,
            submitter,
            reporter,
        }
    }

    /// Starts with a new role. The voter `first` campaigns first.
    pub(super) fn enter_epoch(&mut self, now: Instant, context: &EpochContext, first: Option<PeerId>) {
        self.leadership =
            Leadership::new(self.timing, context.config.me, context.config.voters.clone(), now, entropy::fraction);
        self.leadership.set_round_trip(self.pace.round_trip + self.pace.extra_delay);
        if let Some(first) = first {
            self.leadership.begin_epoch(now, first);
        }
    }

    pub(super) fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    pub(super) fn leads(&self) -> bool {
        matches!(self.leadership.role(), LeadershipRole::Leader { .. })
    }

    pub(super) fn campaigns(&self) -> bool {
        self.campaign_in_flight
    }

    pub(super) fn has_open_round(&self) -> bool {
        self.leads() && (self.proposer.open() > 0 || self.proposer.has_failed_round())
    }

    pub(super) fn majority_answers(&self) -> bool {
        self.pace.majority_answers
    }

    pub(super) fn activity(&self, context: &EpochContext) -> Activity {
        let has_disk = !context.log.hangs(STUCK_TIMEOUT) && !store_awaits_space(context);
        match self.leadership.role() {
            LeadershipRole::Leader { .. } => Activity::Leading,
            _ if !has_disk || !self.takes_part_in_elections() => Activity::Passive,
            LeadershipRole::Candidate if self.campaign_in_flight => Activity::Campaigning,
            _ => Activity::Following,
        }
    }

    /// Adapts the failure detector and the entries to the links.
    pub(super) fn adapt(&mut self, now: Instant, context: &EpochContext, probes: &Probes, pace: Pace) {
        self.pace = pace;
        self.proposer.set_rate(pace.bytes_per_second);
        self.leadership.set_round_trip(pace.round_trip + pace.extra_delay);
        self.leadership.set_candidate(probes.candidate(now, context, 2 * self.leadership.timing().election_timeout));

        for voter in context.other_voters() {
            // Other traffic must not hide that a leader has stepped down.
            let may_lead = |activity| matches!(activity, Activity::Leading | Activity::Campaigning);
            let counts = self.leads() || probes.condition(voter).is_none_or(|voter| may_lead(voter.activity));
            if counts && let Some(at) = context.network.moved_at(voter) {
                self.leadership.on_bytes_moved(voter, at);
            }
        }
    }

    /// Returns the acceptor of the running instance; `None` if no instance runs.
    pub(super) fn acceptor(&self) -> Option<Arc<Acceptor>> {
        self.instance.as_ref().map(|instance| Arc::clone(&instance.acceptor))
    }

    /// Starts the Paxos instance from the log.
    pub(super) async fn start_instance(&mut self, context: &Arc<EpochContext>) -> Result<()> {
        match PaxosInstance::start(context).await {
            Ok(instance) => self.instance = Some(instance),
            // The log is paused because the disk is full: the instance starts once there is room.
            Err(_) if context.log.is_paused() => {}
            Err(InstanceError::Failed(failed)) => return Err(copy_error(&failed.0)),
            Err(InstanceError::Panicked) => {
                let reason = format!("the consensus log cannot be read. {}", repair_advice());
                return Err(Error::Storage { reason, source: None });
            }
        }
        Ok(())
    }

    /// Drops the Paxos instance with its appends and its campaign. Late reports about it carry an old instance number.
    pub(super) fn stop_instance(&mut self) {
        self.instance = None;
        self.instance_number += 1;
        self.campaign_in_flight = false;
        self.proposer.reset();
        self.end_move();
    }

    /// Stops the Paxos instance and becomes a follower.
    pub(super) fn suspend(&mut self, now: Instant) {
        self.stop_instance();
        self.leadership.on_lost(now);
    }

    /// Resolves when the running instance ends.
    pub(super) async fn instance_ended(&mut self) -> InstanceError {
        match &mut self.instance {
            Some(instance) => instance.ended().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the next time at which something is due here, or in `others`, but at most `latest`. The task sleeps until then.
    ///
    /// A time that has passed gets one more turn. If it is still due then, its work waits for an event, such as a new leader.
    pub(super) fn plan_wakeup(
        &mut self,
        now: Instant,
        others: [Option<Instant>; 3],
        latest: Instant,
        rests: bool,
    ) -> Instant {
        // The process may have been suspended during this turn.
        self.detect_stall(now);
        let leadership = if self.takes_part_in_elections() && !rests { self.leadership.next() } else { None };
        let handover = self.handover.as_ref().map(Handover::deadline);
        let campaign = self.campaign_after.filter(|_| self.leadership.role() == LeadershipRole::Candidate);
        let due = [leadership, handover, campaign, self.proposer.retry_at(), self.proposer.delayed_until()];
        let due = due.into_iter().chain(others).flatten().filter(|due| Some(*due) > self.last_overdue);
        let wakeup = due.fold(latest, Instant::min);
        if wakeup <= now {
            self.last_overdue = Some(wakeup);
        }
        self.expected_wakeup = wakeup.max(now);
        self.expected_wakeup
    }

    /// Keeps the time that the start took from counting as a stall.
    pub(super) fn on_started(&mut self, now: Instant) {
        self.expected_wakeup = now;
    }

    /// Detects that this process or its machine was suspended. Messages that arrived meanwhile are still unread, so the
    /// silence of a leader proves nothing yet.
    pub(super) fn detect_stall(&mut self, now: Instant) {
        if now > self.expected_wakeup + self.timing.heartbeat {
            self.leadership.on_stall(now);
        }
        self.expected_wakeup = self.expected_wakeup.max(now);
    }

    /// Whether this node takes part in elections. A node that is stopping does so only while it leads.
    fn takes_part_in_elections(&self) -> bool {
        self.instance.is_some() && (!self.is_stopping() || self.leads())
    }

    /// Returns the step that is due. A leader that must not send heartbeats steps down instead.
    pub(super) fn poll(&mut self, now: Instant, context: &EpochContext) -> Option<PaxosAction> {
        if !self.takes_part_in_elections() {
            return None;
        }
        let action = self.leadership.act(now)?;
        // As the leader, this node would stop the writes of all others. They would also wait for a campaign that hangs on its disk.
        let cannot_campaign = !self.leads() && context.log.hangs(STUCK_TIMEOUT);
        if context.config.voters.len() > 1 && (cannot_campaign || store_awaits_space(context)) {
            self.step_down(now);
            self.leadership.on_lost(now);
            return None;
        }
        let LeadershipAction::Heartbeat { ballot } = action else {
            let is_agreed = self.leadership.campaign_if_agreed();
            return Some(if is_agreed { PaxosAction::Campaign } else { PaxosAction::RequestPreVotes });
        };
        let oldest = self.proposer.oldest(now);
        let is_stuck = oldest > STUCK_TIMEOUT && !context.deliveries().was_busy_within(now, STUCK_TIMEOUT);
        // The only voter has no successor, and would only propose its commands a second time.
        if context.config.voters.len() > 1 && (context.log.hangs(STUCK_TIMEOUT) || is_stuck) {
            tracing::warn!(?oldest, "this leader steps down: its disk or its appends are stuck");
        } else if context.log.durable(Mirror::ballot) <= ballot {
            return Some(PaxosAction::SendHeartbeats { ballot });
        }
        // Unless it is stuck, this node promised a greater ballot, and the voters that did so no longer follow it.
        self.step_down(now);
        None
    }

    /// Returns whether this node has no leader either.
    pub(super) fn on_pre_vote_request(&mut self, now: Instant, from: PeerId) -> bool {
        self.leadership.on_pre_vote_request(now, from)
    }

    pub(super) fn on_campaign_request(&mut self, now: Instant) {
        self.leadership.on_campaign_request(now);
    }

    /// Returns whether a majority now agrees that there is no leader.
    pub(super) fn on_pre_vote_answer(&mut self, now: Instant, peer: PeerId, agrees: bool) -> bool {
        if !agrees {
            self.leadership.on_pre_vote_denied(now, peer);
        }
        agrees && self.leadership.on_pre_vote_granted(peer)
    }

    pub(super) fn on_pre_vote_over(&mut self, now: Instant) {
        self.leadership.on_pre_vote_over(now);
    }

    pub(super) fn on_disconnected(&mut self, now: Instant, peer: PeerId) {
        self.leadership.on_disconnected(now, peer);
    }

    /// Handles a heartbeat. Returns `None` if it does not count, or else whether it is the first one of a new term.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Instant,
        context: &EpochContext,
        from: PeerId,
        ballot: Ballot,
        promised: Ballot,
    ) -> Option<bool> {
        if context.config.voters.owner(ballot) != Some(&from) || context.observe_peer_ballot(ballot).is_err() {
            return None;
        }
        if self.handover.is_some() && ballot > context.constraints().ballot() {
            // The new leader sent this. No append is in flight that would reveal the greater ballot, so step down here.
            self.step_down(now);
        }
        let before = self.leadership.last_ballot();
        self.leadership.on_heartbeat(now, from, ballot, promised).then(|| before != self.leadership.last_ballot())
    }

    pub(super) fn on_heartbeat_answer(&mut self, now: Instant, context: &EpochContext, peer: PeerId, promised: Ballot) {
        let votes = context.config.voters.position(&peer).is_some();
        // An implausible ballot is ignored: otherwise one lying voter could depose this leader.
        if votes
            && context.observe_peer_ballot(promised).is_ok()
            && self.leadership.on_heartbeat_answer(now, peer, promised)
        {
            // The voter promised a greater ballot. It accepts proposals of this node again only after a campaign with
            // an even greater one.
            self.step_down(now);
        }
    }

    /// Whether this node is a candidate that has neither a campaign nor an append in flight (D12).
    pub(super) fn may_campaign(&self) -> bool {
        !self.campaign_in_flight && self.leadership.role() == LeadershipRole::Candidate && self.proposer.open() == 0
    }

    pub(super) fn campaign(&mut self, now: Instant, context: &Arc<EpochContext>) {
        if !self.may_campaign() || self.campaign_after.is_some_and(|after| now < after) {
            return;
        }
        let Some(instance) = &self.instance else { return };
        self.campaign_in_flight = true;
        self.leadership.on_campaign_begun();
        let (context, appender, entries) = (Arc::clone(context), instance.appender(), Arc::clone(&self.entries));
        let instance = self.instance_number;
        self.reporter.spawn(async move {
            Report::Elected { instance, outcome: election::run(&context, &appender, &entries).await }
        });
    }

    /// Whether a report with this number belongs to the running instance.
    pub(super) fn is_current(&self, instance_number: u64) -> bool {
        instance_number == self.instance_number
    }

    /// Handles the end of a campaign. Returns `true` if this node has lost it and follows again.
    pub(super) fn on_campaign_ended(&mut self, now: Instant, outcome: Result<Ballot, AppendOutcome>) -> bool {
        self.campaign_in_flight = false;
        self.campaign_after = None;
        match outcome {
            // The other voters have not entered the epoch yet in which this node is to lead first.
            Err(AppendOutcome::NoQuorum) if self.leadership.awaits_epoch(now) => {
                self.campaign_after = Some(now + FIRST_CAMPAIGN_PAUSE);
            }
            Ok(ballot) if self.leadership.on_elected(now, ballot) => {
                tracing::info!(ballot, "this node is the leader");
                self.proposer.lead();
                self.submitter.resend_all();
            }
            lost => {
                tracing::debug!(?lost, "the campaign failed");
                self.leadership.on_lost(now);
                return true;
            }
        }
        false
    }

    /// Stops leading. Appends in flight still return later.
    fn step_down(&mut self, now: Instant) {
        if self.leads() {
            tracing::info!("this node is no longer the leader");
            self.leadership.on_lost(now);
            self.proposer.step_down();
            self.end_move();
            self.submitter.resend_all();
        }
    }

    /// On the leader: moves this node's commands into the queue, and the queue into rounds.
    pub(super) fn lead(&mut self, now: Instant, context: &Arc<EpochContext>, peers: &Peers) {
        self.handover.take_if(|handover| handover.has_move_failed(now, self.pace));
        // The chosen successor cannot catch up beyond a failed round, so that one is closed first.
        if self.handover.is_some() && !self.proposer.has_failed_round() {
            return self.hand_over(context, peers);
        }
        if !self.leadership.has_quorum(now) {
            if !self.pace.majority_answers {
                // Commands that may have been proposed keep waiting for their outcome; all others fail now.
                self.submitter.fail_unproposed();
            }
            return;
        }
        self.queue_local_commands(now, context);
        let Some(instance) = &self.instance else { return };
        while let Some(ticket) = self.proposer.next(now, &self.entries) {
            let (appender, instance) = (instance.appender(), self.instance_number);
            self.reporter.spawn(async move {
                let appended = appender.append(ticket.entry).await;
                Report::AppendOutcome { instance, ticket: ticket.number, appended }
            });
        }
    }

    pub(super) fn on_appended(&mut self, now: Instant, ticket: u64, appended: AppendOutcome) {
        if !self.proposer.on_appended(now, ticket, appended) {
            self.step_down(now);
        }
    }

    fn queue_local_commands(&mut self, now: Instant, context: &EpochContext) {
        // Commands that arrive while this epoch is being sealed are proposed in the next one.
        if self.proposer.is_sealing() || is_store_lagging(context) {
            return;
        }
        loop {
            let outgoing = self.submitter.take(now, COMMANDS_MAX, BATCH_BYTES);
            if outgoing.is_empty() {
                return;
            }
            if self.proposer.push(outgoing.iter().map(|outgoing| outgoing.command.clone())).is_err() {
                self.submitter.requeue(&outgoing);
                return;
            }
        }
    }

    /// Queues the commands that another node has forwarded.
    pub(super) fn on_forward(&mut self, now: Instant, context: &EpochContext, commands: Vec<Bytes>) -> ForwardAnswer {
        if self.is_stopping() || !self.leads() {
            return ForwardAnswer::NotLeader;
        }
        if !self.leadership.has_quorum(now) {
            return if self.pace.majority_answers { ForwardAnswer::Overloaded } else { ForwardAnswer::NoQuorum };
        }
        if self.proposer.is_sealing() || is_store_lagging(context) {
            return ForwardAnswer::Overloaded;
        }
        let bytes_max = context.config.entry_bytes_max;
        // No voter would accept an entry above the size limit, so its round would stay open forever.
        let fits = |command: &Bytes| single_command_body_bytes(command.len()) <= bytes_max;
        if commands.len() > COMMANDS_MAX || !commands.iter().all(fits) {
            return ForwardAnswer::Overloaded;
        }
        // A command that does not decode would make its whole entry void.
        let Ok(commands) = commands.into_iter().map(EncodedCommand::check).collect::<Result<Vec<_>, _>>() else {
            return ForwardAnswer::Overloaded;
        };
        // Only the leader itself proposes seals.
        if commands.iter().any(EncodedCommand::is_seal) {
            return ForwardAnswer::Overloaded;
        }
        match self.proposer.push(commands.into_iter()) {
            Ok(()) => ForwardAnswer::Taken,
            Err(_) => ForwardAnswer::Overloaded,
        }
    }

    /// Proposes the seal that `due_seal` returns, if this node leads and the epoch is not being sealed yet.
    pub(super) fn seal_if(&mut self, context: &EpochContext, due_seal: impl FnOnce() -> Option<Seal>) {
        let may_seal = self.leads() && !self.campaign_in_flight && !self.proposer.is_sealing();
        if may_seal
            && !context.may_be_sealed()
            && let Some(seal) = due_seal()
        {
            self.proposer.seal(Batch::seal(seal));
        }
    }

    /// Begins to stop this node.
    pub(super) fn begin_handover(&mut self, now: Instant, context: &EpochContext, stop_request: Option<Control>) {
        self.submitter.retire();
        let preferred = context.commit_delay.last_hurried();
        context.config.voters.iter().for_each(|voter| context.commit_delay.hurry(now, *voter));
        let seeks_successor = self.leads() && self.leadership.has_quorum(now) && context.config.voters.len() > 1;
        // Drops the queued commands: their senders resend them to the next leader.
        self.proposer.step_down();
        self.handover = Some(Handover::for_stop(now, self.pace, stop_request, seeks_successor, preferred));
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.handover.as_ref().is_some_and(|handover| handover.target().is_none())
    }

    /// Begins to hand the leadership to this voter. Returns `false` while another handover runs.
    pub(super) fn move_leadership(&mut self, now: Instant, to: PeerId) -> bool {
        self.handover.get_or_insert_with(|| Handover::for_move(now, self.pace, to)).target() == Some(to)
    }

    pub(super) fn hands_over(&self) -> bool {
        self.handover.is_some()
    }

    fn end_move(&mut self) {
        self.handover.take_if(|handover| handover.target().is_some());
    }

    /// Returns the handover once this node may stop.
    pub(super) fn take_finished_handover(&mut self, now: Instant, context: &EpochContext) -> Option<Handover> {
        // The only voter has no successor that would finish its open rounds, and tools read only its store.
        let has_open_rounds = self.is_stopping()
            && self.leads()
            && context.config.voters.len() == 1
            && (self.proposer.open() > 0 || context.replica.applied() < context.decided());
        self.handover.take_if(|handover| {
            if handover.target().is_some() || (has_open_rounds && now < handover.deadline()) {
                return false;
            }
            let other_leads = self.leadership.leader(now).is_some_and(|leader| leader != context.config.me);
            handover.is_over(now, other_leads, self.submitter.waiting())
        })
    }

    fn hand_over(&mut self, context: &Arc<EpochContext>, peers: &Peers) {
        let LeadershipRole::Leader { ballot } = self.leadership.role() else { return };
        let Some(handover) = &mut self.handover else { return };
        let voters = context.config.voters.iter().filter(|peer| **peer != context.config.me && peers.has_greeted(peer));
        let voters = voters.filter_map(|peer| Some((*peer, *peers.connected().get(peer)?)));
        if let Some(action) = handover.poll(self.proposer.open(), context.decided(), voters) {
            action.start(context, ballot, self.leadership.timing().answer_timeout(), &self.reporter);
        }
    }

    pub(super) fn on_log_synced(&mut self) {
        self.handover.iter_mut().for_each(Handover::on_log_synced);
    }

    pub(super) fn on_succession_answer(&mut self, agrees: bool) {
        self.handover.iter_mut().for_each(|handover| handover.on_answer(agrees));
    }

    /// Returns whether this node succeeds the leader that asks. It agrees only if it follows that leader under that
    /// ballot. The request replaces no vote: a normal campaign follows.
    pub(super) fn on_leadership_transfer(
        &mut self,
        now: Instant,
        context: &EpochContext,
        from: PeerId,
        ballot: Ballot,
    ) -> bool {
        let promised = context.log.durable(Mirror::ballot);
        self.instance.is_some()
            && self.handover.is_none()
            && context.config.voters.owner(ballot) == Some(&from)
            && self.leadership.on_leadership_transfer(now, from, ballot, promised)
    }
}
