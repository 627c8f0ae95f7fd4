//! The members of the cluster as this node sees them, and the requests of nodes and clients that want to be members.
//!
//! ```text
//! holder of an invite ─ JoinRequest ─▶ any member: it submits the admission
//! node with an empty directory ─ Inquiry ─▶ member: "you belong to this cluster: here is its configuration"
//! member ─ Recall ─▶ node that founded another cluster since: it stops, and rejoins at its next start
//! member ─ Recall ─▶ node that was away while all members it knew were replaced: it connects to the new ones
//! ```
//!
//! Invariants:
//! - The roster decides who is a member, so a removed node is not admitted again.
//! - Only the holder of the invite's secret can send a join request, because the connection is authenticated with a key
//!   derived from it.
//! - This member's clock decides whether the invite has expired. The log decides whether it exists and who may use it.
//! - The positive answer to a join request is sent only after the admission was applied here.
//! - A node leaves its cluster for another one only if that one accepts writes, and only as
//!   [`IdentityStore::supersede`] allows.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use libp2p::PeerId;
use tokio::sync::watch;

use super::parts::{ConsensusTaskParts, IdentityStore};
use super::wire::answer_heartbeat;
use crate::clock;
use crate::command::{Action, InviteHash, MemberId, MembershipChange, MembershipRefusal};
use crate::consensus::addresses::{Addresses, invite_holder, invite_of, member_id, peer_of};
use crate::consensus::context::EpochContext;
use crate::consensus::genesis::Admission;
use crate::consensus::handshake::{limits_that_differ, truncated};
use crate::consensus::id::Round;
use crate::consensus::message::{HeartbeatMessage, InquiryAnswer, JoinAnswer, JoinRequest, Recall};
use crate::consensus::submit::Submitter;
use crate::error::{Error, Result};
use crate::machine::Roster;
use crate::network::Reply;
use crate::schema::Summary;
use crate::tasks;

/// How many members of a recall this node connects to. One that answers is enough.
const RECALLED_BY_MAX: usize = 32;

/// The roster, and the facts that this node needs until its roster is current.
pub(super) struct Membership {
    /// The members, their roles and their addresses, as the log says.
    roster: watch::Receiver<Arc<Roster>>,
    /// The roster from which the network has its allowed peers.
    allowed: Option<Arc<Roster>>,
    addresses: Addresses,
    /// The last round that the cluster had reached when it admitted this node.
    admitted_round: Round,
    /// Whether this node was just admitted and has not yet applied its admission.
    just_admitted: bool,
    submitter: Arc<Submitter>,
}

impl Membership {
    pub(super) fn new(parts: &ConsensusTaskParts) -> Self {
        let mut roster = parts.context.replica.follow_roster();
        roster.mark_changed();
        Membership {
            roster,
            allowed: None,
            addresses: parts.addresses.clone(),
            admitted_round: parts.admitted,
            just_admitted: parts.just_admitted,
            submitter: Arc::clone(&parts.submitter),
        }
    }

    pub(super) fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the roster if it has changed since the last call.
    pub(super) fn take_changed_roster(&mut self, context: &EpochContext) -> Option<Arc<Roster>> {
        // A paused log cannot record the new epoch: try again once it has room.
        if !self.roster.has_changed().unwrap_or(false) || context.log.is_paused() {
            return None;
        }
        let roster = Arc::clone(&self.roster.borrow_and_update());
        self.just_admitted &= roster.member(&member_id(&context.config.me)).is_none();
        Some(roster)
    }

    /// Makes [`Membership::take_changed_roster`] return the roster again.
    pub(super) fn retry_roster(&mut self) {
        self.roster.mark_changed();
    }

    /// Tells the network which peers may connect, and where to dial them.
    pub(super) fn allow_peers(&mut self, context: &EpochContext, roster: &Arc<Roster>) {
        match self.allowed.replace(Arc::clone(roster)) {
            // Each visitor of a web page changes the roster twice.
            Some(earlier) if roster.differs_only_in_clients(&earlier) => {
                let clients = roster.changed_members(&earlier).into_iter().filter_map(peer_of);
                let invited = roster.changed_invites(&earlier).into_iter().filter_map(invite_holder);
                for peer in clients.chain(invited).filter(|peer| *peer != context.config.me) {
                    context.network.set_access(peer, self.addresses.access(roster, peer));
                }
            }
            _ => {
                let restricted_peers = self.addresses.restricted_peers(roster);
                context.network.set_allowed_peers(self.addresses.members(roster), &restricted_peers);
            }
        }
    }

