//! Seals: the leader ends the epoch when the roster demands other voters than the current ones, and those are ready.
//!
//! Invariants:
//! - A seal is proposed only if a majority of the new voters is connected and lags by at most [`LAG_ROUNDS_MAX`]
//!   rounds.
//! - The same holds for every node that gains a vote.
//! - Nodes without an address become voters one at a time, and only while they stay less than a majority.
//! - After the seal was proposed, no command is accepted in this epoch.

use std::time::Duration;

use libp2p::PeerId;

use super::ConsensusTask;
use super::epoch::peer_of;
use crate::command::{Batch, MemberId, Seal};
use crate::consensus::addresses::has_room_for_unreachable_voter;
use crate::consensus::id::{Ballot, Round};
use crate::consensus::leadership::LeadershipRole;
use crate::machine::Voter;
use crate::tasks::time::Instant;

/// Maximum lag of a node that counts as up to date, in rounds.
const LAG_ROUNDS_MAX: Round = 256;

/// The progress of a node, as its last answer to a heartbeat reported it.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeProgress {
    pub(super) applied: Round,
    pub(super) durable: Round,
    pub(super) at: Instant,
    /// The time of the node's own clock.
    pub(super) clock_ms: u64,
}

impl ConsensusTask {
    /// Proposes a seal if the voters have to change and the new ones are ready.
    pub(super) fn seal_if_due(&mut self, now: Instant) {
        let LeadershipRole::Leader { .. } = self.leadership.role() else { return };
        if self.campaign_in_flight || self.proposer.is_sealing() || self.context.may_be_sealed() {
            return;
        }
        let roster = self.context.replica.roster();
        let Some(mut wanted) = roster.next_voters() else { return };
        let near = |member: &MemberId| peer_of(member).is_some_and(|peer| self.is_up_to_date(peer, now));
        // A node that gains a vote must be up to date, and the log must name its vote log: otherwise, another copy of
        // its directory could vote, too. A current voter may be down.
        let is_there = |voter: &Voter| voter.vote_log.is_some() && near(&voter.id);
        let unreachable = self.addresses.unreachable(&self.context.network, &roster);
        let mut has_room = has_room_for_unreachable_voter(&roster, &unreachable);
        wanted.retain(|voter| {
            let needs_room = unreachable.contains(&voter.id) && !roster.is_voter(&voter.id) && is_there(voter);
            !needs_room || std::mem::take(&mut has_room)
        });
        let gains = wanted.iter().any(|voter| roster.gains_vote(voter) && is_there(voter));
        let stays = |voter: &Voter| roster.is_voter(&voter.id) || is_there(voter);
        let voters: Vec<MemberId> = wanted.into_iter().filter(stays).map(|voter| voter.id).collect();
        let leaves = roster.voters.iter().any(|voter| !voters.contains(&voter.id));
        let changes = gains || leaves;
        if !changes || !is_majority(&voters, near) {
            return;
        }
        let Some(first) = self.select_first_candidate(&voters) else { return };
        let peers: Vec<PeerId> = voters.iter().filter_map(peer_of).collect();
        tracing::info!(epoch = roster.epoch, voters = ?peers, first = ?peer_of(&first), "sealing the epoch");
        self.proposer.seal(Batch::seal(Seal { epoch: roster.epoch, voters, first }));
    }

    /// Returns the reason why the cluster cannot do without this voter; `None` if it can.
    pub(super) fn objection_to_removing(&self, leaving: PeerId, now: Instant) -> Option<String> {
        let leaving = MemberId::new(leaving.to_bytes());
        let roster = self.context.replica.roster();
        if !roster.is_voter(&leaving) {
            return None;
        }
        let rest: Vec<MemberId> =
            roster.voters.iter().map(|voter| voter.id.clone()).filter(|voter| *voter != leaving).collect();
        let near = |member: &MemberId| peer_of(member).is_some_and(|peer| self.is_up_to_date(peer, now));
        // The state machine refuses to remove the only voter.
        if rest.is_empty() || is_majority(&rest, near) {
            return None;
        }
        let missing: Vec<String> =
            rest.iter().filter(|voter| !near(voter)).filter_map(peer_of).map(|peer| peer.to_string()).collect();
        Some(format!(
            "without it, the remaining voters have no working majority: start {} first, or invite another voter",
            missing.join(" and ")
        ))
    }

    /// Whether a node is connected, answers heartbeats, and lags by at most [`LAG_ROUNDS_MAX`] rounds.
    fn is_up_to_date(&self, peer: PeerId, now: Instant) -> bool {
        if peer == self.context.config.me {
            return true;
        }
        let applied = self.context.replica.applied();
        self.context.network.is_connected(peer)
            && self.progress.get(&peer).is_some_and(|progress| {
                progress.applied + LAG_ROUNDS_MAX >= applied
                    && now.saturating_duration_since(progress.at) < self.liveness_timeout()
            })
    }

    /// Selects the node that campaigns first in the next epoch: this leader, or else the most advanced new voter.
    fn select_first_candidate(&self, voters: &[MemberId]) -> Option<MemberId> {
        let me = MemberId::new(self.context.config.me.to_bytes());
        if voters.contains(&me) {
            return Some(me);
        }
        let applied = |voter: &&MemberId| {
            peer_of(voter).and_then(|peer| self.progress.get(&peer)).map(|progress| (progress.at, progress.applied))
        };
        voters.iter().max_by_key(applied).cloned()
    }

    pub(super) fn liveness_timeout(&self) -> Duration {
        2 * self.timing.election_timeout
    }

    /// Handles a node's answer to a heartbeat.
    pub(super) fn on_heartbeat_answer(&mut self, peer: PeerId, promised: Ballot, progress: NodeProgress) {
        self.snapshot_server.on_applied(peer, progress.applied);
        self.progress.insert(peer, progress);
        self.on_voter_entered(peer);
        let votes = self.context.config.voters.position(&peer).is_some();
        // An implausible ballot is ignored: otherwise one lying voter could depose this leader.
        if votes
            && self.context.observe_peer_ballot(promised).is_ok()
            && self.leadership.on_heartbeat_answer(progress.at, peer, promised)
        {
            // The voter promised a greater ballot. It accepts proposals of this node again only after a campaign with
            // an even greater one.
            self.step_down(progress.at);
        }
    }
}

fn is_majority(voters: &[MemberId], near: impl Fn(&MemberId) -> bool) -> bool {
    voters.iter().filter(|voter| near(voter)).count() > voters.len() / 2
}
