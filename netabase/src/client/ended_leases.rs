//! The leases of transactions whose commit is about to be sent. They end with it, and need no message of their own.

use std::sync::Mutex;

use libp2p::PeerId;

use crate::sync::lock;

#[derive(Debug, Default)]
pub(super) struct EndedLeases(Mutex<Vec<(PeerId, u64)>>);

impl EndedLeases {
    pub(super) fn add(&self, member: PeerId, id: u64) {
        lock(&self.0).push((member, id));
    }

    /// Removes the leases at this member, and returns their ids.
    pub(super) fn take_at(&self, member: PeerId) -> Vec<u64> {
        lock(&self.0).extract_if(.., |(holder, _)| *holder == member).map(|(_, id)| id).collect()
    }

    /// Removes a lease that no commit has taken along, and returns its member.
    pub(super) fn take(&self, id: u64) -> Option<PeerId> {
        let mut leases = lock(&self.0);
        let position = leases.iter().position(|(_, known)| *known == id)?;
        Some(leases.swap_remove(position).0)
    }
}