    /// The nodes that have, or had, a copy of the data: this node exchanges greetings with them and asks them for rows.
    pub(super) fn nodes(&self, context: &EpochContext) -> Vec<PeerId> {
        let mut nodes = other_holders(context);
        nodes.extend(context.replica.roster().departed().filter_map(peer_of));
        nodes.extend(self.addresses.bootstrap().filter(|peer| *peer != context.config.me));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Whether this node was removed from the cluster, and is no voter of this epoch.
    pub(super) fn is_removed(&self, context: &EpochContext) -> bool {
        let me = member_id(&context.config.me);
        let roster = context.replica.roster();
        // A node that was admitted again may not have applied that round yet.
        let newest_round = context.fetch_target().max(self.admitted_round);
        let is_current = !self.just_admitted && context.replica.applied() >= newest_round;
        roster.has_left(&me) && !roster.is_voter(&me) && is_current
    }

    /// Whether a peer at this round lacks the admission of this node, and may still have an earlier removal.
    pub(super) fn was_admitted_after(&self, round: Round) -> bool {
        round < self.admitted_round
    }

    /// Whether the roster is at least as new as this node's admission. An older one may lack the peer that asks.
    fn is_roster_current(&self, context: &EpochContext) -> bool {
        context.replica.applied() >= self.admitted_round
    }

    pub(super) fn on_join_request(
        &self,
        context: &Arc<EpochContext>,
        schema: &Summary,
        from: PeerId,
        join_request: &JoinRequest,
        reply: Reply,
    ) {
        let roster = context.replica.roster();
        let invite = invite_of(&from).filter(|invite| roster.expires_at_ms(invite).is_some());
        let Some(invite) = invite else {
            let unknown = JoinAnswer::Invalid(UNKNOWN.to_owned());
            return answer(reply, if self.is_roster_current(context) { unknown } else { JoinAnswer::Later });
        };
        if join_request.cluster != context.config.cluster {
            let reason = format!("it is for the cluster {}, not for {}", join_request.cluster, context.config.cluster);
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        let ours = context.config.record_bytes_max as u64;
        let theirs = join_request.record_bytes_max.unwrap_or(ours);
        if let Some(reason) = limits_that_differ("the joining node", ours, theirs) {
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        // As a member, the identity of a shared invite would outlast the invite, and all its clients would have one login.
        let is_shared = |peer: &PeerId| invite_of(peer).is_some_and(|invite| roster.shared_invite(&invite).is_some());
        let Some(peer) = PeerId::from_bytes(&join_request.member).ok().filter(|peer| !is_shared(peer)) else {
            return answer(reply, JoinAnswer::Invalid("the join request contains no valid peer id".to_owned()));
        };
        let member = MemberId::new(peer.to_bytes());
        let role = match roster.invited(&invite, &member) {
            Ok(role) => role,
            Err(refusal) => return answer(reply, JoinAnswer::Invalid(reason_of(refusal))),
        };
        let versions = context.replica.versions();
        let (theirs, stored) = (&join_request.schema, versions.stored());
        let difference = match role.is_node() {
            true => schema.difference(theirs).or_else(|| schema.first_unsupported(theirs, &stored)),
            false => context.replica.machine().catalog().unreadable_for(theirs, &stored),
        };
        if let Some((ours, theirs)) = difference {
            return answer(reply, JoinAnswer::SchemaMismatch { ours, theirs: truncated(theirs) });
        }
        // A member may use its invite again after it lost its disk, even while there is no quorum.
        let has_used = roster.has_used(&invite, &member);
        if has_used && roster.member(&member).is_some() {
            let admission = admission(context, &self.addresses, self.admitted_round);
            return answer(reply, admit_answer(context, &member, admission));
        }
        if !has_used && let Some(expired) = roster.expires_at_ms(&invite).and_then(since) {
            let reason = format!("it expired {} s ago by this member's clock: ask for a new one", expired.as_secs());
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        self.admit(context, invite, member, reply);
    }

    fn admit(&self, context: &Arc<EpochContext>, invite: InviteHash, member: MemberId, reply: Reply) {
        let (submitter, context) = (Arc::clone(&self.submitter), Arc::clone(context));
        let (addresses, round, admitted_member) = (self.addresses.clone(), self.admitted_round, member.clone());
        tasks::spawn_local(async move {
            let admitted = submitter.submit(Action::from(MembershipChange::Admit { hash: invite, member })).await;
            let body = match admitted {
                Ok(_) => admit_answer(&context, &admitted_member, admission(&context, &addresses, round)),
                Err(Error::InvalidInvite { reason }) => JoinAnswer::Invalid(reason),
                Err(Error::Configuration { reason, .. } | Error::InvalidCall { reason, .. }) => {
                    JoinAnswer::Invalid(reason)
                }
                Err(_) => JoinAnswer::Later,
            };
            answer(reply, body);
        });
    }

    /// Answers a node whose directory belongs to no cluster: is it a member of this one?
    pub(super) fn on_inquiry(&self, context: &EpochContext, from: PeerId, votes: bool, reply: Reply) {
        let (roster, asker) = (context.replica.roster(), member_id(&from));
        let cluster = context.config.genesis.cluster;
        let known = if roster.member(&asker).is_some_and(|member| member.role.is_node()) {
            InquiryAnswer::Member { admission: admission(context, &self.addresses, self.admitted_round), votes }
        } else if !self.is_roster_current(context) {
            InquiryAnswer::Later
        } else if roster.has_left(&asker) {
            InquiryAnswer::Removed { cluster }
        } else if self.addresses.listed.contains(&from) {
            // The node asks again later, and is a member by then.
            let submitter = Arc::clone(&self.submitter);
            tasks::spawn_local(async move {
                if let Err(error) =
                    submitter.submit(Action::from(MembershipChange::AdmitFounder { member: asker })).await
                {
                    tracing::warn!(%error, peer = %from, "cannot admit a listed voter yet");
                }
            });
            InquiryAnswer::Later
        } else {
            InquiryAnswer::Unknown { cluster }
        };
        answer_heartbeat(reply, &HeartbeatMessage::InquiryAnswer(Box::new(known)));
    }

    /// Handles the claim of a member that this node belongs to its cluster.
    pub(super) fn on_recall(
        &mut self,
        context: &EpochContext,
        store: &dyn IdentityStore,
        has_leader: bool,
        from: PeerId,
        recall: &Recall,
        reply: Reply,
    ) -> Result<()> {
        if !self.addresses.recallers.contains(&from) {
            return Ok(());
        }
        answer_heartbeat(reply, &HeartbeatMessage::Recalled);
        let (theirs, replica) = (recall.admission.genesis.cluster, &context.replica);
        if !recall.is_led {
            return Ok(());
        }
        if theirs == context.config.cluster {
            if recall.admission.applied > replica.applied() && !has_leader {
                self.addresses.recalled_by = recall.admission.peers.iter().take(RECALLED_BY_MAX).cloned().collect();
                self.allowed = None;
                self.allow_peers(context, &replica.roster());
            }
            return Ok(());
        }
        match store.supersede(recall)? {
            Some(aside) => Err(Error::Superseded { cluster: theirs.to_string(), aside }),
            None => Ok(()),
        }
    }
}

/// The other nodes that should have a copy of the data: member nodes and voters.
pub(super) fn other_holders(context: &EpochContext) -> Vec<PeerId> {
    let roster = context.replica.roster();
    let members = roster.nodes().map(|(member, _)| member);
    let voters = roster.voters.iter().map(|voter| &voter.id);
    let mut holders: Vec<PeerId> = members.chain(voters).filter_map(peer_of).collect();
    holders.sort_unstable();
    holders.dedup();
    holders.retain(|peer| *peer != context.config.me);
    holders
}

/// The receivers of this leader's heartbeats: all nodes with a copy, and removed members that are still connected
/// and may not know it.
pub(super) fn heartbeat_receivers(context: &EpochContext) -> Vec<PeerId> {
    let roster = context.replica.roster();
    let gone = roster.departed().filter_map(peer_of).filter(|peer| context.network.is_connected(*peer));
    other_holders(context).into_iter().chain(gone).collect()
}

/// Returns the facts that a new node needs. `admitted` is the round that this member was told at its own admission; it
/// counts if this member still lags.
fn admission(context: &EpochContext, addresses: &Addresses, admitted: Round) -> Admission {
    let peers = addresses.nodes_from(&context.network, &context.replica.roster());
    Admission { genesis: context.config.genesis.clone(), peers, applied: context.fetch_target().max(admitted) }
}

/// Removes the founders' incarnations unless the receiver is a node: they are the secret with which members recall a
/// node.
fn admit_answer(context: &EpochContext, member: &MemberId, mut admission: Admission) -> JoinAnswer {
    if !context.replica.roster().member(member).is_some_and(|member| member.role.is_node()) {
        admission.genesis.founders.clear();
    }
    JoinAnswer::Admitted(admission)
}

const UNKNOWN: &str = "this member does not know it: it was revoked or never issued; ask for a new one";

/// The time since then by this machine's clock; `None` if it is in the future.
#[expect(clippy::disallowed_methods, reason = "the member that receives an invite checks whether it has expired")]
fn since(unix_ms: u64) -> Option<Duration> {
    let then = UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms))?;
    clock::now().duration_since(then).ok()
}

fn reason_of(refusal: MembershipRefusal) -> String {
    match refusal.into_error() {
        Error::InvalidInvite { reason } => reason,
        other => other.to_string(),
    }
}

fn answer(reply: Reply, answer: JoinAnswer) {
    answer_heartbeat(reply, &HeartbeatMessage::JoinAnswer(Box::new(answer)));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::testing::fixture::Item;
    use crate::{Error, Netabase, Role};

    #[tokio::test(flavor = "multi_thread")]
    async fn the_identity_of_a_shared_invite_cannot_become_a_member() {
        let dir = tempfile::tempdir().unwrap();
        let db = Netabase::<Item>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await.unwrap();
        let shared = db.shared_invite(Role::Reader, Duration::from_secs(3_600)).await.unwrap();
        let invite = db.invite(Role::Client).await.unwrap();
        let refused = Netabase::<Item>::connect(invite.clone()).identity(shared.invite_holder().unwrap()).await;
        assert!(matches!(refused, Err(Error::InvalidInvite { .. })), "{refused:?}");
        Netabase::<Item>::connect(invite).await.expect("the invite is still unused");
        db.shutdown().await.unwrap();
    }
}
