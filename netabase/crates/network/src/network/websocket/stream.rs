//! A WebSocket as a stream of bytes. Where its messages begin and end has no meaning.
//!
//! `soketto` departs from RFC 6455 in two ways. It accepts frames without a mask, which only protects proxies from web pages.
//! And a pong between the fragments of a message ends the connection, but a node sends no pings.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{
    AsyncRead, AsyncWrite, FutureExt, StreamExt, TryStreamExt,
    future::BoxFuture,
    io::{BufReader, BufWriter},
    stream::{self, BoxStream, IntoAsyncRead},
};
use soketto::{
    Data,
    connection::{Builder, Error, Receiver, Sender},
};

use crate::network::limits::WEBSOCKET_MESSAGE_BYTES;

use crate::network::tcp::TcpStream;

/// The greatest message of a peer. A browser sends the write buffer of noise as one message, which has up to 192 KiB.
const RECEIVED_BYTES_MAX: usize = 256 << 10;

pub(super) type Socket = BufReader<BufWriter<TcpStream>>;

pub(super) struct WebSocketStream {
    received: IntoAsyncRead<BoxStream<'static, io::Result<Vec<u8>>>>,
    /// `None` while `sending` has it, after an error, and after the close.
    sender: Option<Sender<Socket>>,
    /// Sends a message and returns the sender, or closes the connection.
    sending: Option<BoxFuture<'static, Result<Option<Sender<Socket>>, Error>>>,
}

impl WebSocketStream {
    pub(super) fn new(mut connection: Builder<Socket>) -> Self {
        connection.set_max_frame_size(RECEIVED_BYTES_MAX);
        connection.set_max_message_size(RECEIVED_BYTES_MAX);
        let (sender, receiver) = connection.finish();
        let received = stream::try_unfold(receiver, receive).boxed().into_async_read();
        WebSocketStream { received, sender: Some(sender), sending: None }
    }
}

/// Returns the next message, or `None` at the end of the connection. Meanwhile, the receiver answers pings and the close.
async fn receive(mut receiver: Receiver<Socket>) -> io::Result<Option<(Vec<u8>, Receiver<Socket>)>> {
    let mut message = Vec::new();
    match receiver.receive_data(&mut message).await {
        Ok(Data::Binary(_)) => Ok(Some((message, receiver))),
        Ok(Data::Text(_)) => Err(io::Error::new(io::ErrorKind::InvalidData, "the peer sent text, not binary data")),
        Err(Error::Closed) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

impl AsyncRead for WebSocketStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.received).poll_read(cx, buffer)
    }
}

impl AsyncWrite for WebSocketStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(cx))?;
        let mut sender = self.sender.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let length = bytes.len().min(WEBSOCKET_MESSAGE_BYTES);
        let message = bytes[..length].to_vec();
        self.sending = Some(Box::pin(async move {
            sender.send_binary_mut(message).await?;
            sender.flush().await?;
            Ok(Some(sender))
        }));
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(sending) = &mut self.sending {
            let sent = ready!(sending.poll_unpin(cx));
            self.sending = None;
            self.sender = sent.map_err(io::Error::other)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        if let Some(mut sender) = self.sender.take() {
            self.sending = Some(Box::pin(async move { sender.close().await.map(|()| None) }));
        }
        self.poll_flush(cx)
    }
}
