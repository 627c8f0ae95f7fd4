//! Receives a peer's requests of one channel on one connection, passes them to the node, and writes the answers.
//!
//! Invariants:
//! - A peer has at most `UNANSWERED_MAX` unanswered requests per channel, over all its connections.
//! - The peer is not read while it is at that limit, while the queue of the node is full, or while it exceeds its rate.
//! - No request of another protocol reaches the node.
//! - Answers are always written. A peer that reads none of them for too long loses its connection.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{AsyncRead, AsyncWrite};
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::{
    codec::{Frame, FrameError, FrameKind},
    directory::Directory,
    handle::Transport,
    in_flight::InFlightPermit,
    inbound::{Answer, Inbound, NetworkEvent, Reply, ReplyPath},
    limits::{FRAMES_PER_POLL, UNANSWERED_MAX},
    peer_limits::PeerLimits,
    protocol::{Channel, OTHER_PROTOCOL_REFUSAL, REFUSAL_BYTES_MAX},
    refused::RefusalReason,
    substream::{Substream, SubstreamError},
    transfer::Transfer,
};
use crate::tasks::time::{Instant, Sleep, sleep_until};

const LOG_TARGET: &str = "netabase::network::inlet";

/// The sender of the requests, and the queue that they go to.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) peer: PeerId,
    pub(super) connection: u64,
    pub(super) transfer: Arc<Transfer>,
    pub(super) channel: Channel,
    /// Whether the peer has opened the substream under a name of Netabase 0.1.
    pub(super) has_other_protocol: bool,
    pub(super) payload_bytes_max: usize,
    pub(super) peer_limits: Arc<PeerLimits>,
    pub(super) directory: Arc<Directory>,
    pub(super) events: mpsc::Sender<NetworkEvent>,
}

