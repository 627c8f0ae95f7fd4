//! The roster: the replicated list of members, invites, and the voters of the current epoch.
//!
//! ```text
//! Invite ─▶ Admit ─▶ member (future voter) ─▶ Seal ─▶ voter ─▶ Remove ─▶ Seal ─▶ departed
//! ```
//! Invariants:
//! - The roster depends on the log alone. There is no clock here: the member that accepts an invite checks its expiry.
//! - `voters` changes only with a seal.
//! - Every list is bounded. `roster/room.rs` decides what is dropped.
//! - The roster is stored in the round that changes it (`roster/rows.rs`). Without a row, the founders are the
//!   roster.
//! - A voter votes with the vote log that it had announced before the seal. So a node that lost its vote log or its
//!   data directory has no vote in an epoch in which it may have voted before (D9, D14).

mod ord_map;
mod room;
mod rows;

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use self::ord_map::differing_keys;
use super::prepare::Programs;
use super::sessions::LogPosition;
use crate::command::{
    InviteHash, MemberId, MemberRole, MembershipChange, MembershipRefusal, Seal, UserTag, VOTERS_MAX, VoteLogId,
};
use crate::level::Level;
use crate::schema::{Catalog, RecordId};

/// Members that store the records: voters and learners.
const NODES_MAX: usize = 256;
/// Removed members that are kept, to inform them of their removal.
const DEPARTED_MAX: usize = 1_024;

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// The current role. A future voter has the role `Voter` already, but votes only after the next seal.
    pub role: MemberRole,
    pub addresses: Vec<String>,
    /// The vote log that it last announced.
    pub vote_log: Option<VoteLogId>,
    /// The newest version that it can read, per record type, and its protocol level.
    pub reads: BTreeMap<RecordId, u8>,
    /// For a client, the last report that it is in use.
    admitted: LogPosition,
}

/// A voter of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    pub id: MemberId,
    /// The vote log that counts in this epoch. `None` for a founder that has announced none: its peers accept the one
    /// that they met first.
    pub vote_log: Option<VoteLogId>,
}

/// An invite that was issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct IssuedInvite {
    role: MemberRole,
    expires_at_ms: u64,
    usage: InviteUsage,
    given: LogPosition,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum InviteUsage {
    Unused,
    UsedBy(MemberId),
    /// Any number of clients connect with it. It admits no member.
    Shared,
}

/// The roster as of one round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The epoch, and the round of the seal that started it (0 for the first epoch).
    pub epoch: u64,
    pub sealed: u64,
    /// The voters of this epoch, sorted by id.
    pub voters: Vec<Voter>,
    /// The voter that campaigns first. `None` in the first epoch.
    pub first: Option<MemberId>,
    #[serde(with = "ord_map")]
    members: OrdMap<MemberId, MemberInfo>,
    #[serde(with = "ord_map")]
    invites: OrdMap<InviteHash, IssuedInvite>,
    /// Removed members, with the log position of their removal.
    #[serde(with = "ord_map")]
    departed: OrdMap<MemberId, LogPosition>,
    /// The record types and versions with which the cluster was founded.
    founded: BTreeMap<RecordId, u8>,
    #[serde(skip)]
    fourth_level: FourthLevel,
    /// The members that are nodes.
    #[serde(skip)]
    nodes: BTreeSet<MemberId>,
    /// Whether the store has a row for each entry.
    #[serde(skip)]
    is_split: bool,
}

/// What protocol level 4 adds. It follows the rest in the row, unless it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FourthLevel {
    /// The clients that have stored their keys, with their users.
    #[serde(with = "ord_map")]
    lasting: OrdMap<MemberId, Option<UserTag>>,
    recall_secrets: BTreeMap<MemberId, [u8; 32]>,
}

