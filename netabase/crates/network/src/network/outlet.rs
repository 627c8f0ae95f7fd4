//! Sends this node's requests of one channel on one connection, and receives their answers.
//!
//! Invariants:
//! - The sender of each request is used or dropped, so every requester gets a result.
//! - The table of awaited answers is bounded, even if most of its requesters have given up.

use std::{
    collections::HashMap,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};

use super::{
    codec::{Frame, FrameError, FrameKind},
    directory::Outgoing,
    handle::{RequestError, RequestResult},
    limits::{FRAMES_PER_POLL, IN_FLIGHT_MAX},
    protocol::Channel,
    substream::{Substream, SubstreamError},
    transfer::Transfer,
};
use crate::tasks::time::Instant;

const LOG_TARGET: &str = "netabase::network::outlet";

/// An action that the handler performs for an outlet.
#[derive(Debug)]
pub(super) enum OutletAction {
    /// Open a substream, then call `on_opened` or `on_refused`.
    Open,
    /// Close the connection.
    Close(FrameError),
}

pub(super) struct Outlet<S> {
    channel: Channel,
    payload_bytes_max: usize,
    queue: mpsc::Receiver<Outgoing>,
    state: State<S>,
    awaited: AwaitedAnswers,
    transfer: Arc<Transfer>,
}

enum State<S> {
    /// Nothing was sent yet, or the substream failed. The next request opens a new one.
    Closed,
    /// A substream is being opened for this first request.
    Opening(Option<Outgoing>),
    Open {
        substream: Substream<S>,
        first: Option<Outgoing>,
    },
}

impl<S: AsyncRead + AsyncWrite + Unpin> Outlet<S> {
    pub(super) fn new(
        channel: Channel,
        payload_bytes_max: usize,
        queue: mpsc::Receiver<Outgoing>,
        transfer: Arc<Transfer>,
    ) -> Self {
        Outlet { channel, payload_bytes_max, queue, state: State::Closed, awaited: AwaitedAnswers::default(), transfer }
    }

    pub(super) fn on_opened(&mut self, stream: S) {
        let first = match &mut self.state {
            State::Opening(first) => first.take(),
            State::Closed | State::Open { .. } => None,
        };
        self.state = State::Open {
            substream: Substream::new(stream, self.channel, self.payload_bytes_max, Arc::clone(&self.transfer)),
            first,
        };
    }

    /// Ends all waiting requests with this error, since no substream could be opened.
    pub(super) fn on_refused(&mut self, error: &RequestError) {
        if let State::Opening(Some(first)) = std::mem::replace(&mut self.state, State::Closed) {
            let _ = first.requester.send(Err(error.clone()));
        }
        while let Ok(outgoing) = self.queue.try_recv() {
            let _ = outgoing.requester.send(Err(error.clone()));
        }
    }

    /// See [`Substream::queue_receipt`].
    pub(super) fn queue_receipt(&mut self) -> bool {
        match &mut self.state {
            State::Open { substream, .. } => substream.queue_receipt(),
            State::Closed | State::Opening(_) => false,
        }
    }

    /// Receives answers and sends requests.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<OutletAction> {
        let State::Open { substream, first } = &mut self.state else {
            return self.poll_open(cx);
        };
        let error = match self.awaited.poll_read(substream, cx) {
            Poll::Ready(error) => error,
            Poll::Pending => {
                let written = substream.poll_write(cx, |cx| {
                    loop {
                        let outgoing = match first.take() {
                            Some(first) => Some(first),
                            None => std::task::ready!(self.queue.poll_recv(cx)),
                        };
                        let Some(outgoing) = outgoing else {
                            return Poll::Ready(None);
                        };
                        if let Some(frame) = self.awaited.register(outgoing) {
                            return Poll::Ready(Some(frame));
                        }
                    }
                });
                match written {
                    Poll::Ready(Err(error)) => error,
                    Poll::Ready(Ok(())) | Poll::Pending => return Poll::Pending,
                }
            }
        };
        tracing::debug!(target: LOG_TARGET, channel = ?self.channel, %error, "an outgoing substream ended");
        // Queued requests fail, too. If they stayed, a peer that closes every substream would make this node open new
        // ones in a busy loop.
        self.close();
        match error {
            SubstreamError::ProtocolViolation(error) => Poll::Ready(OutletAction::Close(error)),
            SubstreamError::Io(_) | SubstreamError::Closed | SubstreamError::Unread => self.poll_open(cx),
        }
    }

    /// Asks for a substream when the first request arrives.
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<OutletAction> {
        if matches!(self.state, State::Closed)
            && let Poll::Ready(Some(first)) = self.queue.poll_recv(cx)
        {
            self.state = State::Opening(Some(first));
            return Poll::Ready(OutletAction::Open);
        }
        Poll::Pending
    }

    /// Ends all queued and awaited requests with `ConnectionLost`.
    fn close(&mut self) {
        self.state = State::Closed;
        self.awaited = AwaitedAnswers::default();
        while self.queue.try_recv().is_ok() {}
    }

    /// Closes the queue, so that senders see immediately that the connection is gone.
    pub(super) fn shut(&mut self) {
        self.queue.close();
        self.close();
    }
}

/// Requests that were sent and have no answer yet, by their number.
#[derive(Debug, Default)]
struct AwaitedAnswers {
    requesters: HashMap<u64, oneshot::Sender<RequestResult>>,
    last_id: u64,
    /// The number of entries at which those whose requester has given up are removed.
    sweep_at: usize,
}

impl AwaitedAnswers {
    const SWEEP_MIN: usize = 256;

    /// Registers a request and returns its frame. `None` if its deadline has passed or too many requests are in flight.
    fn register(&mut self, outgoing: Outgoing) -> Option<Frame> {
        let Outgoing { payload, is_narrow, deadline, requester, .. } = outgoing;
        if deadline <= Instant::now() {
            let _ = requester.send(Err(RequestError::Timeout));
            return None;
        }
        if self.requesters.len() >= self.sweep_at {
            self.requesters.retain(|_, requester| !requester.is_closed());
            self.sweep_at = (2 * self.requesters.len()).clamp(Self::SWEEP_MIN, IN_FLIGHT_MAX);
        }
        if self.requesters.len() >= IN_FLIGHT_MAX {
            let _ = requester.send(Err(RequestError::QueueFull));
            return None;
        }
        self.last_id += 1;
        self.requesters.insert(self.last_id, requester);
        let frame = Frame { id: self.last_id, kind: FrameKind::Request, payload };
        Some(if is_narrow { frame.compressed() } else { frame })
    }

    /// Ready only with the error that ends the substream.
    fn poll_read<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        substream: &mut Substream<S>,
        cx: &mut Context<'_>,
    ) -> Poll<SubstreamError> {
        for _ in 0..FRAMES_PER_POLL {
            match substream.poll_read(cx) {
                Poll::Ready(Ok(frame)) => {
                    if let Err(error) = self.on_answer(frame) {
                        return Poll::Ready(error.into());
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(error),
                Poll::Pending => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Delivers an answer. Ignores unknown ids: of repeated answers, and of answers that arrive after the requester has
    /// given up.
    fn on_answer(&mut self, frame: Frame) -> Result<(), FrameError> {
        let Frame { id, kind, payload } = frame;
        let result = match kind {
            FrameKind::Response => Ok(payload),
            FrameKind::Refused => Err(RequestError::Refused(String::from_utf8_lossy(&payload).into_owned())),
            _ => return Err(FrameError::Misplaced(kind)),
        };
        if let Some(requester) = self.requesters.remove(&id) {
            let _ = requester.send(result);
        }
        Ok(())
    }
}
