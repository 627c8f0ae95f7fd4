//! The keys of encrypted files. `storage/sealed.rs` has the files themselves.
//!
//! ```text
//! the user's key ──wraps──▶ a random key in the head of each file ──seals──▶ its units, or the groups of a journal
//! ```
//! Invariants:
//! - A change of the user's key rewrites only heads.
//! - A head has a checksum. So a wrong key never looks like damage, which would make a voter discard its log.
//! - A program without the feature `encryption` still recognises a head, but can have no key.
//! - Only `cipher` keeps secret bytes.

#[cfg(feature = "encryption")]
mod cipher;
mod head;
mod key;
#[cfg(not(feature = "encryption"))]
mod no_cipher;
mod small_file;
#[cfg(all(test, feature = "encryption"))]
mod tests;

#[cfg(feature = "encryption")]
pub use self::cipher::Cipher;
pub use self::head::{HEAD_BYTES, HEAD_COPIES_AT, Head};
pub use self::key::EncryptionKey;
#[cfg(not(feature = "encryption"))]
pub use self::no_cipher::Cipher;
pub use self::small_file::{SMALL_FILE_BYTES_MAX, SmallFile};

/// What sealing adds to a text: the nonce before it, and the tag after it.
pub const SEAL_BYTES: usize = 24 + 16;

/// What a file is, as far as that shows without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Encrypted,
    Plain,
    /// Empty, damaged, or of a kind without a mark, such as a plain journal.
    Unknown,
}

/// Whether the files of a node, a copy or a `Store` are encrypted, and with which key. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Encryption(Option<EncryptionKey>);

impl Encryption {
    pub const OFF: Encryption = Encryption(None);

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub fn key(&self) -> Option<&EncryptionKey> {
        self.0.as_ref()
    }
}

impl From<EncryptionKey> for Encryption {
    fn from(key: EncryptionKey) -> Self {
        Encryption(Some(key))
    }
}