impl Roster {
    /// Returns the roster of the founders, before any log entry. All of them have the given record types and versions.
    pub fn founded(voters: impl IntoIterator<Item = MemberId>, founded: BTreeMap<RecordId, u8>) -> Self {
        let beginning = LogPosition { round: 0, position: 0 };
        let (role, reads) = (MemberRole::Voter, &founded);
        let founder =
            || MemberInfo { role, addresses: Vec::new(), vote_log: None, reads: reads.clone(), admitted: beginning };
        let members: OrdMap<MemberId, MemberInfo> = voters.into_iter().map(|voter| (voter, founder())).collect();
        let voters = members.keys().map(|id| Voter { id: id.clone(), vote_log: None }).collect();
        Roster { voters, members, founded, ..Roster::default() }.with_list_of_nodes()
    }

    fn with_list_of_nodes(mut self) -> Self {
        self.nodes = self.members().filter(|(_, member)| member.role.is_node()).map(|(id, _)| id.clone()).collect();
        self
    }

    /// Returns the same founders with their vote logs.
    pub fn with_vote_logs(mut self, vote_log: impl Fn(&MemberId) -> Option<VoteLogId>) -> Self {
        for voter in &mut self.voters {
            voter.vote_log = vote_log(&voter.id);
            if let Some(member) = self.members.get_mut(&voter.id) {
                member.vote_log = voter.vote_log;
            }
        }
        self
    }

    /// Returns all members, without voters that leave with the next seal.
    pub fn members(&self) -> impl Iterator<Item = (&MemberId, &MemberInfo)> {
        self.members.iter()
    }

    /// Returns the voters and learners among the members, without a walk over all clients.
    pub fn nodes(&self) -> impl Iterator<Item = (&MemberId, &MemberInfo)> {
        self.nodes.iter().filter_map(|id| Some((id, self.members.get(id)?)))
    }

    /// Returns whether both rosters have the same nodes, voters and removed members.
    pub fn differs_only_in_clients(&self, other: &Roster) -> bool {
        self.nodes().eq(other.nodes()) && self.voters == other.voters && self.departed == other.departed
    }

    /// Returns the members that were added, changed or dropped since an earlier roster.
    pub fn changed_members<'a>(&'a self, earlier: &'a Roster) -> Vec<&'a MemberId> {
        differing_keys(&self.members, &earlier.members)
    }

    pub fn changed_invites<'a>(&'a self, earlier: &'a Roster) -> Vec<&'a InviteHash> {
        differing_keys(&self.invites, &earlier.invites)
    }

    pub fn member(&self, member: &MemberId) -> Option<&MemberInfo> {
        self.members.get(member)
    }

    /// Returns this member's entry among the voters of the current epoch.
    pub fn voter(&self, member: &MemberId) -> Option<&Voter> {
        self.voters.binary_search_by(|voter| voter.id.cmp(member)).ok().map(|at| &self.voters[at])
    }

    pub fn recall_secret(&self, member: &MemberId) -> Option<[u8; 32]> {
        self.fourth_level.recall_secrets.get(member).copied()
    }

    pub fn is_voter(&self, member: &MemberId) -> bool {
        self.voter(member).is_some()
    }

    /// Returns whether the roster is still that of the foundation: no epoch has ended, and no member was invited or
    /// removed.
    pub fn is_as_founded(&self) -> bool {
        self.epoch == 0 && self.invites.is_empty() && self.departed.is_empty()
    }

    /// Returns the record types and versions with which the cluster was founded.
    pub fn founding_versions(&self) -> &BTreeMap<RecordId, u8> {
        &self.founded
    }

    /// Returns the newest version of a record type that every voter and learner can read.
    pub fn readable(&self, record: RecordId) -> Option<u8> {
        if self.has_removed_voter() {
            return None;
        }
        self.nodes().map(|(_, member)| member.reads.get(&record).copied()).min().flatten()
    }

    /// A removed member still votes until the next seal, and its versions are no longer stored.
    fn has_removed_voter(&self) -> bool {
        self.voters.iter().any(|voter| !self.members.contains_key(&voter.id))
    }

