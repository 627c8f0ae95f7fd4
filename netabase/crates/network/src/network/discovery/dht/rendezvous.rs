//! The secret of a cluster or a private network, as the DHT uses it.
//!
//! Nodes of the DHT see the key under which members find each other, but cannot compute it for a network that they do not
//! know, or the network from it. A second secret proves that a contact comes from a member.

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

    /// Returns the encrypted contact, with a proof that a member of this network has sealed it for its DHT node. So no other node can
    /// pass it off as its own.
    pub(super) fn seal(&self, node: PeerId, contact: &[u8]) -> Vec<u8> {
        let proof = self.proof(node, contact);
        [&proof.as_bytes()[..], &self.encrypt(proof.as_bytes(), contact)].concat()
    }

    /// Returns the contact, if a member has sealed it for this DHT node.
    pub(super) fn open(&self, node: PeerId, sealed: &[u8]) -> Option<Vec<u8>> {
        let (proof, encrypted) = sealed.split_first_chunk::<PROOF_BYTES>()?;
        let contact = self.encrypt(proof, encrypted);
        // The comparison of two hashes takes the same time for all values.
        (self.proof(node, &contact) == *proof).then_some(contact)
    }

    /// Encrypts or decrypts a contact. Different contacts have different proofs, so no two share a key stream.
    fn encrypt(&self, proof: &[u8; PROOF_BYTES], contact: &[u8]) -> Vec<u8> {
        let key = blake3::derive_key("netabase rendezvous contact encryption v1", &self.0);
        let mut key_stream = vec![0; contact.len()];
        blake3::Hasher::new_keyed(&key).update(proof).finalize_xof().fill(&mut key_stream);
        contact.iter().zip(key_stream).map(|(byte, mask)| byte ^ mask).collect()
    }

    fn proof(&self, node: PeerId, contact: &[u8]) -> blake3::Hash {
        let key = blake3::derive_key("netabase rendezvous contact v1", &self.0);
        let mut hasher = blake3::Hasher::new_keyed(&key);
        // The stored format has the node twice.
        for part in [&node.to_bytes()[..], &node.to_bytes(), contact] {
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
    fn only_members_can_seal_a_contact_and_only_for_one_node() {
        let [one, other] = [(); 2].map(|()| Rendezvous::of_private_network(&NetworkKey::generate().unwrap()));
        let node = PeerId::random();
        let sealed = one.seal(node, b"contact");
        assert_eq!(one.open(node, &sealed).as_deref(), Some(&b"contact"[..]));
        assert!(!sealed.windows(7).any(|part| part == b"contact"), "strangers can read it");
        assert!(other.open(node, &sealed).is_none(), "another network");
        assert!(one.open(PeerId::random(), &sealed).is_none(), "another node");
        assert!((0..sealed.len()).all(|length| one.open(node, &sealed[..length]).is_none()));
        assert_ne!(one.key(), other.key());
    }
}
