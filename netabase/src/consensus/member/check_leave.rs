//! Checks with the leader whether a member can be removed without losing the majority.

use libp2p::PeerId;
use std::time::Duration;
use tokio::sync::oneshot;

use super::ConsensusTask;
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::message::{Envelope, ForwardAnswer, ForwardRequest};
use crate::error::{Error, Result};
use crate::network::Channel;
use crate::tasks;
use crate::tasks::time::Instant;

/// Timeout of the request to the leader.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

impl ConsensusTask {
    /// Handles the request of this node's own handle.
    pub(super) fn check_leave(&mut self, leaving: PeerId, answer: oneshot::Sender<Result<()>>) {
        let now = Instant::now();
        if let LeadershipRole::Leader { .. } = self.leadership.role() {
            let _ = answer.send(verdict(self.on_check_leave(&leaving.to_bytes())));
            return;
        }
        let request = self.context.envelope(ForwardRequest::CheckLeave { leaving: leaving.to_bytes() }).encode();
        let (Some(leader), Ok(payload)) = (self.leadership.leader(now), request) else {
            let _ = answer.send(Err(self.submitter.no_quorum()));
            return;
        };
        let asked = self.context.network.request(leader, Channel::Forward, payload, CHECK_TIMEOUT);
        let context = std::sync::Arc::clone(&self.context);
        tasks::spawn_local(async move {
            let answered = asked.await.ok().and_then(|bytes| Envelope::<ForwardAnswer>::decode(&bytes).ok());
            let answered = answered.filter(|envelope| context.belongs(envelope)).map(|envelope| envelope.body);
            let _ = answer.send(answered.map_or(Err(Error::NoQuorum), verdict));
        });
    }

    /// Answers the request. Only the leader knows which voters are up to date.
    pub(super) fn on_check_leave(&mut self, leaving: &[u8]) -> ForwardAnswer {
        let now = Instant::now();
        let LeadershipRole::Leader { .. } = self.leadership.role() else {
            return ForwardAnswer::not_leader(self.leadership.leader(now));
        };
        let Ok(leaving) = PeerId::from_bytes(leaving) else { return ForwardAnswer::Taken };
        match self.objection_to_removing(leaving, now) {
            Some(reason) => ForwardAnswer::Refused { reason },
            None => ForwardAnswer::Taken,
        }
    }
}

fn verdict(answer: ForwardAnswer) -> Result<()> {
    match answer {
        ForwardAnswer::Taken => Ok(()),
        ForwardAnswer::Refused { reason } => Err(Error::InvalidCall { call: "remove_member", reason }),
        _ => Err(Error::NoQuorum),
    }
}
