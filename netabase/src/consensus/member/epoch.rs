//! Changes of the epoch, and the nodes that take part in the current one.
//!
//! ```text
//! seal applied ─▶ stop the Paxos instance ─▶ log enters the next epoch ─▶ new context ─▶ new instance (voters only)
//! ```
//!
//! Invariants:
//! - The instance of the old epoch is stopped, and everything that it sent to the log is durable or refused, before
//!   this node sends any message of the new epoch.
//! - Every message carries the number of its epoch.
//! - A node that belongs to no later epoch keeps serving its rows until a majority of the next epoch's voters has
//!   entered it.

use std::sync::Arc;

use libp2p::PeerId;

use super::{ConsensusTask, Handshakes, copy_error, fetch};
use crate::collections::HashMap;
use crate::command::MemberId;
use crate::consensus::addresses::member_id;
use crate::consensus::id::{Epoch, Incarnation, Voters};
use crate::consensus::leadership::Leadership;
use crate::error::{Error, Result};
use crate::machine::{Roster, Voter};
use crate::tasks::time::Instant;

/// Converts a member id to a peer id; `None` if it is invalid.
pub(crate) fn peer_of(member: &MemberId) -> Option<PeerId> {
    PeerId::from_bytes(member.as_bytes()).ok()
}

/// The voters of the roster's epoch.
pub(crate) fn voters_of(roster: &Roster) -> Voters {
    Voters::new(roster.voters.iter().filter_map(|voter| peer_of(&voter.id)).collect())
}

/// The incarnation of each voter's directory, as the last seal names it.
pub(crate) fn incarnations_in(roster: &Roster) -> HashMap<PeerId, Incarnation> {
    let incarnations = |voter: &Voter| Some((peer_of(&voter.id)?, Incarnation(voter.vote_log?.incarnation)));
    roster.voters.iter().filter_map(incarnations).collect()
}

impl ConsensusTask {
    /// Enters a new epoch if a seal was applied, and tells the network which peers are members.
    pub(super) async fn follow_roster(&mut self) -> Result<()> {
        // A paused log cannot record the new epoch: try again once it has room.
        if !self.roster.has_changed().unwrap_or(false) || self.context.log.is_paused() {
            return Ok(());
        }
        let roster = Arc::clone(&self.roster.borrow_and_update());
        self.just_admitted &= roster.member(&member_id(&self.context.config.me)).is_none();
        if Epoch(roster.epoch) != self.context.config.epoch {
            self.enter(&roster).await?;
        }
        self.allow_peers(&roster);
        Ok(())
    }

    /// Tells the network which peers may connect, and where to dial them.
    pub(super) fn allow_peers(&self, roster: &Roster) {
        let (peers, restricted_peers) = (self.addresses.members(roster), self.addresses.restricted_peers(roster));
        self.context.network.set_allowed_peers(peers, &restricted_peers);
    }

    async fn enter(&mut self, roster: &Roster) -> Result<()> {
        let now = Instant::now();
        self.context.stop_voting();
        self.stop_instance();
        self.reads.restart_unless(None);
        let Ok(log) = self.context.log.enter(Epoch(roster.epoch), roster.sealed).await else {
            if self.context.log.is_paused() {
                self.roster.mark_changed();
                return Ok(());
            }
            let failure = self.context.log.failure();
            return Err(failure.map_or(Error::ShutDown, |failure| copy_error(&failure)));
        };
        let voters = voters_of(roster);
        let me = self.context.config.me;
        self.context.replica.enter(log.clone());
        let own = self.context.config.own_incarnations;
        let next = self.context.next_epoch(own.in_epoch(roster, me), voters.clone(), incarnations_in(roster), log);
        self.context = Arc::new(next);
        self.votes = own.votes(roster, me, self.own.resets);
        self.leadership = Leadership::new(self.timing, me, voters, now, crate::entropy::fraction);
        // If this node is to lead first but has no vote, because it lost its directory, it must not wait for itself.
        let first = roster.first.as_ref().and_then(peer_of);
        if let Some(first) = first.filter(|first| *first != me || self.votes) {
            self.leadership.begin_epoch(now, first);
        }
        self.handshakes = Handshakes::default();
        self.entered_voters.clear();
        self.fetch = fetch::Fetch::default();
        tracing::info!(epoch = roster.epoch, round = roster.sealed, votes = self.votes, "entered a new epoch");
        self.start_instance().await?;
        self.submitter.resend_all();
        self.greet_again();
        Ok(())
    }

    /// The nodes that have, or had, a copy of the data: this node exchanges greetings with them and asks them for rows.
    pub(super) fn nodes(&self) -> Vec<PeerId> {
        let mut nodes = self.holders();
        nodes.extend(self.context.replica.roster().departed().filter_map(peer_of));
        nodes.extend(self.addresses.bootstrap().filter(|peer| *peer != self.context.config.me));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// The other nodes that should have a copy of the data: member nodes and voters.
    pub(super) fn holders(&self) -> Vec<PeerId> {
        let roster = self.context.replica.roster();
        let members = roster.members().filter(|(_, member)| member.role.is_node()).map(|(member, _)| member);
        let voters = roster.voters.iter().map(|voter| &voter.id);
        let mut holders: Vec<PeerId> = members.chain(voters).filter_map(peer_of).collect();
        holders.sort_unstable();
        holders.dedup();
        holders.retain(|peer| *peer != self.context.config.me);
        holders
    }

    /// The receivers of this leader's heartbeats: all nodes with a copy, and removed members that are still connected
    /// and may not know it.
    pub(super) fn heartbeat_receivers(&self) -> Vec<PeerId> {
        let roster = self.context.replica.roster();
        let gone = roster.departed().filter_map(peer_of).filter(|peer| self.context.network.is_connected(*peer));
        let mut heartbeat_receivers = self.holders();
        heartbeat_receivers.extend(gone);
        heartbeat_receivers
    }

    /// Records that a voter has entered this epoch.
    pub(super) fn on_voter_entered(&mut self, peer: PeerId) {
        if self.context.config.voters.position(&peer).is_some() {
            self.entered_voters.insert(peer);
        }
    }

    /// Whether a majority of the voters has entered this epoch, so that earlier epochs are closed for good.
    pub(super) fn is_entered_by_majority(&self) -> bool {
        let voters = &self.context.config.voters;
        let mine = usize::from(self.votes && voters.position(&self.context.config.me).is_some());
        self.entered_voters.len() + mine >= voters.majority()
    }

    /// Whether this node was removed from the cluster, and no other node needs its rows any more.
    pub(super) fn is_removal_complete(&self) -> bool {
        let me = member_id(&self.context.config.me);
        let roster = self.context.replica.roster();
        // A node that was admitted again may not have applied that round yet.
        let knows_all = !self.just_admitted && self.context.replica.applied() >= self.context.fetch_target();
        roster.has_left(&me) && !roster.is_voter(&me) && self.is_entered_by_majority() && knows_all
    }
}
