//! Handles all channels of one connection, with at most one substream per channel and direction.
//!
//! The task of the connection polls it, so a slow connection does not delay the others.

use std::{
    array,
    convert::Infallible,
    future::{Ready, ready},
    iter, slice,
    sync::Arc,
    task::{Context, Poll},
};

use libp2p::{
    PeerId, Stream, StreamProtocol,
    core::{InboundUpgrade, OutboundUpgrade, UpgradeInfo},
    swarm::{
        ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol,
        handler::{ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
};
use tokio::sync::mpsc;

use super::codec::FrameError;
#[cfg(not(target_family = "wasm"))]
use super::connection_task::ConnectionTask;
use super::directory::{Directory, OutboundQueues, OutboundReceivers};
use super::handle::RequestError;
use super::inbound::NetworkEvent;
use super::inlet::{Inlet, Source};
use super::limits::RECEIPT_INTERVAL;
use super::outlet::{Outlet, OutletAction};
use super::peer_limits::PeerLimits;
use super::protocol::{Channel, PerChannel, STREAM_NAMES};
use super::refused::RefusalReason;
use super::substream::SubstreamError;
use super::transfer::Transfer;
use super::woken::PartWaker;
use crate::network::NetworkLimitsInternal as _;
use crate::tasks::time::Instant;

const LOG_TARGET: &str = "netabase::network::handler";

/// What a handler tells the behaviour. It reports each of the two at most once.
#[derive(Debug)]
pub(super) enum Report {
    /// The peer broke the protocol: its connection must be closed.
    Violation { channel: Channel, error: ViolationKind },
    /// The peer has another protocol number.
    OtherProtocol,
}

/// Whether the peer has the protocol number of this program.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProtocolMatch {
    Assumed,
    /// A substream has shown that it has not.
    Failed,
    Reported,
}

/// How the peer broke the protocol.
#[derive(Debug, thiserror::Error)]
pub(super) enum ViolationKind {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the peer does not read its answers")]
    Unread,
    #[error("the peer may not use this channel")]
    NotAllowed,
    #[error("the peer opens too many streams")]
    Streams,
}

impl ViolationKind {
    pub(super) fn reason(&self) -> RefusalReason {
        match self {
            ViolationKind::Frame(FrameError::TooLarge { .. }) => RefusalReason::TooLarge,
            ViolationKind::Frame(_) => RefusalReason::Malformed,
            ViolationKind::Unread => RefusalReason::SlowReader,
            ViolationKind::NotAllowed => RefusalReason::NotAllowed,
            ViolationKind::Streams => RefusalReason::Streams,
        }
    }
}

enum ChannelEvent {
    NeedsStream,
    Violation(ViolationKind),
}

pub(super) struct Handler {
    peer_limits: Arc<PeerLimits>,
    sources: PerChannel<Source>,
    inlets: PerChannel<Option<Inlet<Stream>>>,
    outlets: PerChannel<Outlet<Stream>>,
    /// One for both streams of a channel.
    wakers: PerChannel<PartWaker>,
    #[cfg(not(target_family = "wasm"))]
    task: Arc<std::sync::OnceLock<Arc<ConnectionTask>>>,
    protocol_match: ProtocolMatch,
    transfer: Arc<Transfer>,
    /// The earliest time for the next receipt.
    receipt_due: Instant,
    /// The violation to report at the next poll, with its channel.
    unreported: Option<(Channel, ViolationKind)>,
    /// Set once a violation was reported. Then nothing is read or written any more.
    violated: bool,
}

impl Handler {
    pub(super) fn new(
        peer: PeerId,
        directory: &Arc<Directory>,
        peer_limits: Arc<PeerLimits>,
        outbound: &OutboundQueues,
        queues: OutboundReceivers,
        events: &mpsc::Sender<NetworkEvent>,
    ) -> Self {
        let limits = &directory.limits;
        let transfer = Arc::clone(&outbound.transfer);
        let connection = u64::from_be_bytes(crate::entropy::bytes());
        let sources = Channel::ALL.map(|channel| Source {
            peer,
            connection,
            transfer: Arc::clone(&transfer),
            channel,
            has_other_protocol: false,
            payload_bytes_max: limits.payload_bytes_max(channel),
            peer_limits: Arc::clone(&peer_limits),
            directory: Arc::clone(directory),
            events: events.clone(),
        });
        let mut queues = queues.into_iter();
        let outlets = Channel::ALL.map(|channel| {
            let queue = queues.next().expect("a queue for every channel");
            Outlet::new(channel, limits.payload_bytes_max(channel), queue, Arc::clone(&transfer))
        });
        Handler {
            peer_limits,
            sources,
            inlets: array::from_fn(|_| None),
            outlets,
            wakers: PerChannel::default(),
            #[cfg(not(target_family = "wasm"))]
            task: Arc::clone(&outbound.task),
            protocol_match: ProtocolMatch::Assumed,
            transfer,
            receipt_due: Instant::now(),
            unreported: None,
            violated: false,
        }
    }

    /// Tells the peer that its message is arriving. This needs no timer: each further part causes a poll.
    fn queue_receipt(&mut self) {
        if !self.transfer.take_needs_receipt() {
            return;
        }
        let now = Instant::now();
        if now >= self.receipt_due
            && (self.inlets.iter_mut().flatten().any(Inlet::queue_receipt)
                || self.outlets.iter_mut().any(Outlet::queue_receipt))
        {
            self.receipt_due = now + RECEIPT_INTERVAL;
            self.wakers.iter().for_each(PartWaker::mark);
        }
    }

    /// Moves the connection of a client to the thread that serves it. Those of nodes stay with the consensus.
    #[cfg(not(target_family = "wasm"))]
    fn move_to_client_server(&self) {
        let runtime = self.sources[Channel::Client.index()].directory.client_runtime.get();
        if let Some((task, runtime)) = self.task.get().zip(runtime)
            && !self.peer_limits.may_use(Channel::Paxos)
        {
            task.move_to(runtime);
        }
    }

    fn poll_channel(&mut self, channel: Channel, cx: &Context<'_>) -> Poll<ChannelEvent> {
        let inlet = &mut self.inlets[channel.index()];
        let outlet = &mut self.outlets[channel.index()];
        let waker = &mut self.wakers[channel.index()];
        // Its timeout depends on the progress of the whole connection.
        if inlet.as_ref().is_some_and(Inlet::waits_for_reader) {
            waker.mark();
        }

        waker.poll(cx, |cx| {
            // The role of the peer may have changed since it opened the stream. Its next stream ends the connection.
            if inlet.is_some() && !self.peer_limits.may_use(channel) {
                *inlet = None;
            }
            if let Some(Poll::Ready(error)) = inlet.as_mut().map(|inlet| inlet.poll(cx)) {
                tracing::debug!(target: LOG_TARGET, ?channel, %error, "an incoming substream ended");
                *inlet = None;
                match error {
                    SubstreamError::ProtocolViolation(error) => {
                        return Poll::Ready(ChannelEvent::Violation(error.into()));
                    }
                    SubstreamError::Unread => return Poll::Ready(ChannelEvent::Violation(ViolationKind::Unread)),
                    SubstreamError::Io(_) | SubstreamError::Closed => {}
                }
            }

            outlet.poll(cx).map(|action| match action {
                OutletAction::Open => ChannelEvent::NeedsStream,
                OutletAction::Close(error) => ChannelEvent::Violation(error.into()),
            })
        })
    }

    /// Ends all requests and substreams of this connection.
    fn shut(&mut self) {
        self.inlets = array::from_fn(|_| None);
        self.outlets.iter_mut().for_each(Outlet::shut);
    }

    fn on_other_protocol(&mut self) {
        if self.protocol_match == ProtocolMatch::Assumed {
            self.protocol_match = ProtocolMatch::Failed;
        }
    }

    fn report_violation(&mut self, channel: Channel, error: ViolationKind) -> Poll<Event> {
        self.violated = true;
        self.shut();
        Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(Report::Violation { channel, error }))
    }
}

