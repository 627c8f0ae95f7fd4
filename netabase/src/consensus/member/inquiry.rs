//! Reunites a cluster with nodes that lost their directories.
//!
//! ```text
//! node with an empty directory ─ Inquiry ─▶ member: "you belong to this cluster: here is its configuration"
//! member ─ Recall ─▶ node that founded another cluster since: it stops, and rejoins at its next start
//! member ─ Recall ─▶ node that was away while all members it knew were replaced: it connects to the new ones
//! ```
//!
//! Invariants:
//! - The roster decides who is a member, so a removed node is not admitted again.
//! - A node leaves its cluster for another one only if that one accepts writes, and only as
//!   [`IdentityStore::supersede`](super::IdentityStore::supersede) allows.

use bytes::Bytes;
use libp2p::PeerId;

use super::ConsensusTask;
use super::epoch::peer_of;
use super::join_request::admission;
use crate::command::{Action, MembershipChange};
use crate::consensus::addresses::member_id;
use crate::consensus::message::{HeartbeatAnswer, HeartbeatMessage, InquiryAnswer, Recall};
use crate::error::{Error, Result};
use crate::network::Reply;
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// How many members of a recall this node connects to. One that answers is enough.
const RECALLED_BY_MAX: usize = 32;

impl ConsensusTask {
    /// Answers a node whose directory belongs to no cluster: is it a member of this one?
    pub(super) fn on_inquiry(&self, from: PeerId, reply: Reply) {
        let (roster, asker) = (self.context.replica.roster(), member_id(&from));
        let cluster = self.context.config.genesis.cluster;
        let known = if roster.member(&asker).is_some_and(|member| member.role.is_node()) {
            {
                let admission = admission(&self.context, &self.addresses, self.admitted);
                InquiryAnswer::Member { admission, votes: self.votes }
            }
        } else if !self.is_roster_current() {
            InquiryAnswer::Later
        } else if roster.has_left(&asker) {
            InquiryAnswer::Removed { cluster }
        } else if self.addresses.listed.contains(&from) {
            // The node asks again later, and is a member by then.
            let submitter = std::sync::Arc::clone(&self.submitter);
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
        answer(reply, HeartbeatMessage::InquiryAnswer(Box::new(known)));
    }

    /// Handles the claim of a member that this node belongs to its cluster.
    pub(super) fn on_recall(&mut self, from: PeerId, recall: &Recall, reply: Reply) -> Result<()> {
        if self.addresses.recaller != Some(from) {
            return Ok(());
        }
        answer(reply, HeartbeatMessage::Recalled);
        let (theirs, replica) = (recall.admission.genesis.cluster, &self.context.replica);
        if !recall.is_led {
            return Ok(());
        }
        if theirs == self.context.config.cluster {
            if recall.admission.applied > replica.applied() && self.leadership.leader(Instant::now()).is_none() {
                self.addresses.recalled_by = recall.admission.peers.iter().take(RECALLED_BY_MAX).cloned().collect();
                self.allow_peers(&replica.roster());
            }
            return Ok(());
        }
        match self.identity_store.supersede(recall)? {
            Some(aside) => Err(Error::Superseded { cluster: theirs.to_string(), aside }),
            None => Ok(()),
        }
    }

    /// Whether the roster is at least as new as this node's admission. An older one may lack the peer that asks.
    pub(super) fn is_roster_current(&self) -> bool {
        self.context.replica.applied() >= self.admitted
    }

    /// The members with a copy of the data that have not exchanged greetings with this node. They are down,
    /// unreachable, or belong to another cluster now.
    pub(super) fn missing(&self) -> Vec<PeerId> {
        let roster = self.context.replica.roster();
        let nodes = roster.members().filter(|(_, member)| member.role.is_node()).filter_map(|(id, _)| peer_of(id));
        nodes.filter(|peer| *peer != self.context.config.me && !self.handshakes.has_greeted(peer)).collect()
    }
}

fn answer(reply: Reply, answer: HeartbeatMessage<HeartbeatAnswer>) {
    if let Ok(bytes) = codec::encode(&answer) {
        reply.send(Bytes::from(bytes));
    }
}
