//! Carries the streams of a connection with yamux, and bounds the bytes that a peer can send before they are read.
//!
//! The receive window of a stream begins at 256 KiB and grows with the round-trip time, which a peer can inflate.
//! `libp2p-yamux` speaks the same protocol with the same library, but lets the windows of a connection grow to 1 GiB, and has
//! no option for that.

use std::{
    collections::VecDeque,
    future::{self, Ready},
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::{
    muxing::{StreamMuxer, StreamMuxerEvent},
    upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo},
};
use yamux::{Config, Connection, ConnectionError, DEFAULT_CREDIT, Mode, Stream};

use super::{limits::CLOSE_TIME_MAX, protocol::YAMUX_PROTOCOL, woken::PartWaker};
use crate::tasks::time::{Sleep, sleep};

/// The upgrade that turns an encrypted connection into a [`Muxer`].
#[derive(Clone, Debug)]
pub(super) struct Yamux(Config);

impl Yamux {
    pub(super) fn new(streams_max: usize, window_growth_bytes: usize) -> Self {
        let windows_bytes_max = streams_max * DEFAULT_CREDIT as usize + window_growth_bytes;
        let mut config = Config::default();
        // In this order: each setter panics unless every stream can have its first window.
        config.set_max_num_streams(streams_max).set_max_connection_receive_window(Some(windows_bytes_max));
        Yamux(config)
    }

    fn start<C: AsyncRead + AsyncWrite + Unpin>(self, socket: C, mode: Mode) -> Ready<io::Result<Muxer<C>>> {
        let connection = Connection::new(socket, self.0, mode);
        future::ready(Ok(Muxer {
            connection,
            waker: PartWaker::default(),
            opened: VecDeque::new(),
            close_timeout: None,
        }))
    }
}

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = [&'static str; 1];

    fn protocol_info(&self) -> Self::InfoIter {
        [YAMUX_PROTOCOL]
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_inbound(self, socket: C, _: &'static str) -> Self::Future {
        self.start(socket, Mode::Server)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_outbound(self, socket: C, _: &'static str) -> Self::Future {
        self.start(socket, Mode::Client)
    }
}

/// The streams of one connection. One task must make all calls, as the swarm does.
pub(super) struct Muxer<C> {
    connection: Connection<C>,
    /// The swarm polls twice each time that any part of the connection is woken.
    waker: PartWaker,
    /// Streams that the peer has opened and the swarm has not taken yet. They count towards the limit of streams.
    opened: VecDeque<Stream>,
    close_timeout: Option<Pin<Box<Sleep>>>,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    /// Also sends and receives the data of all other streams.
    fn poll_opened(&mut self, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        self.waker
            .poll(cx, |cx| self.connection.poll_next_inbound(cx))
            .map(|stream| stream.unwrap_or(Err(ConnectionError::Closed)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = Stream;
    type Error = ConnectionError;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        match self.opened.pop_front() {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => self.poll_opened(cx),
        }
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        // The connection has yet to register its waker with the new stream.
        self.waker.mark();
        self.connection.poll_new_outbound(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        if let Poll::Ready(result) = self.connection.poll_close(cx) {
            return Poll::Ready(result);
        }
        self.close_timeout.get_or_insert_with(|| Box::pin(sleep(CLOSE_TIME_MAX))).as_mut().poll(cx).map(Ok)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, ConnectionError>> {
        let stream = ready!(self.poll_opened(cx))?;
        self.opened.push_back(stream);
        // The connection has not registered the waker, since it was ready.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, time::Duration};

    use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
    use libp2p::core::{
        Endpoint, Transport,
        muxing::StreamMuxerExt,
        transport::{DialOpts, ListenerId, MemoryTransport, PortUse},
    };
    use tokio::time::timeout;

    use super::*;
    use crate::network::limits::WINDOW_GROWTH_BYTES_MAX;

    /// Regression: a peer that answered a ping late could make a node store up to 1 GiB per connection.
    #[tokio::test]
    async fn a_peer_with_a_long_round_trip_cannot_send_more_than_the_windows() {
        let mut memory = MemoryTransport::new().boxed();
        memory.listen_on(ListenerId::next(), "/memory/0".parse().unwrap()).unwrap();
        let address = memory.select_next_some().await.into_new_address().unwrap();
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let dialled = memory.dial(address, opts).unwrap().await.unwrap();
        let accepted = memory.select_next_some().await.into_incoming().unwrap().0.await.unwrap();
        let mut node = Yamux::new(64, WINDOW_GROWTH_BYTES_MAX).upgrade_inbound(accepted, YAMUX_PROTOCOL).await.unwrap();
        let mut peer = libp2p::yamux::Config::default().upgrade_outbound(dialled, YAMUX_PROTOCOL).await.unwrap();

        // The node sends its ping, and the peer does not run yet.
        assert!(timeout(Duration::from_millis(500), poll_fn(|cx| node.poll_unpin(cx))).await.is_err());
        let mut sending = poll_fn(|cx| peer.poll_outbound_unpin(cx)).await.unwrap();
        tokio::spawn(poll_fn(move |cx| peer.poll_unpin(cx)));
        // From now on, a timeout means that no task can continue.
        tokio::time::pause();
        let sent = tokio::spawn(async move {
            let mut sent = 0;
            while let Ok(written) = timeout(Duration::from_secs(1), sending.write(&[0; 16 << 10])).await {
                sent += written.unwrap();
            }
            sent
        });
        let mut receiving = poll_fn(|cx| node.poll_inbound_unpin(cx)).await.unwrap();
        tokio::spawn(poll_fn(move |cx| node.poll_unpin(cx)));
        let (mut part, read) = (vec![0; 32 << 10], 4 * WINDOW_GROWTH_BYTES_MAX);
        for _ in 0..read / part.len() {
            receiving.read_exact(&mut part).await.unwrap();
        }

        let unread = sent.await.unwrap() - read;
        assert!(unread <= DEFAULT_CREDIT as usize + WINDOW_GROWTH_BYTES_MAX, "{unread} bytes wait in the node");
        assert!(unread > DEFAULT_CREDIT as usize, "the window must grow, or distant peers are slow");
    }
}
