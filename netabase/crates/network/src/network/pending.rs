//! Waits for the answer to one request, and measures the link with it.
//!
//! Silence is a failure, and duration is not. So the end of a wait is computed again each time that it is reached.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::oneshot;

use super::compression::LARGE_BYTES_MIN;
use super::estimate::{Departure, LinkMeter};
use super::handle::{RequestError, RequestResult, Transport};
use super::protocol::Channel;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The longer a transfer has run, the more it costs to start it over. So it may pause for this many times as long, up to the maximum.
const PAUSE_FACTOR: u32 = 4;
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(8);
/// If a timer is this late, its own thread was stalled, and the answer may be waiting in a socket.
const STALL: Duration = Duration::from_millis(100);

/// A request that is queued or sent. Dropping this does not cancel it.
pub(super) struct PendingAnswer {
    transport: Arc<dyn Transport>,
    to: PeerId,
    channel: Channel,
    request_bytes: usize,
    began: Instant,
    /// No wait goes beyond this.
    deadline: Instant,
    meter: Arc<Mutex<LinkMeter>>,
    departure: Departure,
    answer: oneshot::Receiver<RequestResult>,
}

impl PendingAnswer {
    pub(super) fn send(
        transport: &Arc<dyn Transport>,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Self, RequestError> {
        let began = time::now();
        let deadline = began + timeout;
        let request_bytes = payload.len();
        let answer = transport.send(to, channel, payload, deadline)?;

        let meter = transport.meter(to).unwrap_or_default();
        let departure = lock(&meter).departure(began);
        let transport = Arc::clone(transport);
        Ok(PendingAnswer { transport, to, channel, request_bytes, began, deadline, meter, departure, answer })
    }

    /// Waits until the deadline.
    pub(super) async fn until_deadline(mut self) -> RequestResult {
        self.wait(self.deadline).await.unwrap_or_else(|| self.time_out())
    }

    /// Waits for an answer that the peer gives at once, and records its round trip. After `expected_within`, the connection
    /// counts as silent, but a later answer still counts.
    pub(super) async fn round_trip(mut self, expected_within: Duration) -> RequestResult {
        lock(&self.meter).on_asked(self.began);
        let mut answer = self.wait(self.began + expected_within).await;
        if answer.is_none() {
            self.transport.record_answer(&self.to, false);
            answer = self.wait(self.deadline).await;
        }

        let answer = answer.unwrap_or(Err(RequestError::Timeout));
        if is_from_peer(&answer) {
            lock(&self.meter).on_round_trip(time::now() - self.began);
        }
        answer
    }

    /// Waits while bytes cross the link, and then until the time that `give_up_at` returns. Its argument is the time at which the
    /// request was sent, or at which bytes have last moved since.
    pub(super) async fn until(mut self, give_up_at: impl Fn(Instant) -> Instant) -> RequestResult {
        let mut due = give_up_at(self.began);
        loop {
            if let Some(answer) = self.wait(due.min(self.deadline)).await {
                return answer;
            }

            let now = time::now();
            let was_stalled = now > due + STALL;
            let moved_at = self.transport.moved_at(self.to).map_or(self.began, |at| at.max(self.began));
            let pause_max = (PAUSE_FACTOR * (moved_at - self.began)).min(PAUSE_MAX);
            due = give_up_at(moved_at).max(moved_at + pause_max);

            if due.min(self.deadline) <= now {
                let unread = if was_stalled { self.wait(now + STALL).await } else { None };
                return unread.unwrap_or_else(|| self.time_out());
            }
        }
    }

    /// Returns `None` if there is no result at that time.
    async fn wait(&mut self, until: Instant) -> Option<RequestResult> {
        let result = time::timeout_at(until, &mut self.answer).await.ok()?;
        let result = result.unwrap_or(Err(RequestError::ConnectionLost));

        if !self.channel.carries_log() {
            // These channels always have requests: heartbeats, the regular exchange of records, and the greetings of a client.
            if is_from_peer(&result) {
                self.transport.record_answer(&self.to, true);
            }
        } else if let Ok(answer) = &result {
            let bytes = self.request_bytes + answer.len();
            if bytes >= LARGE_BYTES_MIN {
                lock(&self.meter).on_delivered(time::now(), self.departure, bytes);
            }
        }
        Some(result)
    }

    fn time_out(&self) -> RequestResult {
        self.transport.record_answer(&self.to, false);
        Err(RequestError::Timeout)
    }
}

/// Other errors come from this node itself, for example when a connection is dead.
fn is_from_peer(result: &RequestResult) -> bool {
    matches!(result, Ok(_) | Err(RequestError::Refused(_)))
}
