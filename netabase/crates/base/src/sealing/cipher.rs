//! XChaCha20-Poly1305 with random nonces. Those have 192 bits, so they do not repeat, also not in copies of a file.
//!
//! ```text
//! sealed = nonce 24 | ciphertext | tag 16
//! ```

#[cfg(not(target_family = "wasm"))]
mod native;
#[cfg(any(target_family = "wasm", test))]
mod portable;

use std::sync::Arc;
use std::{fmt, io};

use zeroize::Zeroizing;

#[cfg(not(target_family = "wasm"))]
use self::native::{decrypt, encrypt};
#[cfg(target_family = "wasm")]
use self::portable::{decrypt, encrypt};
use super::SEAL_BYTES;
use crate::entropy;

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = SEAL_BYTES - NONCE_BYTES;

type Key = [u8; KEY_BYTES];
type Nonce = [u8; NONCE_BYTES];
type Tag = [u8; TAG_BYTES];

/// A secret key. Its clones share it, and the last one overwrites it. Copies on the stack can remain.
#[derive(Clone)]
pub struct Cipher(Arc<Zeroizing<Key>>);

impl Cipher {
    pub(super) fn new(key: Key) -> Self {
        Cipher(Arc::new(Zeroizing::new(key)))
    }

    /// Returns a random key that does not depend on this one.
    pub(super) fn another(&self) -> io::Result<Cipher> {
        random().map(Cipher::new)
    }

    /// Appends the sealed text to `out`.
    pub fn seal(&self, associated: &[u8], text: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        let nonce = random::<NONCE_BYTES>()?;
        out.reserve(text.len() + SEAL_BYTES);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(text);

        let tag = encrypt(&self.0, &nonce, associated, &mut out[start..]);
        out.extend_from_slice(&tag.ok_or_else(|| io::Error::other("the text is too long to be encrypted"))?);
        Ok(())
    }

    /// Decrypts in place, and returns the text. `None` if anything differs from what was sealed, and the bytes are then unspecified.
    pub fn open<'s>(&self, associated: &[u8], sealed: &'s mut [u8]) -> Option<&'s [u8]> {
        let (nonce, rest) = sealed.split_first_chunk_mut::<NONCE_BYTES>()?;
        let (text, tag) = rest.split_last_chunk_mut::<TAG_BYTES>()?;
        decrypt(&self.0, nonce, associated, text, tag)
    }

    /// Appends another key, sealed.
    pub(super) fn wrap(&self, associated: &[u8], other: &Cipher, out: &mut Vec<u8>) -> io::Result<()> {
        self.for_wrapping().seal(associated, &other.0[..], out)
    }

    pub(super) fn unwrap(&self, associated: &[u8], wrapped: &[u8]) -> Option<Cipher> {
        let mut wrapped = Zeroizing::new(wrapped.to_vec());
        Some(Cipher::new(self.for_wrapping().open(associated, &mut wrapped)?.try_into().ok()?))
    }

    /// Returns a hash of this key. With different salts, nobody can tell that two hashes belong to the same key.
    pub(super) fn hash(&self, salt: &[u8]) -> [u8; 32] {
        let key = Zeroizing::new(blake3::derive_key("netabase hash of an encryption key v1", &self.0[..]));
        blake3::keyed_hash(&key, salt).into()
    }

    fn for_wrapping(&self) -> Cipher {
        Cipher::new(blake3::derive_key("netabase wrapping of file keys v1", &self.0[..]))
    }
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    entropy::secret()
        .ok_or_else(|| io::Error::other("the operating system provides no random bytes for the encryption"))
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}
