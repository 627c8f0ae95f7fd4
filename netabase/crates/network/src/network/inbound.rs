//! The events that the network delivers to the node: requests to answer, and which peers connect and disconnect.

use std::{
    future::poll_fn,
    sync::OnceLock,
    task::{Context, Poll},
};

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::protocol::Channel;

/// All events go to the node through one bounded queue.
///
/// For each peer, `Connected` comes first. It is repeated if other connections have replaced the reported one: the peer
/// may have restarted in the meantime. `Disconnected` means that no connection is left. These events come from another
/// task than the requests, so the first request of a peer may arrive before its `Connected`.
#[derive(Debug)]
pub enum NetworkEvent {
    Request(Inbound),
    Connected(PeerId),
    Disconnected(PeerId),
}

/// Routes the requests of some channels to queues of their own, past the queue of the consensus.
#[derive(Debug, Default)]
pub(crate) struct Routes([OnceLock<mpsc::Sender<NetworkEvent>>; Channel::COUNT]);

impl Routes {
    /// From now on, requests of this channel go to this queue.
    pub(crate) fn open(&self, channel: Channel, queue: mpsc::Sender<NetworkEvent>) {
        // A node calls this only once per channel.
        let _ = self.0[channel.index()].set(queue);
    }

    /// Returns the queue for requests of this channel.
    pub(crate) fn queue_for<'a>(
        &'a self,
        channel: Channel,
        others: &'a mpsc::Sender<NetworkEvent>,
    ) -> &'a mpsc::Sender<NetworkEvent> {
        self.0[channel.index()].get().unwrap_or(others)
    }
}

/// A request of a peer that may send it. Its payload is within the limit of the channel.
#[derive(Debug)]
pub struct Inbound {
    pub from: PeerId,
    /// A random number of the connection. It tells programs apart that share an identity.
    pub connection: u64,
    /// How many requests of the sender had to wait for its rate limit so far.
    pub delayed_requests: u64,
    pub channel: Channel,
    pub payload: Bytes,
    pub reply: Reply,
}

/// The way back for the answer of one request; implemented by each transport. Must not block.
pub trait ReplyPath: Send {
    fn send_answer(self: Box<Self>, answer: Answer);

    /// Ready while the answers that the requester has not read yet are within their limit.
    fn poll_answer_capacity(&self, _cx: &Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Response(Bytes),
    Refused(String),
}

/// The right to answer one request. If it is dropped unused it sends a refusal, so that the requester does not wait for
/// a node that lost its request.
pub struct Reply {
    path: Option<Box<dyn ReplyPath>>,
}

impl Reply {
    pub fn new(path: impl ReplyPath + 'static) -> Self {
        Reply { path: Some(Box::new(path)) }
    }

    /// Waits until the requester has read enough of its earlier answers.
    pub async fn wait_for_answer_capacity(&self) {
        poll_fn(|cx| self.path.as_ref().map_or(Poll::Ready(()), |path| path.poll_answer_capacity(cx))).await;
    }

    /// Sends the answer. It is lost without an error if the connection is gone, and replaced by a refusal if it exceeds
    /// the limit of the channel.
    pub fn send(mut self, payload: Bytes) {
        self.send_answer(Answer::Response(payload));
    }

    /// Refuses to serve the request. The requester gets `RequestError::Refused`.
    pub fn refuse(mut self, reason: impl Into<String>) {
        self.send_answer(Answer::Refused(reason.into()));
    }

    fn send_answer(&mut self, answer: Answer) {
        if let Some(path) = self.path.take() {
            path.send_answer(answer);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.send_answer(Answer::Refused("the request was dropped without an answer".into()));
    }
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}
