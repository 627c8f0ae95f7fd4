//! The members of the cluster, and changes of the membership that a node's handle requests.
//!
//! Invariants:
//! - An invite is in the log, and applied here, before it is returned.
//! - When `remove_member` returns, the removed voter is no longer needed.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use super::Node;
use super::leaving::Leaving;
use super::thread::NodeThread;
use crate::cluster::{Invite, Role};
use crate::command::{Action, InviteHash, MemberRole, MembershipChange, MembershipRefusal};
use crate::consensus::{Addresses, LeaderRequest, LocalStatus, Replica, member_id, peer_of};
use crate::error::{Error, Result};
use crate::eventual::ClusterNodes;
use crate::network::Identity;
use crate::tasks::time;

/// How long objections of the leader are ignored: a new leader may object only because some members have not answered
/// yet.
const OBJECTION_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The interval at which the leader is asked.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(crate) struct Membership<'n> {
    pub(super) node: &'n Node,
    pub(super) identity: &'n Identity,
    pub(super) addresses: &'n Addresses,
    pub(super) thread: &'n NodeThread,
}

impl Membership<'_> {
    pub(crate) async fn invite(self, role: Role) -> Result<Invite> {
        let invite = self.issue(role, Invite::LASTS)?;
        let expires_at_ms = invite.expires_at_ms();
        self.change(MembershipChange::Invite { hash: invite.hash()?, role: role.into(), expires_at_ms }).await?;
        Ok(invite)
    }

    pub(crate) async fn shared_invite(self, role: Role, lasts: Duration) -> Result<Invite> {
        if MemberRole::from(role).is_node() {
            let reason = format!("each {role} needs its own invite: use `invite`");
            return Err(Error::InvalidCall { call: "shared_invite", reason });
        }
        let first_to_expire = self.node.replica()?.roster().shared_invite_to_replace();
        match first_to_expire {
            Some((expires_at_ms, hash)) if Invite::has_expired(expires_at_ms) => self.revoke(hash).await?,
            Some(_) => return Err(MembershipRefusal::TooManySharedInvites.into_error()),
            None => {}
        }

        let invite = self.issue(role, lasts)?.into_shared(self.identity)?;
        let expires_at_ms = invite.expires_at_ms();
        self.change(MembershipChange::SharedInvite { hash: invite.hash()?, role: role.into(), expires_at_ms }).await?;
        Ok(invite)
    }

    pub(crate) fn check_reachable(self) -> Result<()> {
        if self.member_addresses()?.iter().all(|(_, addresses)| addresses.is_empty()) {
            return Err(Error::Configuration {
                option: "listen",
                reason: "no member listens on an address, so a new member could not connect: start this node with \
                         `.listen(\"/ip4/127.0.0.1/tcp/4001\")` or another address"
                    .into(),
            });
        }
        Ok(())
    }

    fn issue(self, role: Role, lasts: Duration) -> Result<Invite> {
        Invite::issue_now(self.identity, self.node.cluster(), role, self.member_addresses()?, lasts)
    }

    pub(crate) async fn revoke(self, hash: InviteHash) -> Result<()> {
        self.change(MembershipChange::Revoke { hash }).await
    }

    pub(crate) async fn remove_member(self, member: PeerId) -> Result<()> {
        let leaving = Leaving { node: self.node };
        match leaving.remove_keeping_records(member).await {
            // This node stopped because of its removal before the call returned. It need not have applied that round.
            Err(_) if member == self.node.peer_id() && matches!(self.node.failure(), Some(Error::Removed)) => Ok(()),
            result => result,
        }
    }

    pub(super) async fn remove_and_wait(self, member: PeerId) -> Result<()> {
        self.ask_leader(LeaderRequest::CheckLeave(member)).await?;
        let id = member_id(&member);
        self.change(MembershipChange::Remove { member: id.clone() }).await?;
        let replica = self.node.replica()?;
        // The removed voter votes until the seal is applied. Then a majority of the next voters must have entered the
        // new epoch.
        let is_done = |local_status: &LocalStatus| {
            let roster = replica.roster();
            roster.has_left(&id) && roster.epoch == local_status.epoch.0 && local_status.entered_by_majority
        };
        self.node.wait_until(self.node.follow(), self.change_timeout(), is_done).await
    }

    pub(crate) async fn move_leader(self, to: PeerId) -> Result<()> {
        self.ask_leader(LeaderRequest::MoveTo(to)).await?;

        let has_moved = |local_status: &LocalStatus| local_status.working_leader() == Some(to);
        self.node.wait_until(self.node.follow(), self.change_timeout(), has_moved).await
    }

    /// Returns how long a change of the leader or of the voters may take.
    fn change_timeout(self) -> Duration {
        self.node.program().request_timeout.saturating_add(self.node.submitter().patience.for_several_rounds())
    }

    /// Waits until there is a leader, and returns its verdict.
    pub(super) async fn ask_leader(self, request: LeaderRequest) -> Result<()> {
        let began = time::now();
        let mut interval = time::interval(RETRY_INTERVAL);
        loop {
            interval.tick().await;
            let verdict = self.thread.ask_leader(request).await;
            match verdict.ok_or_else(|| self.node.failure().unwrap_or(Error::ShutDown))? {
                Err(Error::NoQuorum) if time::now() - began < self.change_timeout() => {}
                Err(Error::InvalidCall { .. }) if time::now() - began < OBJECTION_GRACE_PERIOD => {}
                verdict => return verdict,
            }
        }
    }

    /// Admits a peer that has no invite.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn admit(self, peer: PeerId, role: Role) -> Result<()> {
        let hash = crate::entropy::bytes();
        self.change(MembershipChange::Invite { hash, role: role.into(), expires_at_ms: u64::MAX }).await?;
        self.change(MembershipChange::Admit { hash, member: member_id(&peer) }).await
    }

    async fn change(self, change: MembershipChange) -> Result<()> {
        self.node.submit(Action::from(change)).await
    }

    /// Returns all nodes with their addresses; for this node, those on which it listens now.
    pub(crate) fn member_addresses(self) -> Result<Vec<(PeerId, Vec<Multiaddr>)>> {
        let mut nodes = self.addresses.nodes_from(self.node.network(), &self.node.replica()?.roster());
        // The holder of an invite tries the nodes in this order.
        nodes.sort_by_key(|(peer, addresses)| (*peer != self.node.peer_id(), addresses.is_empty()));
        Ok(nodes)
    }
}

impl ClusterNodes for Replica {
    fn contains(&self, peer: PeerId) -> bool {
        self.roster().member(&member_id(&peer)).is_some_and(|member| member.role.is_node())
    }

    fn list(&self) -> Vec<PeerId> {
        let roster = self.roster();
        roster.nodes().filter_map(|(id, _)| peer_of(id)).collect()
    }

    fn has_client(&self, peer: PeerId) -> bool {
        self.roster().member(&member_id(&peer)).is_some_and(|member| member.role == MemberRole::Client)
    }
}

impl From<Role> for MemberRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Voter => MemberRole::Voter,
            Role::Learner => MemberRole::Learner,
            Role::Client => MemberRole::Client,
            Role::Reader => MemberRole::Reader,
            Role::Admin => MemberRole::Admin,
        }
    }
}
