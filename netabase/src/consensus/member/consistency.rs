//! Compares the consistency of the record types with that of another node, after their greetings. If it differs, each of the two
//! would write records that the other one never shows.
//!
//! Invariants:
//! - Only a node with eventually consistent record types asks, and only a peer with protocol level 2. Both compare.
//! - After a difference, the greetings of that process are refused.

use std::sync::Arc;

use bytes::Bytes;
use libp2p::PeerId;

use super::ConsensusTask;
use super::answer::GREETING_TIMEOUT;
use super::report::Report;
use crate::cluster::message::{HeartbeatMessage, ProgramConsistencies};
use crate::consensus::submit::ErrorFactory;
use crate::level::Level;
use crate::machine::{consistencies, other_consistency, with_other_consistency};
use crate::network::{Channel, Reply};
use crate::schema::codec;
use crate::tasks;

impl ConsensusTask {
    pub(super) fn compare_consistencies(&self, peer: PeerId) {
        let ours = self.own_consistencies();
        let is_needed = ours.is_eventual.values().any(|is_eventual| *is_eventual);
        if !is_needed || self.context.network.level_with(peer) < Some(Level::SECOND) {
            return;
        }
        let Some(payload) = encode(ours) else { return };
        let answer = self.context.network.request(peer, Channel::Heartbeat, payload, GREETING_TIMEOUT);
        let reports = self.reports.clone();
        tasks::spawn_local(async move {
            if let Ok(answer) = answer.await
                && let Ok(HeartbeatMessage::<()>::Consistencies(theirs)) = codec::decode(&answer)
            {
                let _ = reports.send(Report::Consistencies { peer, theirs }).await;
            }
        });
    }

    pub(super) fn answer_consistencies(&mut self, peer: PeerId, theirs: &ProgramConsistencies, reply: Reply) {
        if let Some(answer) = encode(self.own_consistencies()).filter(|_| self.nodes().contains(&peer)) {
            reply.send(answer);
            self.on_consistencies(peer, theirs);
        }
    }

    pub(super) fn on_consistencies(&mut self, peer: PeerId, theirs: &ProgramConsistencies) {
        let vtable = with_other_consistency(self.context.replica.machine().catalog(), &theirs.is_eventual);
        let Some(vtable) = vtable else { return };
        let error: ErrorFactory = Arc::new(|| other_consistency(vtable));
        self.handshakes.refuse(peer, theirs.start, Arc::clone(&error));
        self.on_incompatible(peer, error);
    }

    fn own_consistencies(&self) -> ProgramConsistencies {
        let is_eventual = consistencies(self.context.replica.machine().catalog());
        ProgramConsistencies { start: self.context.config.start, is_eventual }
    }
}

fn encode(consistencies: ProgramConsistencies) -> Option<Bytes> {
    codec::encode(&HeartbeatMessage::<()>::Consistencies(Box::new(consistencies))).ok().map(Bytes::from)
}
