//! Sends and answers the pings of one connection. A ping is 32 bytes, which the peer returns on the same substream.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{io, mem};

use futures::future::BoxFuture;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _};
use libp2p::core::upgrade::ReadyUpgrade;
use libp2p::swarm::handler::{ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound};
use libp2p::swarm::{ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol};
use libp2p::{Stream, StreamProtocol, ping};

use crate::network::limits::{NetworkLimits, TRANSFER_TIME_MAX};
use crate::tasks::time::{Instant, Sleep, sleep};

const PING_BYTES: usize = 32;
/// The timeout passes in this many steps. So a stall of this process counts as one step, however long it is.
const TIMEOUT_STEPS: u32 = 20;

type Upgrade = ReadyUpgrade<StreamProtocol>;
type Event = ConnectionHandlerEvent<Upgrade, (), PingResult>;

#[derive(Debug)]
pub(in crate::network) enum PingResult {
    RoundTrip(Duration),
    /// Repeated at each step, until the answer arrives or the connection is closed.
    Overdue,
}

/// A reason to ping early.
#[derive(Clone, Copy, Debug)]
pub(in crate::network) enum Doubt {
    /// The peer does not answer requests.
    Silent,
    /// The peer has completed another handshake.
    Reconnected,
}

/// The substream for the pings of this side.
enum Outbound {
    Closed,
    Opening,
    Idle(Stream),
    Waiting(BoxFuture<'static, io::Result<(Stream, Duration)>>),
    Unsupported,
}

#[derive(Clone, Copy)]
enum State {
    Alive { since: Instant },
    Asking { time_left: Duration },
}

pub(in crate::network) struct PingHandler {
    limits: NetworkLimits,
    /// The time between pings, if they are rare.
    rest: Option<Duration>,
    state: State,
    /// Ends at the next ping, or at the next step of its timeout.
    timer: Pin<Box<Sleep>>,
    outbound: Outbound,
    inbound: Option<BoxFuture<'static, io::Result<Stream>>>,
}

impl PingHandler {
    pub(super) fn new(limits: NetworkLimits, rest: Option<Duration>) -> Self {
        PingHandler {
            limits,
            rest,
            state: State::Asking { time_left: limits.ping_timeout },
            timer: Box::pin(sleep(Duration::ZERO)),
            outbound: Outbound::Closed,
            inbound: None,
        }
    }

    fn on_alive(&mut self) {
        self.state = State::Alive { since: Instant::now() };
        self.timer.set(sleep(self.rest.unwrap_or(self.limits.ping_interval)));
    }

    fn ask(&mut self, timeout: Duration) {
        if let State::Asking { time_left } = &mut self.state {
            *time_left = timeout.min(*time_left);
        } else {
            self.state = State::Asking { time_left: timeout };
            self.timer.set(sleep(Duration::ZERO));
        }
    }

    fn on_timer(&mut self) -> Option<Event> {
        let time_left = match self.state {
            State::Alive { .. } => self.limits.ping_timeout,
            State::Asking { time_left } => time_left,
        };
        let step = self.limits.ping_timeout / TIMEOUT_STEPS;
        self.state = State::Asking { time_left: time_left.saturating_sub(step) };
        self.timer.set(sleep(step));

        self.outbound = match mem::replace(&mut self.outbound, Outbound::Opening) {
            Outbound::Closed => {
                let protocol = self.listen_protocol().with_timeout(TRANSFER_TIME_MAX);
                return Some(Event::OutboundSubstreamRequest { protocol });
            }
            Outbound::Idle(stream) => Outbound::Waiting(send(stream).boxed()),
            other => other,
        };
        time_left.is_zero().then_some(Event::NotifyBehaviour(PingResult::Overdue))
    }

    /// Answers one ping at most, so that a flood of them does not occupy the thread.
    fn poll_inbound(&mut self, cx: &mut Context<'_>) {
        let Some(Poll::Ready(result)) = self.inbound.as_mut().map(|inbound| inbound.poll_unpin(cx)) else { return };
        self.inbound = result.ok().map(|stream| answer(stream).boxed());
        cx.waker().wake_by_ref();

        // Nodes of a cluster still send their own pings, which measure the round trip.
        if self.rest.is_some() && matches!(self.state, State::Alive { .. }) {
            self.on_alive();
        }
    }
}

impl ConnectionHandler for PingHandler {
    type FromBehaviour = Doubt;
    type ToBehaviour = PingResult;
    type InboundProtocol = Upgrade;
    type OutboundProtocol = Upgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Upgrade> {
        SubstreamProtocol::new(ReadyUpgrade::new(ping::PROTOCOL_NAME), ())
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        self.poll_inbound(cx);
        loop {
            if let Outbound::Waiting(ping) = &mut self.outbound {
                match ping.poll_unpin(cx) {
                    Poll::Ready(Ok((stream, round_trip))) => {
                        self.outbound = Outbound::Idle(stream);
                        self.on_alive();
                        return Poll::Ready(Event::NotifyBehaviour(PingResult::RoundTrip(round_trip)));
                    }
                    // The next step opens another substream.
                    Poll::Ready(Err(_)) => self.outbound = Outbound::Closed,
                    Poll::Pending => {}
                }
            }

            if matches!(self.outbound, Outbound::Unsupported) || self.timer.poll_unpin(cx).is_pending() {
                return Poll::Pending;
            }
            if let Some(event) = self.on_timer() {
                return Poll::Ready(event);
            }
        }
    }

    fn on_behaviour_event(&mut self, doubt: Doubt) {
        match (doubt, self.state) {
            (Doubt::Silent, State::Alive { since }) if since.elapsed() < self.limits.ping_interval => {}
            (Doubt::Silent, _) => self.ask(self.limits.ping_timeout),
            // The three round trips of that handshake have fitted into this time.
            (Doubt::Reconnected, _) => self.ask(self.limits.handshake_timeout),
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Upgrade, Upgrade>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol: stream, .. }) => {
                self.inbound = Some(answer(stream).boxed());
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol: stream, .. }) => {
                self.outbound = Outbound::Waiting(send(stream).boxed());
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { error, .. }) => {
                let is_unsupported = matches!(error, StreamUpgradeError::NegotiationFailed);
                self.outbound = if is_unsupported { Outbound::Unsupported } else { Outbound::Closed };
            }
            _ => {}
        }
    }
}

/// A substream has one ping at a time, so its bytes need not differ from the earlier ones.
async fn send(mut stream: Stream) -> io::Result<(Stream, Duration)> {
    let mut bytes = [0; PING_BYTES];
    let began = Instant::now();
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    stream.read_exact(&mut bytes).await?;
    Ok((stream, began.elapsed()))
}

async fn answer(mut stream: Stream) -> io::Result<Stream> {
    let mut bytes = [0; PING_BYTES];
    stream.read_exact(&mut bytes).await?;
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    Ok(stream)
}
