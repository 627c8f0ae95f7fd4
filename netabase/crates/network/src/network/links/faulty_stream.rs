//! A TCP stream that blocks while its link is blocked.
//!
//! Invariant: a task that finds the link blocked is woken by the next change. So it registers its waker before it
//! checks the state of the link.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes};
use futures::{AsyncRead, AsyncWrite, task::AtomicWaker};
use libp2p::PeerId;
use tokio::time::{Instant, Sleep};

use super::{LinkState, Links};
use crate::network::{Pacer, tcp::TcpStream};

/// The greatest number of delayed bytes. Beyond it the sender waits, as with a full TCP window.
const DELAYED_BYTES_MAX: usize = 4 << 20;
/// The greatest number of bytes that share one delay.
const CHUNK_BYTES: usize = 16 << 10;

/// The tasks that wait for a stream.
#[derive(Debug, Default)]
pub(super) struct Wakers {
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Wakers {
    pub(super) fn wake(&self) {
        self.reader.wake();
        self.writer.wake();
    }
}

/// One end of a stream.
pub(super) struct FaultyStream {
    stream: TcpStream,
    links: Links,
    me: PeerId,
    /// The peer that this side has dialled. `None` on the other side: it does not have the peer id yet, and only
    /// delays.
    peer: Option<PeerId>,
    /// The number of this stream in its network, from 1.
    number: u64,
    wakers: Arc<Wakers>,
    /// Pieces that were read and are delivered later. The end of the stream, or an error, is the last piece and is
    /// never removed.
    delayed: VecDeque<(Instant, Result<Bytes, io::ErrorKind>)>,
    delayed_bytes: usize,
    /// Whether `delayed` has its last piece.
    ended: bool,
    timer: Pin<Box<Sleep>>,
    pacer: Pacer,
    /// The bytes that were read while there was a limit for them.
    counted_bytes: u64,
}

impl FaultyStream {
    pub(super) fn new(stream: TcpStream, links: Links, me: PeerId, peer: Option<PeerId>) -> Self {
        let wakers = Arc::default();
        let mut state = links.lock();
        state.waiting.retain(|wakers| wakers.strong_count() > 0);
        state.waiting.push(Arc::downgrade(&wakers));
        state.streams += 1;
        let number = state.streams;
        drop(state);
        let timer = Box::pin(tokio::time::sleep_until(Instant::now()));
        FaultyStream {
            stream,
            links,
            me,
            peer,
            number,
            wakers,
            delayed: VecDeque::new(),
            delayed_bytes: 0,
            ended: false,
            timer,
            pacer: Pacer::default(),
            counted_bytes: 0,
        }
    }

    fn incoming(&self) -> LinkState {
        let peer = self.peer.unwrap_or(self.me);
        self.links.link_state(self.me, peer, self.me, self.number)
    }

    fn outgoing(&self) -> LinkState {
        let peer = self.peer.unwrap_or(self.me);
        self.links.link_state(self.me, self.me, peer, self.number)
    }

    /// Ready when bytes may be sent.
    fn poll_outgoing(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.wakers.writer.register(cx.waker());
        poll_link(self.outgoing())
    }

    /// Reads what has arrived and assigns a delay to it.
    fn read_delayed(&mut self, cx: &mut Context<'_>) {
        let (mut chunk, rate) = ([0; CHUNK_BYTES], self.links.lock().bytes_per_second);
        let chunk = &mut chunk[..rate.map_or(CHUNK_BYTES, |_| Pacer::PIECE_BYTES)];
        while !self.ended && self.delayed_bytes < DELAYED_BYTES_MAX {
            let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, chunk) else { break };
            let piece = read.map(|read| Bytes::copy_from_slice(&chunk[..read])).map_err(|error| error.kind());
            self.ended = piece.as_ref().map_or(true, Bytes::is_empty);
            let bytes = piece.as_ref().map_or(0, Bytes::len);
            self.delayed_bytes += bytes;
            let due = rate.map_or_else(Instant::now, |rate| self.pacer.send(bytes, rate)) + self.links.draw_delay();
            let due = self.delayed.back().map_or(due, |(last, _)| due.max(*last));
            self.delayed.push_back((due, piece));
        }
    }

    /// Returns the delayed bytes that are due.
    fn poll_delayed(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.read_delayed(cx);
        let Some((due, piece)) = self.delayed.front_mut() else { return Poll::Pending };
        if *due > Instant::now() {
            self.timer.as_mut().reset(*due);
            ready!(self.timer.as_mut().poll(cx));
        }
        let bytes = match piece {
            Ok(bytes) => bytes,
            Err(kind) => return Poll::Ready(Err((*kind).into())),
        };
        let read = bytes.len().min(buffer.len());
        bytes.copy_to_slice(&mut buffer[..read]);
        // The empty last piece stays, so that every further read returns the end again.
        if bytes.is_empty() && !(self.ended && self.delayed.len() == 1) {
            self.delayed.pop_front();
        }
        self.delayed_bytes -= read;
        Poll::Ready(Ok(read))
    }
}

fn poll_link(link_state: LinkState) -> Poll<io::Result<()>> {
    match link_state {
        LinkState::Open => Poll::Ready(Ok(())),
        LinkState::Paused => Poll::Pending,
        LinkState::Closed => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
    }
}

impl AsyncRead for FaultyStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.wakers.reader.register(cx.waker());
        ready!(poll_link(self.incoming()))?;
        let left = self.links.lock().bytes_max.map(|bytes_max| bytes_max.saturating_sub(self.counted_bytes));
        if left == Some(0) {
            return poll_link(LinkState::Closed).map_ok(|()| 0);
        }
        let length = left.and_then(|left| usize::try_from(left).ok()).unwrap_or(usize::MAX).min(buffer.len());
        let read = ready!(if self.delayed.is_empty() && !self.links.delays() {
            Pin::new(&mut self.stream).poll_read(cx, &mut buffer[..length])
        } else {
            self.poll_delayed(cx, &mut buffer[..length])
        })?;
        self.counted_bytes += left.map_or(0, |_| read as u64);
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for FaultyStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_outgoing(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_outgoing(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A blocked link holds back the close, too.
        ready!(self.poll_outgoing(cx))?;
        Pin::new(&mut self.stream).poll_close(cx)
    }
}