type Event = ConnectionHandlerEvent<Protocols, Channel, Report>;

impl ConnectionHandler for Handler {
    type FromBehaviour = Infallible;
    type ToBehaviour = Report;
    type InboundProtocol = Protocols;
    type OutboundProtocol = Protocols;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Channel;

    fn listen_protocol(&self) -> SubstreamProtocol<Protocols> {
        SubstreamProtocol::new(Protocols(&STREAM_NAMES), ())
    }

    /// Connections to allowed peers stay open until one side closes them.
    fn connection_keep_alive(&self) -> bool {
        true
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        if self.violated {
            return Poll::Pending;
        }
        if let Some((channel, kind)) = self.unreported.take() {
            return self.report_violation(channel, kind);
        }
        if self.protocol_match == ProtocolMatch::Failed {
            self.protocol_match = ProtocolMatch::Reported;
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(Report::OtherProtocol));
        }
        #[cfg(not(target_family = "wasm"))]
        if self.task.get().is_none()
            && let Some(task) = ConnectionTask::current()
        {
            let _ = self.task.set(task);
        }

        self.queue_receipt();
        for channel in Channel::ALL {
            match self.poll_channel(channel, cx) {
                Poll::Ready(ChannelEvent::NeedsStream) => {
                    let protocol = Protocols(slice::from_ref(channel.protocol()));
                    return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest {
                        protocol: SubstreamProtocol::new(protocol, channel),
                    });
                }
                Poll::Ready(ChannelEvent::Violation(kind)) => return self.report_violation(channel, kind),
                Poll::Pending => {}
            }
        }
        Poll::Pending
    }

    /// Ends the requests now: the multiplexer may take long to close.
    fn poll_close(&mut self, _: &mut Context<'_>) -> Poll<Option<Report>> {
        self.shut();
        Poll::Ready(None)
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Protocols, Protocols, (), Channel>) {
        match event {
            // A second substream replaces the first: the peer has opened it because the first one failed.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol: (name, stream), .. })
                if !self.violated =>
            {
                let channel = Channel::of_protocol(&name).expect("libp2p accepts only the names that were offered");
                if !self.peer_limits.may_use(channel) {
                    self.unreported = Some((channel, ViolationKind::NotAllowed));
                    return;
                }
                if !self.peer_limits.take_stream(Instant::now()) {
                    self.unreported = Some((channel, ViolationKind::Streams));
                    return;
                }

                let has_other_protocol = name != *channel.protocol();
                if has_other_protocol {
                    self.on_other_protocol();
                }

                let source = Source { has_other_protocol, ..self.sources[channel.index()].clone() };
                self.inlets[channel.index()] = Some(Inlet::new(stream, source));
                self.wakers[channel.index()].mark();
                #[cfg(not(target_family = "wasm"))]
                if channel == Channel::Client {
                    self.move_to_client_server();
                }
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
                protocol: (_, stream),
                info: channel,
            }) if !self.violated => {
                self.outlets[channel.index()].on_opened(stream);
                self.wakers[channel.index()].mark();
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info: channel, error }) => {
                let error = match error {
                    StreamUpgradeError::NegotiationFailed => {
                        self.on_other_protocol();
                        RequestError::NotConnected
                    }
                    StreamUpgradeError::Timeout | StreamUpgradeError::Io(_) => RequestError::ConnectionLost,
                    StreamUpgradeError::Apply(never) => match never {},
                };
                self.outlets[channel.index()].on_refused(&error);
                self.wakers[channel.index()].mark();
            }
            _ => {}
        }
    }
}

/// The protocols that may be negotiated for a substream. The result says which one was chosen.
#[derive(Debug, Clone)]
pub(super) struct Protocols(&'static [StreamProtocol]);

impl UpgradeInfo for Protocols {
    type Info = StreamProtocol;
    type InfoIter = iter::Cloned<slice::Iter<'static, StreamProtocol>>;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.iter().cloned()
    }
}

impl InboundUpgrade<Stream> for Protocols {
    type Output = (StreamProtocol, Stream);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, protocol: StreamProtocol) -> Self::Future {
        ready(Ok((protocol, stream)))
    }
}

impl OutboundUpgrade<Stream> for Protocols {
    type Output = (StreamProtocol, Stream);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_outbound(self, stream: Stream, protocol: StreamProtocol) -> Self::Future {
        ready(Ok((protocol, stream)))
    }
}
