//! The client behind a request.

use libp2p::PeerId;

use super::older_clients::OlderVersions;
use crate::cluster::Round;
use crate::cluster::client_message::Permission;
use crate::rights::Access;

/// A client whose request is being served.
#[derive(Clone, Debug)]
pub(super) struct Client {
    /// With a shared invite, this id is derived from the connection.
    pub(super) peer: PeerId,
    /// The identity of the shared invite, if the client uses one.
    pub(super) shared: Option<PeerId>,
    pub(super) permission: Permission,
    pub(super) access: Access,
    /// The greatest round that the client had seen when it sent the request.
    pub(super) seen: Round,
    /// `None` if the client has not greeted this member, or no record type has several versions.
    pub(super) older_versions: Option<OlderVersions>,
}

impl Client {
    /// Whether its writes go into the log as they are: no rule can refuse them, and they lack no later fields.
    pub(super) fn writes_unchanged(&self) -> bool {
        let is_current = self.older_versions.as_ref().is_none_or(|older| older.is_empty());
        is_current && self.access.is_unlimited() && self.permission != Permission::Read
    }
}

/// Returns an id for one of the clients that share an identity. No peer has its key.
pub(super) fn derived_id(shared: PeerId, number: u64) -> PeerId {
    let hash = blake3::Hasher::new().update(&shared.to_bytes()).update(&number.to_be_bytes()).finalize();
    PeerId::from_bytes(&[&[0, 32], &hash.as_bytes()[..]].concat())
        .expect("an identity multihash of 32 bytes is a peer id")
}
