//! One substream with its codec: reads and writes frames, gathers small writes, and flushes once for all of them.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};

use super::codec::{Frame, FrameCodec, FrameError};
use super::limits::FRAMES_PER_POLL;
use super::protocol::Channel;
use super::transfer::Transfer;

/// Why a substream ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum SubstreamError {
    /// The connection is closed, too.
    #[error(transparent)]
    ProtocolViolation(#[from] FrameError),
    #[error("the substream failed: {0}")]
    Io(#[from] io::Error),
    #[error("the peer closed the substream")]
    Closed,
    /// The connection is closed, too.
    #[error("the peer does not read its answers")]
    Unread,
}

pub(super) struct Substream<S> {
    stream: S,
    channel: Channel,
    payload_bytes_max: usize,
    codec: FrameCodec,
    /// Whether written bytes wait for a flush.
    unflushed: bool,
    written: u64,
    transfer: Arc<Transfer>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Substream<S> {
    pub(super) fn new(stream: S, channel: Channel, payload_bytes_max: usize, transfer: Arc<Transfer>) -> Self {
        let codec = FrameCodec::new(payload_bytes_max);
        Substream { stream, channel, payload_bytes_max, codec, unflushed: false, written: 0, transfer }
    }

    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Frame, SubstreamError>> {
        let (mut receipts, mut has_read) = (0, false);
        loop {
            match self.codec.decode()? {
                Some(frame) if frame == Frame::RECEIPT => {
                    self.transfer.on_receipt();
                    receipts += 1;
                    if receipts == FRAMES_PER_POLL {
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    continue;
                }
                Some(frame) => return Poll::Ready(Ok(frame.decompressed(self.channel, self.payload_bytes_max)?)),
                None if has_read && self.codec.is_within_frame() => self.transfer.on_part(),
                None => {}
            }
            match ready!(Pin::new(&mut self.stream).poll_read(cx, self.codec.read_buffer()))? {
                0 if self.codec.is_within_frame() => {
                    return Poll::Ready(Err(FrameError::Truncated.into()));
                }
                0 => return Poll::Ready(Err(SubstreamError::Closed)),
                bytes => self.codec.filled(bytes),
            }
            has_read = true;
        }
    }

    /// Returns a number that grows while the peer is reading. On a slow link, nothing can be written for long.
    pub(super) fn progress(&self) -> u64 {
        self.written + self.transfer.steps()
    }

    /// Adds a receipt to the next write. Returns `false` if there is no room.
    pub(super) fn queue_receipt(&mut self) -> bool {
        let can_buffer_frame = self.codec.can_buffer_frame();
        if can_buffer_frame {
            self.codec.encode(Frame::RECEIPT);
        }
        can_buffer_frame
    }

    /// Writes all frames that `next` returns, then flushes once. `next` is called only while the buffer has room. It
    /// returns `Pending` after it has registered the waker, or `None` when no more frames will follow.
    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        mut next: impl FnMut(&mut Context<'_>) -> Poll<Option<Frame>>,
    ) -> Poll<Result<(), SubstreamError>> {
        loop {
            while self.codec.can_buffer_frame()
                && let Poll::Ready(Some(frame)) = next(cx)
            {
                self.codec.encode(frame);
            }
            if self.codec.unwritten().is_empty() {
                break;
            }
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, self.codec.unwritten()))?;
            if written == 0 {
                return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into()));
            }
            self.codec.wrote(written);
            self.written += written as u64;
            self.unflushed = true;
        }
        if self.unflushed {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}
