//! The steps that involve several parts of the consensus task: it handles reports, sends heartbeats, moves commands
//! forward, and catches up.

use libp2p::PeerId;

use super::ConsensusTask;
use super::fetch::AfterFetch;
use super::integrity::Integrity;
use super::paxos::PaxosAction;
use super::peers::NodeProgress;
use super::report::Report;
use super::retention::{is_store_lagging, write_buffer_bytes};
use crate::consensus::flush_schedule::is_buffer_full;
use crate::consensus::message::HeartbeatRequest;
use crate::error::{Error, Result};
use crate::machine::Machine;
use crate::tasks::time::Instant;

impl ConsensusTask {
    pub(super) async fn on_report(&mut self, now: Instant, report: Report) -> Result<()> {
        let context = &self.context;
        match report {
            Report::Elected { instance, outcome } if self.paxos.is_current(instance) => {
                self.fetch.on_campaign_over();
                if self.paxos.on_campaign_ended(now, outcome) {
                    self.fetch.on_progress(now, context);
                }
            }
            Report::AppendOutcome { instance, ticket, appended } if self.paxos.is_current(instance) => {
                self.paxos.on_appended(now, ticket, appended);
            }
            Report::Elected { .. } | Report::AppendOutcome { .. } => {}
            Report::HeartbeatAnswered { epoch, peer, promised, applied, durable, checkpoints, clock_ms }
                if epoch == context.config.epoch =>
            {
                self.snapshot_server.on_applied(peer, applied);
                context.deliveries().on_reached(now, &peer, applied, context.decided());
                self.peers.on_heartbeat_answer(context, peer, NodeProgress { applied, durable, at: now, clock_ms });
                self.paxos.on_heartbeat_answer(now, context, peer, promised);
                if self.integrity.on_checkpoints(context, &self.peers, peer, checkpoints) {
                    self.check_integrity()?;
                }
            }
            Report::PreVoteAnswered { epoch, peer, agrees } if epoch == context.config.epoch => {
                if self.paxos.on_pre_vote_answer(now, peer, agrees) {
                    self.start_election(now);
                }
            }
            Report::PreVoteOver { epoch } if epoch == context.config.epoch => self.paxos.on_pre_vote_over(now),
            Report::HeartbeatAnswered { .. } | Report::PreVoteAnswered { .. } | Report::PreVoteOver { .. } => {}
            Report::Probed { peer, condition } => self.probes.on_condition(now, peer, condition),
            Report::LogSynced => self.paxos.on_log_synced(),
            Report::SuccessionAnswered { agrees } => self.paxos.on_succession_answer(agrees),
            Report::Forwarded { leader_number, outgoing, answer } => {
                self.forwarder.on_answer(now, leader_number, &outgoing, answer);
            }
            Report::Confirmed { number, peer, promise } => self.reads.on_confirmed(now, context, number, peer, promise),
            Report::Indexed { number, answer } => self.reads.on_indexed(now, context, number, answer),
            Report::Greeted { peer, greeting } => {
                self.on_greeting(peer, &greeting)?;
                self.identity.on_start_recorded(peer);
            }
            Report::Fetched(fetched) => match self.fetch.on_fetched(now, context, &self.peers, fetched)? {
                AfterFetch::Ignore => {}
                AfterFetch::FetchSnapshot(peer) => self.fetch_snapshot(peer),
                AfterFetch::ResumeCampaign => self.start_election(now),
                AfterFetch::Removed { as_of } if self.membership.was_admitted_after(as_of) => {}
                AfterFetch::Removed { .. } => {
                    self.identity.store().depart()?;
                    return Err(Error::Removed);
                }
            },
            Report::Exported { peer, export } => self.snapshot_server.on_exported(now, peer, export),
            Report::Withdrawn => self.snapshot_server.on_withdrawn(),
            Report::ChunkRead { bad } => self.snapshot_server.on_chunk_read(bad),
            Report::BuiltSnapshot(built) => match self.installer.on_fetched(now, built) {
                Some(retry_at) => self.fetch.end(retry_at),
                None => self.install_if_ready(now),
            },
            Report::Installed(installed) => self.on_installed(now, *installed?)?,
            Report::Expired { succeeded, removed } => {
                self.chores.on_expired(now, succeeded, removed);
                if self.paxos.leads() {
                    self.chores.expire(now, context, &self.peers)?;
                }
            }
            Report::RequestsAged { succeeded } => {
                self.chores.on_requests_aged(now, succeeded);
                if self.paxos.leads() {
                    self.chores.age_requests(now, context, &self.peers)?;
                }
            }
            Report::RemovalStep { succeeded } => {
                self.chores.on_removal_step(now, succeeded);
                if self.paxos.leads() {
                    self.chores.remove(now, context)?;
                }
            }
            Report::Upgraded { succeeded } => {
                self.chores.on_upgraded(now, succeeded);
                if self.paxos.leads() {
                    self.chores.upgrade(now, context, &self.peers);
                }
            }
            Report::Announced => self.chores.on_announced(now),
            Report::Flushed => {
                self.end_flush().await?;
                self.prune_log();
                self.flush_if_full();
            }
        }
        Ok(())
    }

