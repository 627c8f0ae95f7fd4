//! Checks of the frame codec for `crate::fuzzing`: any bytes, in pieces of any size.

use bytes::Bytes;

use super::codec::{Frame, FrameCodec, FrameError, FrameKind};
use super::compression::decompress;
use super::protocol::HEADER_BYTES;

const PAYLOAD_BYTES_MAX: usize = 4_096;

/// Decodes the bytes, which arrive in pieces of these sizes in turn. The frames, or the error, must not depend on the
/// pieces, and the frames must be encoded as the same bytes.
pub fn frames(bytes: &[u8], pieces: [u8; 4]) {
    let (frames, error) = read(bytes, pieces);
    let (whole, of_whole) = read(bytes, [u8::MAX; 4]);
    assert_eq!(frames, whole);
    assert_eq!(error, of_whole);
    let read_bytes: usize = frames.iter().map(|frame| HEADER_BYTES + frame.payload.len()).sum();
    assert!(read_bytes <= bytes.len());
    let mut codec = FrameCodec::new(PAYLOAD_BYTES_MAX);
    let mut written = Vec::new();
    for frame in frames {
        if let Ok(payload) = decompress(&frame.payload, PAYLOAD_BYTES_MAX) {
            assert!(payload.len() <= PAYLOAD_BYTES_MAX);
        }
        if !codec.can_buffer_frame() {
            write(&mut codec, &mut written);
        }
        codec.encode(frame);
    }
    write(&mut codec, &mut written);
    assert_eq!(written, bytes[..read_bytes]);
}

fn read(mut bytes: &[u8], pieces: [u8; 4]) -> (Vec<Frame>, Option<FrameError>) {
    let mut codec = FrameCodec::new(PAYLOAD_BYTES_MAX);
    let mut frames = Vec::new();
    let mut pieces = pieces.into_iter().cycle().map(|piece| usize::from(piece) + 1);
    loop {
        loop {
            match codec.decode() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => return (frames, Some(error)),
            }
        }
        if bytes.is_empty() {
            return (frames, None);
        }
        let read_buffer = codec.read_buffer();
        assert!(!read_buffer.is_empty(), "the buffer is full although everything was decoded");
        let piece = pieces.next().unwrap_or(1).min(read_buffer.len()).min(bytes.len());
        let (now, later) = bytes.split_at(piece);
        read_buffer[..piece].copy_from_slice(now);
        codec.filled(piece);
        bytes = later;
    }
}

fn write(codec: &mut FrameCodec, out: &mut Vec<u8>) {
    while !codec.unwritten().is_empty() {
        let piece = codec.unwritten().len().min(1_000);
        out.extend_from_slice(&codec.unwritten()[..piece]);
        codec.wrote(piece);
    }
}

/// Returns a few encoded frames, as a seed.
pub fn seed() -> Vec<u8> {
    let mut codec = FrameCodec::new(PAYLOAD_BYTES_MAX);
    for (id, kind, payload) in
        [(1, FrameKind::Request, "abc"), (2, FrameKind::Response, ""), (3, FrameKind::Refused, "no")]
    {
        codec.encode(Frame { id, kind, payload: Bytes::from_static(payload.as_bytes()) });
    }
    let mut bytes = Vec::new();
    write(&mut codec, &mut bytes);
    bytes
}