    /// Returns whether every voter and learner has announced a program that does not use this record type.
    pub fn has_retired(&self, record: RecordId) -> bool {
        // A new member has announced nothing yet.
        !self.has_removed_voter()
            && !self.nodes.is_empty()
            && self.nodes().all(|(_, node)| !node.reads.is_empty() && !node.reads.contains_key(&record))
    }

    /// Returns the voters and learners that cannot read this version of a record type.
    pub fn members_unable_to_read(&self, record: RecordId, version: u8) -> impl Iterator<Item = &MemberId> {
        let reads = move |member: &MemberInfo| member.reads.get(&record).is_some_and(|newest| *newest >= version);
        self.nodes().filter(move |(_, member)| !reads(member)).map(|(id, _)| id)
    }

    /// Returns whether this member was removed and has not joined again.
    pub fn has_left(&self, member: &MemberId) -> bool {
        self.departed.contains_key(member)
    }

    pub fn departed(&self) -> impl Iterator<Item = &MemberId> {
        self.departed.keys()
    }

    /// Returns the invites that may be presented.
    pub fn invites(&self) -> impl Iterator<Item = &InviteHash> {
        self.invites.keys()
    }

    /// Returns the role that this member gets with this invite, or why it may not use it.
    pub fn invited(&self, hash: &InviteHash, member: &MemberId) -> Result<MemberRole, MembershipRefusal> {
        let invited = self.invites.get(hash).ok_or(MembershipRefusal::UnknownInvite)?;
        match &invited.usage {
            InviteUsage::Shared => Err(MembershipRefusal::UsedInvite),
            InviteUsage::UsedBy(other) if other != member => Err(MembershipRefusal::UsedInvite),
            _ => Ok(invited.role),
        }
    }

    /// Returns the role and the expiry of a shared invite.
    pub fn shared_invite(&self, hash: &InviteHash) -> Option<(MemberRole, u64)> {
        let invite = self.invites.get(hash).filter(|invite| invite.usage == InviteUsage::Shared)?;
        Some((invite.role, invite.expires_at_ms))
    }

    /// Returns the first shared invite that never expires. `node::format_5` stores a secret of the nodes in this way.
    pub fn permanent_invite(&self) -> Option<&InviteHash> {
        let is_permanent =
            |invite: &IssuedInvite| invite.usage == InviteUsage::Shared && invite.expires_at_ms == u64::MAX;
        let permanent = self.invites.iter().filter(|(_, invite)| is_permanent(invite));
        permanent.min_by_key(|(_, invite)| invite.given).map(|(hash, _)| hash)
    }

    /// Returns whether this member has joined with this invite.
    pub fn has_used(&self, hash: &InviteHash, member: &MemberId) -> bool {
        self.invites
            .get(hash)
            .is_some_and(|invited| matches!(&invited.usage, InviteUsage::UsedBy(user) if user == member))
    }

    /// Returns when this invite expires, in Unix milliseconds. The member that accepts the invite compares this with
    /// its clock.
    pub fn expires_at_ms(&self, hash: &InviteHash) -> Option<u64> {
        self.invites.get(hash).map(|invited| invited.expires_at_ms)
    }

    /// Returns the voters of the next epoch, sorted by id, or `None` if a new epoch would change nothing.
    pub fn next_voters(&self) -> Option<Vec<Voter>> {
        let wanted = self.nodes().filter(|(_, member)| member.role == MemberRole::Voter);
        let next: Vec<Voter> = wanted.map(|(id, member)| Voter { id: id.clone(), vote_log: member.vote_log }).collect();
        let same = next.len() == self.voters.len()
            && next.iter().zip(&self.voters).all(|(next, now)| next.id == now.id && !self.gains_vote(next));
        (!same && !next.is_empty()).then_some(next)
    }

