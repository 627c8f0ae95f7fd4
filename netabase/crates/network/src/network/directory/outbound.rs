//! The queues in which requests wait for one connection, one for each channel.

use std::array;
use std::sync::Arc;
#[cfg(not(target_family = "wasm"))]
use std::sync::OnceLock;

use bytes::Bytes;
use libp2p::Multiaddr;
use tokio::sync::{mpsc, oneshot};

#[cfg(not(target_family = "wasm"))]
use crate::network::connection_task::ConnectionTask;
use crate::network::handle::{RequestError, RequestResult};
use crate::network::in_flight::{InFlightLimit, InFlightPermit};
use crate::network::limits::{NetworkLimits, OUTBOUND_QUEUE_MAX};
use crate::network::protocol::{Channel, PerChannel};
use crate::network::reachability::Route;
use crate::network::transfer::Transfer;
use crate::tasks::time::Instant;

/// A request that waits for its substream.
#[derive(Debug)]
pub(in crate::network) struct Outgoing {
    pub(in crate::network) payload: Bytes,
    /// Whether the request and its answer are worth compressing.
    pub(in crate::network) is_narrow: bool,
    pub(in crate::network) deadline: Instant,
    pub(in crate::network) requester: oneshot::Sender<RequestResult>,
    /// Counts the request against the limits of its queue until it leaves the queue.
    pub(super) _queued: InFlightPermit,
}

impl Outgoing {
    pub(super) fn enter(self, queue: &mpsc::Sender<Outgoing>) -> Result<(), RequestError> {
        queue.try_send(self).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => RequestError::QueueFull,
            mpsc::error::TrySendError::Closed(_) => RequestError::NotConnected,
        })
    }
}

/// The receivers of the queues of one connection. Its handler owns them.
pub(in crate::network) type OutboundReceivers = PerChannel<mpsc::Receiver<Outgoing>>;

/// The senders of the queues of one connection.
#[derive(Debug)]
pub(in crate::network) struct OutboundQueues {
    queues: PerChannel<(mpsc::Sender<Outgoing>, Arc<InFlightLimit>)>,
    /// The address of the peer, once it has turned out to have another protocol number. The connection stays open, so that the peer
    /// gets the reason and neither side dials again. It carries no more requests of this node.
    pub(super) other_protocol_at: Option<Multiaddr>,
    pub(in crate::network) transfer: Arc<Transfer>,
    pub(in crate::network) route: Route,
    /// Set when the task first polls the handler.
    #[cfg(not(target_family = "wasm"))]
    pub(in crate::network) task: Arc<OnceLock<Arc<ConnectionTask>>>,
}

impl OutboundQueues {
    pub(in crate::network) fn open(limits: &NetworkLimits) -> (OutboundQueues, OutboundReceivers) {
        let mut receivers = array::from_fn(|_| None);
        let queues = array::from_fn(|channel| {
            let (sender, receiver) = mpsc::channel(OUTBOUND_QUEUE_MAX);
            receivers[channel] = Some(receiver);
            (sender, InFlightLimit::new(OUTBOUND_QUEUE_MAX, limits.outbound_bytes_max()))
        });
        let receivers = receivers.map(|receiver| receiver.expect("the loop above creates a queue for every channel"));
        let outbound = OutboundQueues {
            queues,
            other_protocol_at: None,
            transfer: Arc::default(),
            route: Route::Direct,
            #[cfg(not(target_family = "wasm"))]
            task: Arc::default(),
        };
        (outbound, receivers)
    }

    /// Returns the queue of a channel, and room in it for a request of this size.
    pub(super) fn reserve(
        &self,
        channel: Channel,
        bytes: usize,
    ) -> Result<(&mpsc::Sender<Outgoing>, InFlightPermit), RequestError> {
        let (queue, in_flight) = &self.queues[channel.index()];
        Ok((queue, in_flight.try_acquire(bytes).ok_or(RequestError::QueueFull)?))
    }

    pub(super) fn is_open(&self) -> bool {
        !self.queues[0].0.is_closed()
    }

    pub(super) fn carries_requests(&self) -> bool {
        self.is_open() && self.other_protocol_at.is_none()
    }
}
