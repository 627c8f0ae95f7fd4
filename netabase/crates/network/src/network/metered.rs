//! Encrypts a connection with noise, and reports the parts of its frames to a [`Transfer`].
//!
//! Noise delivers only whole frames, of up to 64 KiB. At 32 kbit/s, the layers above it may get nothing for 16 seconds.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite, FutureExt, TryFutureExt, future::BoxFuture};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use libp2p::{PeerId, noise};

use super::limits::WEBSOCKET_MESSAGE_BYTES;
use super::transfer::{NewTransfers, Transfer};

/// In a web page, each write becomes a WebSocket message.
const WRITE_BYTES_MAX: usize = if cfg!(target_family = "wasm") { WEBSOCKET_MESSAGE_BYTES } else { usize::MAX };

type Handshake<C> = BoxFuture<'static, Result<(PeerId, noise::Output<Metered<C>>), noise::Error>>;

/// The upgrade that encrypts a connection.
#[derive(Clone)]
pub(super) struct MeteredNoise {
    pub(super) noise: noise::Config,
    pub(super) transfers: Arc<NewTransfers>,
}

impl MeteredNoise {
    fn start<C: 'static>(
        self,
        socket: C,
        upgrade: impl FnOnce(noise::Config, Metered<C>) -> Handshake<C>,
    ) -> Handshake<C> {
        let (MeteredNoise { noise, transfers }, transfer) = (self, Arc::default());
        let socket = Metered { socket, position: Position::Between, transfer: Arc::clone(&transfer) };
        upgrade(noise, socket).inspect_ok(move |(peer, _)| transfers.add(*peer, &transfer)).boxed()
    }
}

impl UpgradeInfo for MeteredNoise {
    type Info = <noise::Config as UpgradeInfo>::Info;
    type InfoIter = <noise::Config as UpgradeInfo>::InfoIter;

    fn protocol_info(&self) -> Self::InfoIter {
        self.noise.protocol_info()
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> InboundConnectionUpgrade<C> for MeteredNoise {
    type Output = (PeerId, noise::Output<Metered<C>>);
    type Error = noise::Error;
    type Future = Handshake<C>;

    fn upgrade_inbound(self, socket: C, info: Self::Info) -> Self::Future {
        self.start(socket, |noise, socket| noise.upgrade_inbound(socket, info))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> OutboundConnectionUpgrade<C> for MeteredNoise {
    type Output = (PeerId, noise::Output<Metered<C>>);
    type Error = noise::Error;
    type Future = Handshake<C>;

    fn upgrade_outbound(self, socket: C, info: Self::Info) -> Self::Future {
        self.start(socket, |noise, socket| noise.upgrade_outbound(socket, info))
    }
}

/// A position in a stream of noise frames. Each frame begins with its length in two bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Between,
    InLength { high: u8 },
    InPayload { left: usize },
}

impl Position {
    fn after(mut self, mut bytes: &[u8]) -> Position {
        let with_left = |left| if left == 0 { Position::Between } else { Position::InPayload { left } };
        while let Some(&byte) = bytes.first() {
            let (next, used) = match self {
                Position::Between => (Position::InLength { high: byte }, 1),
                Position::InLength { high } => (with_left(u16::from_be_bytes([high, byte]).into()), 1),
                Position::InPayload { left } => (with_left(left.saturating_sub(bytes.len())), left.min(bytes.len())),
            };
            (self, bytes) = (next, &bytes[used..]);
        }
        self
    }
}

/// The socket below noise.
pub(super) struct Metered<C> {
    socket: C,
    position: Position,
    transfer: Arc<Transfer>,
}

impl<C: AsyncRead + Unpin> AsyncRead for Metered<C> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        let before = self.position;
        self.position = before.after(&buffer[..read]);
        if read > 0 && (before, self.position) != (Position::Between, Position::Between) {
            self.transfer.on_part();
        }
        Poll::Ready(Ok(read))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Metered<C> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes.get(..WRITE_BYTES_MAX).unwrap_or(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn only_parts_of_frames_count() {
        let frames: &[u8] = &[0, 2, 7, 7, 0, 0, 0, 3, 7, 7, 7, 0, 1, 7];
        let mut metered = Metered { socket: frames, position: Position::Between, transfer: Arc::default() };
        for (bytes, is_part) in [(6, false), (1, true), (2, true), (2, true), (3, false)] {
            metered.read_exact(&mut vec![0; bytes]).await.unwrap();
            assert_eq!(metered.transfer.take_needs_receipt(), is_part, "{bytes}");
        }
    }
}