    /// Returns whether this voter gains a vote with the next epoch: this epoch does not name it with that vote log.
    pub fn gains_vote(&self, voter: &Voter) -> bool {
        self.voter(&voter.id).is_none_or(|now| voter.vote_log.is_some() && voter.vote_log != now.vote_log)
    }

    /// Returns whether this member votes in this epoch with this vote log.
    pub fn votes(&self, member: &MemberId, vote_log: VoteLogId) -> bool {
        self.voter(member).is_some_and(|voter| match voter.vote_log {
            Some(named) => named == vote_log,
            // For a founder without an announced vote log, the peers check that it is the one that they met first.
            None => vote_log.resets == 0,
        })
    }

    /// Changes the roster, or returns why the change was refused. A refused change has no effect.
    pub(super) fn change_membership(
        &mut self,
        change_membership: &MembershipChange,
        log_position: LogPosition,
        level: Level,
    ) -> Result<(), MembershipRefusal> {
        match change_membership {
            &MembershipChange::Invite { hash, role, expires_at_ms }
            | &MembershipChange::SharedInvite { hash, role, expires_at_ms } => {
                let is_shared = matches!(change_membership, MembershipChange::SharedInvite { .. });
                let usage = if is_shared { InviteUsage::Shared } else { InviteUsage::Unused };
                self.add_invite(hash, IssuedInvite { role, expires_at_ms, usage, given: log_position }, level)
            }
            MembershipChange::Keep(clients) => {
                self.keep(clients, log_position);
                Ok(())
            }
            MembershipChange::RecallSecret { member, secret } => {
                self.members.get(member).ok_or(MembershipRefusal::NotAMember)?;
                self.fourth_level.recall_secrets.insert(member.clone(), *secret);
                Ok(())
            }
            MembershipChange::Revoke { hash } => {
                self.invites.remove(hash);
                Ok(())
            }
            MembershipChange::Admit { hash, member } => self.admit(hash, member, log_position),
            MembershipChange::AdmitFounder { member } if self.has_left(member) => Err(MembershipRefusal::Departed),
            MembershipChange::AdmitFounder { member } => self.add_member(member, MemberRole::Voter, log_position),
            MembershipChange::Remove { member } => self.remove(member, log_position),
            MembershipChange::Announce { member, vote_log, addresses, reads } => {
                let known = self.members.get_mut(member).ok_or(MembershipRefusal::NotAMember)?;
                known.vote_log = Some(*vote_log);
                known.addresses.clone_from(addresses);
                known.reads.clone_from(reads);
                Ok(())
            }
        }
    }

    fn admit(
        &mut self,
        hash: &InviteHash,
        member: &MemberId,
        log_position: LogPosition,
    ) -> Result<(), MembershipRefusal> {
        let role = self.invited(hash, member)?;
        if self.has_used(hash, member) {
            // The member presents its invite again. Either it is a member, or it was removed meanwhile, which an old
            // invite does not undo.
            return if self.members.contains_key(member) { Ok(()) } else { Err(MembershipRefusal::UsedInvite) };
        }
        self.add_member(member, role, log_position)?;
        if let Some(invited) = self.invites.get_mut(hash) {
            invited.usage = InviteUsage::UsedBy(member.clone());
        }
        self.keep_new_invite(hash, member, log_position);
        Ok(())
    }

    fn add_member(
        &mut self,
        member: &MemberId,
        role: MemberRole,
        log_position: LogPosition,
    ) -> Result<(), MembershipRefusal> {
        if role.is_node() {
            let others = || self.nodes().filter(|(id, _)| *id != member).map(|(_, other)| other);
            let nodes = others().count();
            let voters = others().filter(|other| other.role == MemberRole::Voter).count();
            if nodes >= NODES_MAX || (role == MemberRole::Voter && voters >= VOTERS_MAX) {
                return Err(MembershipRefusal::TooMany);
            }
            self.nodes.insert(member.clone());
        }
        self.departed.remove(member);
        match self.members.get_mut(member) {
            // An invite can promote a learner to voter, but never reduces the role of a voter or learner.
            Some(known)
                if known.role.is_node() && !(known.role == MemberRole::Learner && role == MemberRole::Voter) => {}
            Some(known) => known.role = role,
            None => {
                let (addresses, reads) = (Vec::new(), BTreeMap::new());
                let member_to_be = MemberInfo { role, addresses, vote_log: None, reads, admitted: log_position };
                self.members.insert(member.clone(), member_to_be);
            }
        }
        self.drop_surplus_clients();
        Ok(())
    }

