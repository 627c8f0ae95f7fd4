//! The text form of 32 bytes: base64url of the bytes and of the first 4 bytes of their hash. So a text that was not copied
//! completely is refused.

use data_encoding::BASE64URL_NOPAD;

const CHECK_BYTES: usize = 4;

/// `purpose` separates the hashes of different kinds of texts.
pub(super) fn encode(bytes: &[u8; 32], purpose: &str) -> String {
    BASE64URL_NOPAD.encode(&[&bytes[..], &check_bytes(bytes, purpose)].concat())
}

/// Returns `None` if a part of the text is missing or was changed.
pub(super) fn decode(text: &str, purpose: &str) -> Option<[u8; 32]> {
    let decoded = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
    let (bytes, check) = decoded.split_first_chunk()?;
    (check_bytes(bytes, purpose) == check).then_some(*bytes)
}

fn check_bytes(bytes: &[u8; 32], purpose: &str) -> [u8; CHECK_BYTES] {
    let hash = blake3::derive_key(purpose, bytes);
    std::array::from_fn(|index| hash[index])
}
