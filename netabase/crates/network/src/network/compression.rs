//! Compresses the messages of the log on narrow links.
//!
//! A compressed payload is its original length (4, big-endian), and one LZ4 block. The requester decides for the request and for its
//! answer, since it has measured the link.
//!
//! Invariant: the original length is checked against the limit of the channel before anything is allocated for it.

use bytes::Bytes;

use super::codec::FrameError;

/// A smaller payload fits into one packet anyway.
pub(super) const LARGE_BYTES_MIN: usize = 1 << 10;
/// One byte of an LZ4 block stands for at most so many.
const RATIO_MAX: usize = 255;

/// Returns `None` if the payload is small, or does not get smaller.
pub(crate) fn compress(payload: &[u8]) -> Option<Bytes> {
    if payload.len() < LARGE_BYTES_MIN {
        return None;
    }

    let length = u32::try_from(payload.len()).ok()?;
    let compressed = [&length.to_be_bytes()[..], &lz4_flex::block::compress(payload)].concat();
    (compressed.len() < payload.len()).then(|| compressed.into())
}

pub(super) fn decompress(compressed: &[u8], bytes_max: usize) -> Result<Bytes, FrameError> {
    let (length, block) = compressed.split_first_chunk().ok_or(FrameError::BadCompression)?;
    let bytes = u32::from_be_bytes(*length) as usize;
    if bytes > bytes_max {
        return Err(FrameError::TooLarge { bytes, bytes_max });
    }
    if bytes > block.len().saturating_mul(RATIO_MAX) {
        return Err(FrameError::BadCompression);
    }

    let mut payload = vec![0; bytes];
    match lz4_flex::block::decompress_into(block, &mut payload) {
        Ok(written) if written == bytes => Ok(payload.into()),
        _ => Err(FrameError::BadCompression),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_returns_whole_if_it_fits_the_limit() {
        let bytes = 4 << 20;
        let compressed = compress(&vec![7; bytes]).unwrap();
        assert!(compressed.len() < bytes / 200);

        assert_eq!(decompress(&compressed, bytes), Ok(vec![7; bytes].into()));
        assert_eq!(decompress(&compressed, bytes - 1), Err(FrameError::TooLarge { bytes, bytes_max: bytes - 1 }));
    }

    #[test]
    fn a_false_length_is_refused() {
        let compressed = compress(&[7; 2_000]).unwrap();
        for length in [0_u32, 1_999, 2_001, 1 << 30] {
            let forged = [&length.to_be_bytes(), &compressed[4..]].concat();
            assert_eq!(decompress(&forged, usize::MAX), Err(FrameError::BadCompression), "{length}");
        }
        assert_eq!(decompress(&compressed[..3], usize::MAX), Err(FrameError::BadCompression));
    }

    #[test]
    fn random_bytes_stay_as_they_are() {
        let mut random = vec![0; 10_000];
        blake3::Hasher::new().finalize_xof().fill(&mut random);
        assert_eq!(compress(&random), None);
    }
}