    fn remove(&mut self, member: &MemberId, log_position: LogPosition) -> Result<(), MembershipRefusal> {
        let Some(known) = self.members.get(member) else {
            return if self.has_left(member) { Ok(()) } else { Err(MembershipRefusal::NotAMember) };
        };
        let voters = self.nodes().filter(|(_, member)| member.role == MemberRole::Voter).count();
        if known.role == MemberRole::Voter && voters == 1 {
            return Err(MembershipRefusal::LastVoter);
        }
        self.members.remove(member);
        self.nodes.remove(member);
        self.fourth_level.lasting.remove(member);
        self.fourth_level.recall_secrets.remove(member);
        if !self.is_voter(member) {
            self.record_departure(member.clone(), log_position);
        }
        Ok(())
    }

    /// Ends the epoch. Returns `false` if the seal is void: it names another epoch, or is not the first command of its
    /// entry.
    pub(super) fn seal(&mut self, seal: &Seal, log_position: LogPosition) -> bool {
        if seal.epoch != self.epoch || log_position.position != 0 {
            return false;
        }
        let is_next_voter = |voter: &&Voter| seal.voters.contains(&voter.id);
        let leaving: Vec<MemberId> =
            self.voters.iter().filter(|voter| !is_next_voter(voter)).map(|voter| voter.id.clone()).collect();
        for voter in leaving {
            // A voter that is still a member was only left out of the next epoch. It follows as a learner until the
            // seal after that.
            if !self.members.contains_key(&voter) {
                self.record_departure(voter, log_position);
            }
        }
        self.epoch += 1;
        self.sealed = log_position.round;
        let vote_log = |id: &MemberId| self.members.get(id).and_then(|member| member.vote_log);
        self.voters = seal.voters.iter().map(|id| Voter { id: id.clone(), vote_log: vote_log(id) }).collect();
        self.first = Some(seal.first.clone());
        true
    }

    fn record_departure(&mut self, member: MemberId, log_position: LogPosition) {
        self.departed.insert(member, log_position);
        while self.departed.len() > DEPARTED_MAX {
            drop_oldest(&mut self.departed, |left| Some(*left));
        }
    }
}

impl Programs for Roster {
    fn readable(&self, record: RecordId) -> Option<u8> {
        Roster::readable(self, record)
    }

    fn have_retired(&self, record: RecordId) -> bool {
        self.has_retired(record)
    }

    fn have_steps_of(&self, catalog: &Catalog) -> bool {
        let steps = catalog.steps();
        let count =
            |node: &MemberInfo| node.reads.iter().filter(|(id, version)| catalog.is_step(**id, **version)).count();
        self.nodes().all(|(_, node)| count(node) == steps.len())
            && steps.iter().all(|step| self.readable(step.id()).is_some())
    }
}

/// Removes the value with the earliest time or log position. Values without one are kept.
fn drop_oldest<K: Clone + Ord, V: Clone, T: Ord>(entries: &mut OrdMap<K, V>, time: impl Fn(&V) -> Option<T>) {
    let oldest = entries.iter().filter_map(|(key, value)| Some((time(value)?, key))).min().map(|(_, key)| key.clone());
    if let Some(oldest) = oldest {
        entries.remove(&oldest);
    }
}

#[cfg(test)]
mod tests;