    /// Performs the action of the leadership that is due: starts a pre-vote or a campaign, or sends heartbeats.
    pub(super) fn act(&mut self, now: Instant) {
        let context = &self.context;
        match self.paxos.poll(now, context) {
            Some(PaxosAction::RequestPreVotes) => self.peers.request_pre_votes(context),
            Some(PaxosAction::Campaign) => self.start_election(now),
            Some(PaxosAction::SendHeartbeats { ballot }) => {
                let synced_by_all_round = self.retention.count_synced_by_all(context, &self.peers);
                let (comparison, decided) = (self.integrity.comparison(), context.decided());
                let synced_rounds = self.retention.voters_durable_rounds(context, &self.peers);
                self.identity.record_progress(now, context, &synced_rounds);
                let heartbeat =
                    HeartbeatRequest::Heartbeat { ballot, decided, synced_by_all_round, comparison, synced_rounds };
                self.peers.send_heartbeats(context, heartbeat);
            }
            None => {}
        }
    }

    /// Starts a campaign as soon as no append of this node is in flight and this node is not missing decided rounds.
    pub(super) fn start_election(&mut self, now: Instant) {
        if !self.paxos.may_campaign() {
            return;
        }
        if self.fetch.delays_campaign(now, &self.context) {
            return self.start_fetch(now);
        }
        self.paxos.campaign(now, &self.context);
    }

    /// Moves commands and reads forward: from the handle to the leader, and from the leader's queue into rounds.
    pub(super) fn pump(&mut self, now: Instant) {
        self.forwarder.clear_expired_pause(now);
        self.start_election(now);
        if self.paxos.leads() {
            self.paxos.lead(now, &self.context, &self.peers);
        } else if let Some(leader) = self.paxos.leadership().leader(now) {
            // While the log is paused this node applies nothing, so it could not report the outcome of a command.
            if !self.retention.is_disk_full() {
                self.forwarder.forward(now, &self.context, leader);
            }
        }
        self.reads.pump(now, &self.context, self.paxos.leadership(), self.paxos.majority_answers());
        if self.fetch.due().is_some_and(|due| due <= now) {
            self.start_fetch(now);
        }
    }

    /// Asks a peer for the rows after the last applied round. A node that rebuilds its records fetches a snapshot.
    pub(super) fn start_fetch(&mut self, now: Instant) {
        if self.fetch.is_running() || self.installer.awaits_snapshot() {
            return;
        }
        if self.integrity.is_rebuilding() {
            if let Some(peer) = self.peers.available(&self.context).first() {
                self.fetch_snapshot(*peer);
            }
            return;
        }
        // Only the Paxos instance may apply a voter's rows. A fetch that began without one could still be applying rows
        // when the instance starts.
        let acceptor = self.paxos.acceptor();
        let awaits_instance = self.identity.votes() && acceptor.is_none();
        if self.retention.is_disk_full() || is_store_lagging(&self.context) || awaits_instance {
            return self.fetch.pause(now);
        }
        self.fetch.start(now, &self.context, &self.peers, self.paxos.leadership().leader(now), acceptor);
    }

    /// Fetches a snapshot from `first`, or else from any other peer.
    fn fetch_snapshot(&mut self, first: PeerId) {
        let mut peers = vec![first];
        peers.extend(self.peers.available(&self.context).into_iter().filter(|other| *other != first));
        self.installer.fetch(&self.context, peers, self.integrity.is_rebuilding());
    }

    /// Installs the fetched snapshot once no flush runs.
    fn install_if_ready(&mut self, now: Instant) {
        let Some(snapshot) = self.installer.built().filter(|_| !self.retention.is_flushing()) else { return };
        let rebuilds = self.integrity.is_rebuilding();
        if self.installer.discard_if_outdated(self.context.replica.applied(), rebuilds) {
            return self.fetch.end(now);
        }
        // D8: stopping the instance ends all its appends and votes. Its promises and acceptances are in the log.
        self.paxos.suspend(now);
        self.installer.install(&self.context, snapshot, rebuilds, self.retention.stopping());
    }

    /// Continues with the state of the snapshot. That ends a rebuild: this node becomes a normal member again.
    fn on_installed(&mut self, now: Instant, machine: Machine) -> Result<()> {
        self.retention.on_snapshot_installed(machine.applied());
        self.context.replica.replace_with(machine);
        self.installer.on_installed();
        self.fetch.end(now);
        if self.integrity.is_rebuilding() {
            self.identity.store().release()?;
            self.integrity = Integrity::default();
            tracing::info!(round = self.context.replica.applied(), "this node has rebuilt its records");
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) {
        if !self.installer.is_installing() {
            self.retention.flush(Instant::now(), &self.context);
        }
    }

    /// A small write buffer may fill several times between two runs of the housekeeping.
    pub(super) fn flush_if_full(&mut self) {
        let unflushed = self.context.replica.machine().store().unflushed();
        if is_buffer_full(unflushed, write_buffer_bytes(&self.context)) {
            self.flush();
        }
    }

    pub(super) fn prune_log(&mut self) {
        // A fast writer causes several flushes between two heartbeats.
        if self.paxos.leads() {
            self.retention.count_synced_by_all(&self.context, &self.peers);
        }
        self.retention.prune(&self.context, self.snapshot_server.retained_after());
    }

    /// Waits for the running flush and completes it.
    pub(super) async fn end_flush(&mut self) -> Result<()> {
        if self.retention.end_flush(&self.context).await? {
            self.install_if_ready(Instant::now());
        }
        Ok(())
    }
}
