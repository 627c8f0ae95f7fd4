//! Encodes and decodes the messages that several parts of the consensus task exchange with peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::Serialize;

use crate::consensus::context::EpochContext;
use crate::consensus::message::{Envelope, ForwardAnswer, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest};
use crate::network::{Channel, Reply, RequestError};
use crate::schema::codec;

/// Maximum size of the chosen rows in one answer.
pub(super) const FETCH_BYTES_MAX: u64 = 1 << 20;

/// Answers a request on the Paxos, forward or sync channel.
pub(super) fn answer_with<T: Serialize>(context: &EpochContext, reply: Reply, answer: T) {
    match context.envelope(answer).encode() {
        Ok(bytes) => reply.send(bytes),
        Err(error) => tracing::warn!(%error, "cannot encode an answer"),
    }
}

/// Answers a request on the heartbeat channel.
pub(super) fn answer_heartbeat(reply: Reply, answer: &HeartbeatMessage<HeartbeatAnswer>) {
    if let Ok(bytes) = codec::encode(answer) {
        reply.send(Bytes::from(bytes));
    }
}

/// Encodes a request of this epoch for the heartbeat channel.
pub(super) fn encode_heartbeat(context: &EpochContext, request: HeartbeatRequest) -> Option<Bytes> {
    codec::encode(&HeartbeatMessage::InEpoch(context.envelope(request))).ok().map(Bytes::from)
}

/// Decodes an answer from the heartbeat channel. Returns `None` unless it belongs to this cluster and epoch.
pub(super) fn decode_heartbeat(context: &EpochContext, answer: &[u8]) -> Option<Envelope<HeartbeatAnswer>> {
    match codec::decode(answer).ok()? {
        HeartbeatMessage::InEpoch(envelope) if context.belongs(&envelope) => Some(envelope),
        _ => None,
    }
}

/// Sends a request on the forward channel immediately, and returns the future of its answer.
pub(super) fn ask_leader(
    context: &Arc<EpochContext>,
    leader: PeerId,
    payload: Bytes,
    silence_max: Duration,
) -> impl Future<Output = Result<ForwardAnswer, RequestError>> + use<> {
    let answer = context.network.request_until_silent(leader, Channel::Forward, payload, silence_max);
    let context = Arc::clone(context);
    async move {
        match Envelope::<ForwardAnswer>::decode(&answer.await?) {
            Ok(envelope) if context.belongs(&envelope) => Ok(envelope.body),
            // The answer is unusable, but the leader may have handled the request.
            _ => Err(RequestError::ConnectionLost),
        }
    }
}
