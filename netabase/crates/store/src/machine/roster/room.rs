//! Makes room in the roster for new invites and clients, without dropping what is in use.
//!
//! ```text
//! admitted ─▶ passing ── 4,096 newer ones ─▶ dropped
//!              │  ▲ reported while it is connected
//!              └─ reported with a stored key ─▶ lasting ── 4,096 newer lasting ones ─▶ passing
//! ```
//! Each load of a web page adds a passing client. So page loads replace neither a connected client nor an offline device.
//!
//! A report gives the client and its last invite the same log position. A client with a key file presents that invite at each start.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{InviteUsage, IssuedInvite, MemberInfo, Roster, drop_oldest};
use crate::command::{InviteHash, KeptClient, MemberId, MemberRole, MembershipRefusal};
use crate::level::Level;
use crate::machine::fair_queue::FairQueue;
use crate::machine::sessions::LogPosition;

/// Invites that are kept, used or not, in addition to those of lasting clients.
pub(super) const INVITES_MAX: usize = 1_024;
/// Shared invites among them.
pub(super) const SHARED_INVITES_MAX: usize = 256;
/// Above this number, the invites that clients have used are dropped before all others.
const USED_INVITES_MIN: usize = 384;
/// A connected client is reported again after this many new invites, and so before they can replace its own.
const REPORT_INVITES: usize = 192;
/// The limit of the passing clients, and that of the lasting ones.
pub(super) const CLIENTS_MAX: usize = 4_096;
/// How many lasting clients of others one user can displace.
const LASTING_SHARE: usize = 64;

impl Roster {
    /// Returns those of the connected clients that a node must report now.
    pub fn to_report(&self, connected: impl Iterator<Item = KeptClient>) -> Vec<KeptClient> {
        let connected: Vec<KeptClient> = connected.collect();
        let oldest =
            connected.iter().filter_map(|client| self.member(&client.member)).map(|known| known.admitted).min();
        let Some(oldest) = oldest else { return Vec::new() };

        let new = self.invites.values().filter(|invite| invite.given > oldest && self.reported_with(invite).is_none());
        let mut given: Vec<LogPosition> = new.map(|invite| invite.given).collect();
        given.sort();
        let due_before = given.iter().nth_back(REPORT_INVITES);

        let is_due = |client: &KeptClient| {
            let becomes_lasting = client.is_lasting && !self.is_lasting(&client.member);
            self.member(&client.member).is_some_and(|known| becomes_lasting || Some(&known.admitted) < due_before)
        };
        connected.into_iter().filter(is_due).collect()
    }

    /// If there is no room for another shared invite, returns the expiry and the hash of the one that expires first.
    pub fn shared_invite_to_replace(&self) -> Option<(u64, InviteHash)> {
        let shared = || self.invites.iter().filter(|(_, invite)| invite.usage == InviteUsage::Shared);
        shared()
            .map(|(hash, invite)| (invite.expires_at_ms, *hash))
            .min()
            .filter(|_| shared().count() >= SHARED_INVITES_MAX)
    }

    pub(super) fn keep(&mut self, clients: &[KeptClient], position: LogPosition) {
        for KeptClient { member, user, is_lasting } in clients {
            let Some(known) = self.members.get_mut(member).filter(|known| !known.role.is_node()) else { continue };
            known.admitted = position;
            if *is_lasting {
                self.fourth_level.lasting.insert(member.clone(), *user);
            }
        }

        self.move_invites_to_clients(|known| known.admitted == position);
        for member in self.surplus_lasting_clients() {
            self.fourth_level.lasting.remove(&member);
            self.members.get_mut(&member).into_iter().for_each(|known| known.admitted = position);
        }
        self.drop_surplus_clients();
    }

    /// A lasting client presents this invite from now on, instead of its earlier one.
    pub(super) fn keep_new_invite(&mut self, hash: &InviteHash, member: &MemberId, position: LogPosition) {
        if self.is_lasting(member)
            && let Some((invite, known)) = self.invites.get_mut(hash).zip(self.members.get_mut(member))
        {
            invite.given = position;
            known.admitted = position;
        }
    }

    /// Nobody has reported the clients from before protocol level 4, so any of them may be an offline device.
    pub(in crate::machine) fn keep_all_clients(&mut self) {
        let clients = self.members.iter().filter(|(_, known)| !known.role.is_node());
        self.fourth_level.lasting = clients.map(|(member, _)| (member.clone(), None)).collect();
        self.move_invites_to_clients(|known| !known.role.is_node());
    }

