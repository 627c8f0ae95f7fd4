//! Limits the bytes that a connection may bring, and so the memory that a peer can occupy through it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};

pub(super) struct ReadLimit<S> {
    stream: S,
    bytes_left: usize,
}

impl<S> ReadLimit<S> {
    pub(super) fn new(stream: S, bytes_max: usize) -> Self {
        ReadLimit { stream, bytes_left: bytes_max }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadLimit<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.bytes_left == 0 {
            return Poll::Ready(Err(io::Error::other("the connection has brought too many bytes")));
        }
        let length = buffer.len().min(self.bytes_left);
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer[..length]))?;
        self.bytes_left -= read;
        Poll::Ready(Ok(read))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadLimit<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt, io::repeat};

    use super::*;

    #[tokio::test]
    async fn a_connection_ends_after_its_bytes() {
        let mut received = Vec::new();
        let error = ReadLimit::new(repeat(7), 1_000).read_to_end(&mut received).await.unwrap_err();
        assert_eq!((received.len(), error.kind()), (1_000, io::ErrorKind::Other));
    }
}
