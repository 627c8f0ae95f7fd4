//! Fingerprints: BLAKE3 hashes of schemas, compared between peers and with the directory.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A 32-byte BLAKE3 hash, shown in hex.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// Hashes canonical bytes. `purpose` keeps hashes of different kinds of data apart.
    pub fn of(purpose: &str, bytes: &[u8]) -> Fingerprint {
        Fingerprint(blake3::derive_key(purpose, bytes))
    }

    /// The first 12 hex digits, for messages.
    pub fn short(&self) -> String {
        self.to_string()[..12].to_owned()
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}