pub(super) struct Inlet<S> {
    source: Source,
    substream: Substream<S>,
    answers: mpsc::Receiver<(Frame, InFlightPermit)>,
    answer: mpsc::Sender<(Frame, InFlightPermit)>,
    /// A request that was read and waits for the limits of the peer.
    waiting: Option<Frame>,
    rate_checked: bool,
    pause: Option<Pin<Box<Sleep>>>,
    unread_timeout: UnreadTimeout,
    /// A request that waits for a slot in the queue of the node.
    admitted: Option<Inbound>,
    reservation: SlotReservation,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Inlet<S> {
    pub(super) fn new(stream: S, source: Source) -> Self {
        // There is always room: every answer holds a permit, and there are no more permits than this.
        let (answer, answers) = mpsc::channel(UNANSWERED_MAX);
        let substream = Substream::new(stream, source.channel, source.payload_bytes_max, Arc::clone(&source.transfer));
        Inlet {
            source,
            substream,
            answers,
            answer,
            waiting: None,
            rate_checked: false,
            pause: None,
            unread_timeout: UnreadTimeout::default(),
            admitted: None,
            reservation: SlotReservation::default(),
        }
    }

    /// See [`Substream::queue_receipt`].
    pub(super) fn queue_receipt(&mut self) -> bool {
        self.substream.queue_receipt()
    }

    /// Whether an answer cannot be written, since the peer does not read.
    pub(super) fn waits_for_reader(&self) -> bool {
        self.unread_timeout.waiting.is_some()
    }

    /// Ready only with the error that ends the substream.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SubstreamError> {
        let written = self
            .substream
            .poll_write(cx, |cx| self.answers.poll_recv(cx).map(|next| next.map(|(frame, _permit)| frame)));
        match written {
            Poll::Ready(Err(error)) => return Poll::Ready(error),
            Poll::Ready(Ok(())) => self.unread_timeout.stop(),
            Poll::Pending => {
                let timeout = self.source.directory.limits.slow_reader_timeout;
                if self.unread_timeout.poll_expired(self.substream.progress(), timeout, cx).is_ready() {
                    return Poll::Ready(SubstreamError::Unread);
                }
            }
        }
        for _ in 0..FRAMES_PER_POLL {
            match ready!(self.poll_request(cx)) {
                Ok(()) => {}
                Err(error) => return Poll::Ready(error),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Passes one request to the node.
    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), SubstreamError>> {
        if self.admitted.is_none() {
            let request = ready!(self.poll_admitted(cx))?;
            if self.source.has_other_protocol {
                request.reply.refuse(OTHER_PROTOCOL_REFUSAL);
                return Poll::Ready(Ok(()));
            }
            self.admitted = Some(request);
        }
        let events = self.source.directory.routes.queue_for(self.source.channel, &self.source.events);
        let permit = ready!(self.reservation.poll_permit(events, cx))?;
        if let Some(request) = self.admitted.take() {
            permit.send(NetworkEvent::Request(request));
        }
        Poll::Ready(Ok(()))
    }

    /// Reads one request and waits until the limits of the peer admit it.
    fn poll_admitted(&mut self, cx: &mut Context<'_>) -> Poll<Result<Inbound, SubstreamError>> {
        let frame = match self.waiting.take() {
            Some(frame) => frame,
            None => {
                self.rate_checked = false;
                ready!(self.substream.poll_read(cx))?
            }
        };
        if !matches!(frame.kind, FrameKind::Request | FrameKind::NarrowRequest) {
            return Poll::Ready(Err(FrameError::Misplaced(frame.kind).into()));
        }
        if self.poll_rate(cx).is_pending() {
            self.waiting = Some(frame);
            return Poll::Pending;
        }
        let in_flight = &self.source.peer_limits.in_flight_limits[self.source.channel.index()];
        let Poll::Ready(permit) = in_flight.poll_acquire(frame.payload.len(), cx) else {
            self.waiting = Some(frame);
            return Poll::Pending;
        };
        let reply = Reply::new(InletReplyPath {
            id: frame.id,
            payload_bytes_max: self.source.payload_bytes_max,
            is_narrow: frame.kind == FrameKind::NarrowRequest,
            permit,
            answers: self.answer.clone(),
        });
        let Source { peer: from, connection, channel, .. } = self.source;
        let delayed_requests = self.source.peer_limits.delayed_requests();
        Poll::Ready(Ok(Inbound { from, connection, delayed_requests, channel, payload: frame.payload, reply }))
    }
}

impl<S> Inlet<S> {
    /// Waits until the rate limit admits the request that was read.
    fn poll_rate(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.rate_checked {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
            }
            match self.source.peer_limits.take_request(Instant::now()) {
                Ok(()) => (self.rate_checked, self.pause) = (true, None),
                Err(due) => {
                    if self.pause.is_none() {
                        self.source.peer_limits.count_delayed_request();
                        let delayed = self.source.directory.refusals().count(RefusalReason::TooFast);
                        if delayed.is_power_of_two() {
                            let peer = self.source.peer;
                            tracing::warn!(
                                target: LOG_TARGET,
                                %peer, delayed, "a peer sends too many requests: see `NetworkLimits`"
                            );
                        }
                    }
                    self.pause = Some(Box::pin(sleep_until(due)));
                }
            }
        }
        Poll::Ready(())
    }
}

/// Detects a peer that does not read its answers.
#[derive(Default)]
struct UnreadTimeout {
    /// The progress so far, and the time by which the peer must have read more. `None` if everything is written.
    waiting: Option<(u64, Instant)>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl UnreadTimeout {
    /// Stops the timeout: everything is written.
    fn stop(&mut self) {
        self.waiting = None;
    }

    /// Ready if the peer has read nothing for `timeout`.
    fn poll_expired(&mut self, progress: u64, timeout: Duration, cx: &mut Context<'_>) -> Poll<()> {
        let deadline = match self.waiting {
            Some((before, deadline)) if before == progress => deadline,
            _ => {
                let deadline = Instant::now() + timeout;
                self.waiting = Some((progress, deadline));
                deadline
            }
        };
        // The timer is set again only when it fires: resetting it after each small write would be wasted work.
        loop {
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
            ready!(timer.as_mut().poll(cx));
            self.timer = None;
            if Instant::now() >= deadline {
                return Poll::Ready(());
            }
        }
    }
}

type Permit = mpsc::OwnedPermit<NetworkEvent>;
type Reserving = Pin<Box<dyn Future<Output = Result<Permit, mpsc::error::SendError<()>>> + Send>>;

/// Waits for a slot in the queue of the node. Substreams get slots in the order in which they began to wait.
#[derive(Default)]
struct SlotReservation(Option<Reserving>);

impl SlotReservation {
    fn poll_permit(
        &mut self,
        events: &mpsc::Sender<NetworkEvent>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Permit, SubstreamError>> {
        let reserving = match &mut self.0 {
            Some(reserving) => reserving,
            None => match events.clone().try_reserve_owned() {
                Ok(permit) => return Poll::Ready(Ok(permit)),
                Err(error) => self.0.insert(Box::pin(error.into_inner().reserve_owned())),
            },
        };
        let reserved = ready!(reserving.as_mut().poll(cx));
        self.0 = None;
        // An error means that the node has dropped its receiver: the network is about to end.
        Poll::Ready(reserved.map_err(|_| SubstreamError::Closed))
    }
}

/// Carries the answer of one request back to its sender.
struct InletReplyPath {
    id: u64,
    payload_bytes_max: usize,
    is_narrow: bool,
    permit: InFlightPermit,
    answers: mpsc::Sender<(Frame, InFlightPermit)>,
}

impl ReplyPath for InletReplyPath {
    fn poll_answer_capacity(&self, cx: &Context<'_>) -> Poll<()> {
        self.permit.poll_answer_capacity(cx)
    }

    fn send_answer(self: Box<Self>, answer: Answer) {
        let InletReplyPath { id, payload_bytes_max, is_narrow, mut permit, answers, .. } = *self;
        let (kind, payload) = match answer {
            Answer::Response(payload) if payload.len() <= payload_bytes_max => (FrameKind::Response, payload),
            Answer::Response(payload) => {
                let bytes = payload.len();
                tracing::error!(
                    target: LOG_TARGET,
                    bytes, payload_bytes_max, "an answer exceeds the size limit of its channel"
                );
                (FrameKind::Refused, refusal(format!("the answer has {bytes} bytes, the limit is {payload_bytes_max}")))
            }
            Answer::Refused(reason) => (FrameKind::Refused, refusal(reason)),
        };
        let frame = Frame { id, kind, payload };
        let frame = if is_narrow { frame.compressed() } else { frame };
        permit.resize(frame.payload.len());
        // If the queue is closed, the connection is gone and the requester gets `ConnectionLost`. It is never full, see
        // `Inlet::new`.
        let _ = answers.try_send((frame, permit));
    }
}

fn refusal(mut reason: String) -> Bytes {
    let mut bytes = reason.len().min(REFUSAL_BYTES_MAX);
    while !reason.is_char_boundary(bytes) {
        bytes -= 1;
    }
    reason.truncate(bytes);
    reason.into()
}
