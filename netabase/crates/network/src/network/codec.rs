//! `FrameCodec` decodes the bytes of one substream into frames and encodes frames into bytes, without I/O.
//!
//! Invariants:
//! - Nothing that a peer sends causes a panic.
//! - An announced length over the limit is an error before anything is allocated for it.
//! - Memory grows with the bytes that have arrived, not with the announced length.

use bytes::Bytes;

use super::{
    compression::{compress, decompress},
    limits::{FIRST_READ_BUFFER_BYTES, READ_BUFFER_BYTES, WRITE_BUFFER_BYTES, WRITE_DIRECT_BYTES},
    protocol::{
        COUNTED_BYTES, Channel, HEADER_BYTES, KIND_COMPRESSED_REQUEST, KIND_COMPRESSED_RESPONSE, KIND_NARROW_REQUEST,
        KIND_REFUSED, KIND_REQUEST, KIND_RESPONSE, RECEIPT_ID, REFUSAL_BYTES_MAX,
    },
};

/// A payload gets room for this many times the bytes that have just arrived.
const GROWTH_FACTOR: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum FrameKind {
    Request = KIND_REQUEST,
    Response = KIND_RESPONSE,
    /// The payload is the reason, in at most `REFUSAL_BYTES_MAX` bytes.
    Refused = KIND_REFUSED,
    /// A plain request over a narrow link: its answer may be compressed.
    NarrowRequest = KIND_NARROW_REQUEST,
    /// Its answer may be compressed, too.
    CompressedRequest = KIND_COMPRESSED_REQUEST,
    CompressedResponse = KIND_COMPRESSED_RESPONSE,
}

impl FrameKind {
    fn of_byte(byte: u8) -> Result<FrameKind, FrameError> {
        match byte {
            KIND_REQUEST => Ok(FrameKind::Request),
            KIND_RESPONSE => Ok(FrameKind::Response),
            KIND_REFUSED => Ok(FrameKind::Refused),
            KIND_NARROW_REQUEST => Ok(FrameKind::NarrowRequest),
            KIND_COMPRESSED_REQUEST => Ok(FrameKind::CompressedRequest),
            KIND_COMPRESSED_RESPONSE => Ok(FrameKind::CompressedResponse),
            other => Err(FrameError::UnknownKind(other)),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) id: u64,
    pub(super) kind: FrameKind,
    pub(super) payload: Bytes,
}

impl Frame {
    pub(super) const RECEIPT: Frame = Frame { id: RECEIPT_ID, kind: FrameKind::Response, payload: Bytes::new() };

    /// Returns this request or response as it crosses a narrow link.
    pub(super) fn compressed(self) -> Frame {
        match (self.kind, compress(&self.payload)) {
            (FrameKind::Request, None) => Frame { kind: FrameKind::NarrowRequest, ..self },
            (FrameKind::Request, Some(payload)) => Frame { kind: FrameKind::CompressedRequest, payload, ..self },
            (FrameKind::Response, Some(payload)) => Frame { kind: FrameKind::CompressedResponse, payload, ..self },
            _ => self,
        }
    }

    /// Returns this frame with its original payload.
    pub(super) fn decompressed(self, channel: Channel, bytes_max: usize) -> Result<Frame, FrameError> {
        let kind = match self.kind {
            FrameKind::Request | FrameKind::Response | FrameKind::Refused => return Ok(self),
            _ if !channel.carries_log() => return Err(FrameError::Misplaced(self.kind)),
            FrameKind::NarrowRequest => return Ok(self),
            FrameKind::CompressedRequest => FrameKind::NarrowRequest,
            FrameKind::CompressedResponse => FrameKind::Response,
        };
        Ok(Frame { id: self.id, kind, payload: decompress(&self.payload, bytes_max)? })
    }
}

/// The peer broke the protocol: its connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("a frame announced {bytes} payload bytes, the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("a frame announced {0} bytes, fewer than its header has")]
    TooShort(usize),
    #[error("unknown frame kind {0}")]
    UnknownKind(u8),
    #[error("unexpected {0:?} frame")]
    Misplaced(FrameKind),
    #[error("the stream ended within a frame")]
    Truncated,
    #[error("a compressed payload is invalid")]
    BadCompression,
}

/// A frame that has arrived in part.
#[derive(Debug)]
struct Partial {
    id: u64,
    kind: FrameKind,
    payload: Vec<u8>,
    payload_bytes: usize,
}

/// Reads and writes the frames of one substream.
#[derive(Debug)]
pub(super) struct FrameCodec {
    payload_bytes_max: usize,
    /// `start..end` was read and is not decoded yet: between calls, at most a part of a header.
    input: Vec<u8>,
    start: usize,
    end: usize,
    partial: Option<Partial>,
    /// Encoded frames, of which the first `written` bytes are written. `direct` follows them: a payload that is too
    /// large to copy here.
    output: Vec<u8>,
    written: usize,
    direct: Bytes,
}

