//! XChaCha20-Poly1305 in plain Rust, for web pages.

use chacha20poly1305::{AeadInPlace, KeyInit, XChaCha20Poly1305};

use super::{Key, Nonce, Tag};

pub(super) fn encrypt(key: &Key, nonce: &Nonce, associated: &[u8], text: &mut [u8]) -> Option<Tag> {
    let tag = XChaCha20Poly1305::new(key.into()).encrypt_in_place_detached(nonce.into(), associated, text).ok()?;
    Some(tag.into())
}

pub(super) fn decrypt<'t>(
    key: &Key,
    nonce: &Nonce,
    associated: &[u8],
    text: &'t mut [u8],
    tag: &Tag,
) -> Option<&'t [u8]> {
    XChaCha20Poly1305::new(key.into()).decrypt_in_place_detached(nonce.into(), associated, text, tag.into()).ok()?;
    Some(text)
}