    fn move_invites_to_clients(&mut self, is_reported: impl Fn(&MemberInfo) -> bool) {
        let reported = self.members.iter().filter(|(_, known)| is_reported(known));
        let mut reported: BTreeMap<_, _> = reported.map(|(member, known)| (member, known.admitted)).collect();

        let mut newest_first = Vec::new();
        for (hash, invite) in self.invites.iter() {
            if let InviteUsage::UsedBy(member) = &invite.usage
                && let Some((&member, _)) = reported.get_key_value(member)
            {
                newest_first.push((Reverse(invite.given), *hash, member));
            }
        }
        newest_first.sort_unstable();

        for (_, hash, member) in newest_first {
            if let Some(admitted) = reported.remove(member)
                && let Some(invite) = self.invites.get_mut(&hash)
            {
                invite.given = admitted;
            }
        }
    }

    fn surplus_lasting_clients(&self) -> Vec<MemberId> {
        let surplus = self.fourth_level.lasting.len().saturating_sub(CLIENTS_MAX);
        let mut queue = FairQueue::default();
        for (member, user) in self.fourth_level.lasting.iter().filter(|_| surplus > 0) {
            queue.insert((self.member(member).map(|known| known.admitted), member), member, *user);
        }
        (0..surplus).filter_map(|_| queue.pop(LASTING_SHARE).cloned()).collect()
    }

    pub(super) fn drop_surplus_clients(&mut self) {
        // A lasting client stays in that list if it becomes a node.
        let other_nodes = self.nodes.iter().filter(|node| !self.is_lasting(node)).count();
        let passing = self.members.len().saturating_sub(self.fourth_level.lasting.len() + other_nodes);
        for _ in CLIENTS_MAX..passing {
            let Some(oldest) = self.oldest_passing_client() else { return };
            self.members.remove(&oldest);
        }
    }

    fn oldest_passing_client(&self) -> Option<MemberId> {
        // Each lasting client is a member, and both lists have the same order.
        let mut lasting = self.fourth_level.lasting.keys().peekable();
        let passing =
            self.members.iter().filter(|(member, known)| lasting.next_if_eq(member).is_none() && !known.role.is_node());
        passing.min_by_key(|(_, known)| known.admitted).map(|(member, _)| member.clone())
    }

    pub(super) fn add_invite(
        &mut self,
        hash: InviteHash,
        invite: IssuedInvite,
        level: Level,
    ) -> Result<(), MembershipRefusal> {
        let is_shared = |invite: &IssuedInvite| invite.usage == InviteUsage::Shared;
        if level >= Level::FOURTH && is_shared(&invite) && self.shared_invite_to_replace().is_some() {
            return Err(MembershipRefusal::TooManySharedInvites);
        }

        if !self.invites.contains_key(&hash) {
            self.invites.insert(hash, invite);
        }
        while self.invites.values().filter(|invite| is_shared(invite)).count() > SHARED_INVITES_MAX {
            drop_oldest(&mut self.invites, |invite| is_shared(invite).then_some(invite.expires_at_ms));
        }
        for surplus in self.surplus_invites(level) {
            self.invites.remove(&surplus);
        }
        Ok(())
    }

    fn surplus_invites(&self, level: Level) -> Vec<InviteHash> {
        let stays = |invite: &IssuedInvite| match &invite.usage {
            InviteUsage::UsedBy(member) => self.is_lasting(member) && self.reported_with(invite).is_some(),
            _ => false,
        };
        let mut counted: Vec<_> = self.invites.iter().filter(|(_, invite)| !stays(invite)).collect();

        let is_spent = |invite: &IssuedInvite| {
            matches!(invite.usage, InviteUsage::UsedBy(_))
                && matches!(invite.role, MemberRole::Client | MemberRole::Reader)
        };
        let mut surplus = Vec::new();
        while counted.len() > INVITES_MAX {
            let drops_spent =
                level >= Level::FOURTH && counted.iter().filter(|(_, it)| is_spent(it)).count() > USED_INVITES_MIN;
            // Running programs depend on shared invites, so the others never replace them.
            let may_go = |it: &IssuedInvite| it.usage != InviteUsage::Shared && (!drops_spent || is_spent(it));
            let candidates = (0..counted.len()).filter(|at| may_go(counted[*at].1));
            let Some(oldest) = candidates.min_by_key(|at| counted[*at].1.given) else { break };
            surplus.push(*counted.remove(oldest).0);
        }
        surplus
    }

    fn is_lasting(&self, member: &MemberId) -> bool {
        self.fourth_level.lasting.contains_key(member)
    }

    /// Returns the client whose report has moved this invite.
    fn reported_with(&self, invite: &IssuedInvite) -> Option<&MemberInfo> {
        let InviteUsage::UsedBy(member) = &invite.usage else { return None };
        self.member(member).filter(|known| known.admitted == invite.given)
    }
}
