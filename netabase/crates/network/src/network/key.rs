//! The key of a private network: a secret that all its nodes have.
//!
//! ```text
//! netabase-network- base64url( key | first 4 bytes of a hash of the key )
//! ```
//! The key becomes part of the prologue of the Noise handshake. Noise authenticates the prologue, so a handshake between
//! nodes with different keys fails, and neither of them learns the key of the other.

use std::fmt;
use std::str::FromStr;

use super::checked_text;
use super::cluster_id::ClusterId;
use crate::entropy;
use crate::error::{Error, Result};

const PREFIX: &str = "netabase-network-";
const TEXT_PURPOSE: &str = "netabase private network text v1";

/// The key of a private network, for `Start::private_network`.
///
/// The key is a secret: every program that has it can read and write all records of the network. To exclude a node, give
/// a new key to all others.
///
/// ```
/// use netabase::NetworkKey;
///
/// let key = NetworkKey::generate()?;
/// println!("{key}"); // store this line where all nodes of the network can read it
/// assert_eq!(key.to_string().parse::<NetworkKey>()?, key);
/// # Ok::<_, netabase::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct NetworkKey([u8; 32]);

impl NetworkKey {
    /// Creates a random key.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the operating system provides no random bytes.
    pub fn generate() -> Result<Self> {
        entropy::secret().map(NetworkKey).ok_or_else(|| invalid("the system provides no random bytes for it"))
    }

    /// Creates a key from a secret that all nodes have.
    ///
    /// The secret must be as hard to guess as random bytes: any machine that reaches a node can test guesses without
    /// contacting it again. So derive it from a password only with a slow hash, such as Argon2id. The example `chat` does
    /// that.
    #[must_use]
    pub fn from_secret(secret: [u8; 32]) -> Self {
        NetworkKey(secret)
    }

    /// Returns the bytes that the handshake compares.
    pub(super) fn prologue(&self) -> Vec<u8> {
        blake3::derive_key("netabase private network prologue v1", &self.0).to_vec()
    }

    /// Returns the secret with which nodes find each other in the DHT. It does not reveal the key.
    #[cfg(feature = "dht")]
    pub(super) fn rendezvous(&self) -> [u8; 32] {
        blake3::derive_key("netabase rendezvous of a private network v1", &self.0)
    }
}

/// The methods of [`NetworkKey`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait NetworkKeyInternal: Sized {
    /// Returns the id of the network. It does not reveal the key.
    fn network_id(&self) -> ClusterId;

    /// Returns the secret with which all nodes sign what they publish. It does not reveal the key.
    #[cfg(feature = "dht")]
    fn publisher_secret(&self) -> [u8; 32];
}

impl NetworkKeyInternal for NetworkKey {
    fn network_id(&self) -> ClusterId {
        let hash = blake3::derive_key("netabase private network id v1", &self.0);
        ClusterId(std::array::from_fn(|index| hash[index]))
    }

    #[cfg(feature = "dht")]
    fn publisher_secret(&self) -> [u8; 32] {
        blake3::derive_key("netabase publisher of a private network v1", &self.0)
    }
}

impl fmt::Display for NetworkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", checked_text::encode(&self.0, TEXT_PURPOSE))
    }
}

impl fmt::Debug for NetworkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NetworkKey(..)")
    }
}

impl FromStr for NetworkKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or_else(|| {
            invalid(format!("it must begin with `{PREFIX}`: create a key with `NetworkKey::generate`"))
        })?;
        let key = checked_text::decode(encoded, TEXT_PURPOSE).map(NetworkKey);
        key.ok_or_else(|| invalid("a part of it is missing or was changed: copy the whole line again"))
    }
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::Configuration { option: "private_network", reason: format!("the key is invalid: {}", reason.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_incomplete_text_is_refused() {
        let key = NetworkKey::generate().unwrap();
        let text = key.to_string();
        assert_eq!(format!(" {text}\n").parse::<NetworkKey>().unwrap(), key);
        assert!(!format!("{key:?}").contains(&text[PREFIX.len()..]));
        for index in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[index] = if changed[index] == b'A' { b'B' } else { b'A' };
            assert!(String::from_utf8(changed).unwrap().parse::<NetworkKey>().is_err(), "position {index}");
            assert!(text[..index].parse::<NetworkKey>().is_err(), "{index} characters");
        }
    }
}
