//! Join requests: any member can admit a node or client that has an invite.
//!
//! Invariants:
//! - Only the holder of the invite's secret can send a join request, because the connection is authenticated with a key
//!   derived from it.
//! - This member's clock decides whether the invite has expired. The log decides whether it exists and who may use it.
//! - The positive answer is sent only after the admission was applied here.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use libp2p::PeerId;

use super::ConsensusTask;
use crate::clock;
use crate::command::{Action, InviteHash, MemberId, MembershipChange, MembershipRefusal};
use crate::consensus::addresses::{Addresses, invite_of};
use crate::consensus::context::EpochContext;
use crate::consensus::genesis::Admission;
use crate::consensus::handshake::{limits_that_differ, truncated};
use crate::consensus::id::Round;
use crate::consensus::message::{HeartbeatAnswer, HeartbeatMessage, JoinAnswer, JoinRequest};
use crate::error::Error;
use crate::network::Reply;
use crate::schema::codec;
use crate::tasks;

impl ConsensusTask {
    /// Handles a join request.
    pub(super) fn on_join_request(&mut self, from: PeerId, join_request: &JoinRequest, reply: Reply) {
        let roster = self.context.replica.roster();
        let invite = invite_of(&from).filter(|invite| roster.expires_at_ms(invite).is_some());
        let Some(invite) = invite else {
            let unknown = JoinAnswer::Invalid(UNKNOWN.to_owned());
            return answer(reply, if self.is_roster_current() { unknown } else { JoinAnswer::Later });
        };
        if join_request.cluster != self.context.config.cluster {
            let reason =
                format!("it is for the cluster {}, not for {}", join_request.cluster, self.context.config.cluster);
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        let versions = self.context.replica.versions();
        let stored = versions.stored();
        let difference = self.schema.difference(&join_request.schema);
        if let Some((ours, theirs)) =
            difference.or_else(|| self.schema.first_unsupported(&join_request.schema, &stored))
        {
            return answer(reply, JoinAnswer::SchemaMismatch { ours, theirs: truncated(theirs) });
        }
        let ours = self.context.config.record_bytes_max as u64;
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
        let (theirs, active) = (reply.level(), versions.level());
        if role.is_node() && theirs < active {
            let reason = format!(
                "the cluster uses {active}, and the joining program has {theirs}: build it with a later Netabase"
            );
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        // A member may use its invite again after it lost its disk, even while there is no quorum.
        let has_used = roster.has_used(&invite, &member);
        if has_used && roster.member(&member).is_some() {
            let admission = admission(&self.context, &self.addresses, self.admitted);
            return answer(reply, JoinAnswer::Admitted(admission_for(&member, &self.context, admission)));
        }
        if !has_used && let Some(expired) = roster.expires_at_ms(&invite).and_then(since) {
            let reason = format!("it expired {} s ago by this member's clock: ask for a new one", expired.as_secs());
            return answer(reply, JoinAnswer::Invalid(reason));
        }
        self.admit(invite, member, reply);
    }

    fn admit(&self, invite: InviteHash, member: MemberId, reply: Reply) {
        let (submitter, context) = (Arc::clone(&self.submitter), Arc::clone(&self.context));
        let (told, round, admitted_one) = (self.addresses.clone(), self.admitted, member.clone());
        tasks::spawn_local(async move {
            let admitted = submitter.submit(Action::from(MembershipChange::Admit { hash: invite, member })).await;
            let body = match admitted {
                Ok(_) => {
                    JoinAnswer::Admitted(admission_for(&admitted_one, &context, admission(&context, &told, round)))
                }
                Err(Error::InvalidInvite { reason }) => JoinAnswer::Invalid(reason),
                Err(Error::Configuration { reason, .. } | Error::InvalidCall { reason, .. }) => {
                    JoinAnswer::Invalid(reason)
                }
                Err(_) => JoinAnswer::Later,
            };
            answer(reply, body);
        });
    }
}

/// Returns the facts that a new node needs. `admitted` is the round that this member was told at its own admission; it
/// counts if this member still lags.
pub(super) fn admission(context: &EpochContext, addresses: &Addresses, admitted: Round) -> Admission {
    let peers = addresses.nodes_from(&context.network, &context.replica.roster());
    Admission { genesis: context.config.genesis.clone(), peers, applied: context.fetch_target().max(admitted) }
}

/// Removes the founders' incarnations unless the receiver is a node: they are the secret with which members recall a
/// node.
fn admission_for(member: &MemberId, context: &EpochContext, mut admission: Admission) -> Admission {
    if !context.replica.roster().member(member).is_some_and(|member| member.role.is_node()) {
        admission.genesis.founders.clear();
    }
    admission
}

const UNKNOWN: &str = "this member does not know it: it was revoked or never issued; ask for a new one";

/// The time since then by this machine's clock; `None` if it is in the future.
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
    if let Ok(bytes) = codec::encode(&HeartbeatMessage::<HeartbeatAnswer>::JoinAnswer(Box::new(answer))) {
        reply.send(Bytes::from(bytes));
    }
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