impl FrameCodec {
    pub(super) fn new(payload_bytes_max: usize) -> Self {
        FrameCodec {
            payload_bytes_max,
            input: vec![0; FIRST_READ_BUFFER_BYTES],
            start: 0,
            end: 0,
            partial: None,
            output: Vec::new(),
            written: 0,
            direct: Bytes::new(),
        }
    }

    /// Returns the buffer to read into. It is never empty after `decode` returned `None`.
    pub(super) fn read_buffer(&mut self) -> &mut [u8] {
        self.input.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        &mut self.input[self.end..]
    }

    /// Must be called after `bytes` bytes were read into `read_buffer`.
    pub(super) fn filled(&mut self, bytes: usize) {
        self.end = (self.end + bytes).min(self.input.len());
        if self.end == self.input.len() {
            self.input.resize(READ_BUFFER_BYTES, 0);
        }
    }

    /// Returns the next frame if all of it has arrived. After an error the substream must be closed.
    pub(super) fn decode(&mut self) -> Result<Option<Frame>, FrameError> {
        let mut partial = match self.partial.take() {
            Some(partial) => partial,
            None => match self.decode_header()? {
                Some(partial) => partial,
                None => return Ok(None),
            },
        };
        let missing = partial.payload_bytes - partial.payload.len();
        let arrived = missing.min(self.end - self.start);
        // The capacity grows with the payload, but never beyond the announced length. Large steps save copies.
        if partial.payload.capacity() - partial.payload.len() < arrived {
            let more = (GROWTH_FACTOR * arrived).max(partial.payload.len()).min(missing);
            partial.payload.reserve_exact(more);
        }
        partial.payload.extend_from_slice(&self.input[self.start..self.start + arrived]);
        self.start += arrived;
        if arrived < missing {
            self.partial = Some(partial);
            return Ok(None);
        }
        let Partial { id, kind, payload, .. } = partial;
        Ok(Some(Frame { id, kind, payload: payload.into() }))
    }

    fn decode_header(&mut self) -> Result<Option<Partial>, FrameError> {
        let Some((header, _)) = self.input[self.start..self.end].split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [l0, l1, l2, l3, id @ .., kind] = *header;
        let counted = u32::from_be_bytes([l0, l1, l2, l3]) as usize;
        let kind = FrameKind::of_byte(kind)?;
        let bytes = counted.checked_sub(COUNTED_BYTES).ok_or(FrameError::TooShort(counted))?;
        let bytes_max = if kind == FrameKind::Refused { REFUSAL_BYTES_MAX } else { self.payload_bytes_max };
        if bytes > bytes_max {
            return Err(FrameError::TooLarge { bytes, bytes_max });
        }
        self.start += HEADER_BYTES;
        Ok(Some(Partial { id: u64::from_be_bytes(id), kind, payload: Vec::new(), payload_bytes: bytes }))
    }

    /// Whether a frame has arrived in part, so that the stream must not end here.
    pub(super) fn is_within_frame(&self) -> bool {
        self.partial.is_some() || self.start < self.end
    }

    /// Whether another frame may be encoded before the next write.
    pub(super) fn can_buffer_frame(&self) -> bool {
        self.direct.is_empty() && self.output.len() < WRITE_BUFFER_BYTES
    }

    /// Encodes a frame for writing. The caller has checked `can_buffer_frame` and the size of the payload.
    pub(super) fn encode(&mut self, frame: Frame) {
        debug_assert!(self.direct.is_empty(), "a direct payload comes last");
        let Frame { id, kind, payload } = frame;
        debug_assert!(payload.len() <= self.payload_bytes_max.max(REFUSAL_BYTES_MAX), "the sender checks the limit");
        let counted = (payload.len() + COUNTED_BYTES) as u32;
        self.output.extend_from_slice(&counted.to_be_bytes());
        self.output.extend_from_slice(&id.to_be_bytes());
        self.output.push(kind as u8);
        if payload.len() < WRITE_DIRECT_BYTES {
            self.output.extend_from_slice(&payload);
        } else {
            self.direct = payload;
        }
    }

    /// Returns the bytes to write next; empty if everything is written.
    pub(super) fn unwritten(&self) -> &[u8] {
        if self.written < self.output.len() { &self.output[self.written..] } else { &self.direct }
    }

    /// Must be called after the first `bytes` bytes of `unwritten` were written.
    pub(super) fn wrote(&mut self, bytes: usize) {
        if self.written < self.output.len() {
            self.written += bytes;
            if self.written >= self.output.len() && self.direct.is_empty() {
                self.restart_output();
            }
        } else {
            self.direct = self.direct.slice(bytes.min(self.direct.len())..);
            if self.direct.is_empty() {
                self.restart_output();
            }
        }
    }

    fn restart_output(&mut self) {
        self.output.clear();
        self.written = 0;
    }
}

#[cfg(test)]
mod tests;
