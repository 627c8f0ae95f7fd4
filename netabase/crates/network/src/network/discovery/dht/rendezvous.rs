//! The secret of a cluster or a private network, as the DHT uses it.
//!
//! Nodes of the DHT see the key under which members find each other, but cannot compute it for a network that they do not
//! know, or the network from it. A second secret proves to a found provider that a contact comes from a member.

use std::fmt;

use libp2p::{PeerId, kad::RecordKey};

use crate::network::{ClusterId, NetworkKey};

const PROOF_BYTES: usize = 32;

/// A secret that all members of one network have, and no stranger.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::network) struct Rendezvous([u8; 32]);

impl Rendezvous {
    pub(in crate::network) fn of_cluster(cluster: ClusterId) -> Self {
        Rendezvous(blake3::derive_key("netabase rendezvous of a cluster v1", &cluster.0))
    }

    pub(in crate::network) fn of_private_network(key: &NetworkKey) -> Self {
        Rendezvous(key.rendezvous())
    }

    /// Returns the key under which the members announce themselves.
    pub(super) fn key(&self) -> RecordKey {
        RecordKey::new(&blake3::derive_key("netabase rendezvous key in the DHT v1", &self.0))
    }

    /// Returns the name under which each member stores its contact.
    pub(super) fn name_of_contact(&self) -> [u8; 32] {
        blake3::derive_key("netabase name of a contact in the DHT v1", &self.0)
    }

    /// Returns the key under which the members announce that they have something for a record.
    pub(super) fn key_of_record(&self, name: &[u8; 32]) -> RecordKey {
        let key = [self.0, *name].concat();
        RecordKey::new(&blake3::derive_key("netabase key of the providers of a record in the DHT v1", &key))
    }

    /// Returns the encrypted message with a proof that a member of this network has sent it from one DHT node to another. The
    /// handshake between them proves both peer ids, so no third node can use the message.
    pub(super) fn seal(&self, from: PeerId, to: PeerId, contact: &[u8]) -> Vec<u8> {
        let proof = self.proof(from, to, contact);
        [&proof.as_bytes()[..], &self.encrypt(proof.as_bytes(), contact)].concat()
    }

    /// Returns the contact in a message, if a member has sent it.
    pub(super) fn open(&self, from: PeerId, to: PeerId, message: &[u8]) -> Option<Vec<u8>> {
        let (proof, encrypted) = message.split_first_chunk::<PROOF_BYTES>()?;
        let contact = self.encrypt(proof, encrypted);
        // The comparison of two hashes takes the same time for all values.
        (self.proof(from, to, &contact) == *proof).then_some(contact)
    }

    /// Encrypts or decrypts a contact. Different contacts have different proofs, so no two share a key stream.
    fn encrypt(&self, proof: &[u8; PROOF_BYTES], contact: &[u8]) -> Vec<u8> {
        let key = blake3::derive_key("netabase rendezvous contact encryption v1", &self.0);
        let mut key_stream = vec![0; contact.len()];
        blake3::Hasher::new_keyed(&key).update(proof).finalize_xof().fill(&mut key_stream);
        contact.iter().zip(key_stream).map(|(byte, mask)| byte ^ mask).collect()
    }

    fn proof(&self, from: PeerId, to: PeerId, contact: &[u8]) -> blake3::Hash {
        let key = blake3::derive_key("netabase rendezvous contact v1", &self.0);
        let mut hasher = blake3::Hasher::new_keyed(&key);
        for part in [&from.to_bytes()[..], &to.to_bytes(), contact] {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
        hasher.finalize()
    }
}

impl fmt::Debug for Rendezvous {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rendezvous(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_can_send_a_contact_and_only_to_one_node() {
        let [one, other] = [(); 2].map(|()| Rendezvous::of_private_network(&NetworkKey::generate().unwrap()));
        let [from, to, third] = [(); 3].map(|()| PeerId::random());
        let message = one.seal(from, to, b"contact");
        assert_eq!(one.open(from, to, &message).as_deref(), Some(&b"contact"[..]));
        assert!(!message.windows(7).any(|part| part == b"contact"), "strangers can read it");
        assert!(other.open(from, to, &message).is_none(), "another network");
        assert!(one.open(from, third, &message).is_none() && one.open(third, to, &message).is_none());
        assert!(one.open(to, from, &message).is_none(), "sent back");
        assert!((0..message.len()).all(|length| one.open(from, to, &message[..length]).is_none()));
        assert_ne!(one.key(), other.key());
    }
}
