//! The head of an encrypted file has the key of that file, wrapped with the user's key.
//!
//! ```text
//! copy = magic 8 | format BE4 | wrapped key 72 | hash of the user's key 32 | checksum 32
//! ```
//! A large file has two copies, each in a block of its own, since a disk can lose a whole one. A change of the key syncs one before it writes the other.

use std::io;

use super::{Cipher, Encryption, EncryptionKey, Form, SEAL_BYTES};
use crate::error::KeyProblem;

/// The contents of a large file begin here, so the blocks of a journal stay aligned.
pub const HEAD_BYTES: usize = 8_192;
pub const HEAD_COPIES_AT: [usize; 2] = [0, 4_096];

const MAGIC: &[u8; 8] = b"netaseal";
/// Must be raised with every change of the head, the units or the sealed groups of a journal. The checksum must stay in its place.
const FORMAT: u32 = 1;
const LABEL_BYTES: usize = 12;
const WRAPPED_BYTES: usize = 32 + SEAL_BYTES;
const CHECKED_BYTES: usize = LABEL_BYTES + WRAPPED_BYTES + 32;
pub(super) const COPY_BYTES: usize = CHECKED_BYTES + 32;

/// The beginnings of a redb file and of a snapshot.
const PLAIN_MAGICS: [&[u8]; 2] = [b"redb", b"netasnap"];

/// The key of one file.
#[derive(Clone, Debug)]
pub struct Head {
    pub cipher: Cipher,
    user_key: Cipher,
    /// Whether each copy is intact, and has the current key of the user.
    pub is_current: bool,
    /// The offset of the copy that was read. It may be the only intact one.
    pub read_at: usize,
}

impl Head {
    /// Returns a head with a new key. It is not stored yet.
    pub fn random(key: &EncryptionKey) -> io::Result<Self> {
        Ok(Head { cipher: key.current.another()?, user_key: key.current.clone(), is_current: false, read_at: 0 })
    }

    /// Reads the first [`HEAD_BYTES`] of a large file. Returns `None` if they have no intact copy, and may be damaged or blank.
    pub fn read(start: &[u8], encryption: &Encryption) -> Result<Option<Self>, KeyProblem> {
        if is_plain(start) {
            return if encryption.is_on() { Err(KeyProblem::NotEncrypted) } else { Ok(None) };
        }

        let copies = HEAD_COPIES_AT.map(|at| Head::read_copy(start.get(at..).unwrap_or_default(), encryption));
        match copies {
            [Ok(Some(first)), Ok(Some(second))] => {
                Ok(Some(Head { is_current: first.is_current && second.is_current, ..first }))
            }
            [Ok(Some(first)), _] => Ok(Some(Head { is_current: false, ..first })),
            [_, Ok(Some(second))] => Ok(Some(Head { is_current: false, read_at: HEAD_COPIES_AT[1], ..second })),
            [Err(problem), _] | [_, Err(problem)] => Err(problem),
            [Ok(None), Ok(None)] => Ok(None),
        }
    }

    /// Returns `None` unless the bytes begin with an intact copy.
    pub(super) fn read_copy(bytes: &[u8], encryption: &Encryption) -> Result<Option<Self>, KeyProblem> {
        let Some(copy) = checked_copy(bytes) else { return Ok(None) };
        let (label, rest) = copy.split_at(LABEL_BYTES);
        let (wrapped, key_hash) = rest.split_at(WRAPPED_BYTES);
        if label != current_label() {
            return Err(KeyProblem::NewerFormat);
        }

        let key = encryption.key().ok_or(KeyProblem::Missing)?;
        for (index, candidate) in std::iter::once(&key.current).chain(&key.previous).enumerate() {
            if blake3::Hash::from(candidate.hash(wrapped)) == *key_hash
                && let Some(cipher) = candidate.unwrap(label, wrapped)
            {
                return Ok(Some(Head { cipher, user_key: key.current.clone(), is_current: index == 0, read_at: 0 }));
            }
        }
        Err(KeyProblem::Wrong)
    }

    /// Returns a copy for the current key of the user.
    pub fn encode_copy(&self) -> io::Result<Vec<u8>> {
        let label = current_label();
        let mut copy = label.clone();
        self.user_key.wrap(&label, &self.cipher, &mut copy)?;
        copy.extend(self.user_key.hash(&copy[LABEL_BYTES..]));
        copy.extend(blake3::hash(&copy).as_bytes());
        Ok(copy)
    }
}

impl Form {
    /// For the first [`HEAD_BYTES`] of a large file.
    pub fn of_large_file(start: &[u8]) -> Self {
        match Head::read(start, &Encryption::OFF) {
            Err(_) => Form::Encrypted,
            Ok(_) if is_plain(start) => Form::Plain,
            Ok(_) => Form::Unknown,
        }
    }
}

/// A record in a snapshot could look like the second copy, so this is checked first.
fn is_plain(start: &[u8]) -> bool {
    PLAIN_MAGICS.iter().any(|magic| start.starts_with(magic))
}

fn current_label() -> Vec<u8> {
    [&MAGIC[..], &FORMAT.to_be_bytes()].concat()
}

/// Returns the bytes before the checksum, if they match it.
fn checked_copy(bytes: &[u8]) -> Option<&[u8]> {
    let (copy, checksum) = bytes.get(..COPY_BYTES)?.split_at(CHECKED_BYTES);
    (copy.starts_with(MAGIC) && blake3::hash(copy) == *checksum).then_some(copy)
}
