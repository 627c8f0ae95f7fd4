//! The key pair with which all members of a network sign the records that they publish, and its public half.

use std::{fmt, str::FromStr};

use libp2p::{
    PeerId,
    identity::{Keypair, PublicKey, ed25519},
};

use crate::{
    error::{Error, Result},
    network::checked_text,
};

const PREFIX: &str = "netabase-publisher-";
const TEXT_PURPOSE: &str = "netabase publisher text v1";

/// Identifies who publishes records: a private network or a cluster. Returned by
/// `Netabase::publisher_id`.
///
/// Programs need it to read the records, as `PublishedRecords` describes. It is not a secret, and
/// does not reveal the key of the network. Copy it as text:
///
/// ```
/// use netabase::PublisherId;
/// let text = "netabase-publisher-yCBH3eZC3HdlHMvaK4dmJuOjcoHgFF6V70fhvrWsLN_XaCN-";
/// let publisher: PublisherId = text.parse()?;
/// assert_eq!(publisher.to_string(), text);
/// # Ok::<(), netabase::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PublisherId(pub(super) [u8; 32]);

impl PublisherId {
    /// Returns the id under which a DHT node signs its contact. Its peer id contains the public key.
    pub(super) fn of_node(node: PeerId) -> Option<Self> {
        let key = PublicKey::try_decode_protobuf(node.as_ref().digest()).ok()?;
        Some(PublisherId(key.try_into_ed25519().ok()?.to_bytes()))
    }
}

impl fmt::Display for PublisherId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", checked_text::encode(&self.0, TEXT_PURPOSE))
    }
}

impl fmt::Debug for PublisherId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for PublisherId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let encoded = text.trim().strip_prefix(PREFIX);
        let bytes = encoded.and_then(|encoded| checked_text::decode(encoded, TEXT_PURPOSE));
        bytes.map(PublisherId).ok_or_else(|| Error::Configuration {
            option: "publisher",
            reason: format!(
                "`{text}` is not the id of a publisher: copy the whole output of `publisher_id`, which begins with \
                 `{PREFIX}`"
            ),
        })
    }
}

/// The key pair of a publisher.
#[derive(Clone)]
pub struct Publisher(ed25519::Keypair);

impl Publisher {
    /// All members derive the same key pair from a secret that no stranger has.
    pub fn from_secret(secret: [u8; 32]) -> Self {
        let secret = ed25519::SecretKey::try_from_bytes(secret).expect("any 32 bytes are an ed25519 key");
        Publisher(secret.into())
    }

    /// Signs with the key of a DHT node. Handshakes sign messages with another prefix, so neither can be taken for the other.
    pub(super) fn of_node(keypair: &Keypair) -> Option<Self> {
        keypair.clone().try_into_ed25519().ok().map(Publisher)
    }

    pub(super) fn peer_id(&self) -> PeerId {
        PublicKey::from(self.0.public()).to_peer_id()
    }

    pub fn id(&self) -> PublisherId {
        PublisherId(self.0.public().to_bytes())
    }

    pub(super) fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message)
    }
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Publisher").field(&self.id()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_incomplete_text_is_refused() {
        let id = Publisher::from_secret([7; 32]).id();
        let text = id.to_string();
        assert_eq!(format!(" {text}\n").parse::<PublisherId>().unwrap(), id);
        for index in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[index] = if changed[index] == b'A' { b'B' } else { b'A' };
            assert!(String::from_utf8(changed).unwrap().parse::<PublisherId>().is_err(), "position {index}");
            assert!(text[..index].parse::<PublisherId>().is_err(), "{index} characters");
        }
    }
}
