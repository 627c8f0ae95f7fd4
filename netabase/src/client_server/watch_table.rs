//! Keeps the rights of each watch of a user from one request to the next.
//!
//! Invariant: an entry may be dropped at any time. Its watch then gets a notice if its rights may have changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

use super::watch_rights::WatchRights;
use crate::cluster::client_message::Follower;
use crate::tasks::time::Instant;

/// How long an entry outlasts its last request: the reader may be slow, or the user may have to log in again.
const KEPT_TIME: Duration = Duration::from_secs(600);
const TABLE_BYTES_MAX: usize = 64 << 20;
/// The memory for an entry with its user, in addition to its scopes.
const ENTRY_BYTES: usize = 512;

#[derive(Default)]
pub(super) struct WatchTable {
    /// By the secret id of the watch alone, since a client with a shared invite has another peer id on each connection.
    entries: BTreeMap<[u8; 16], Entry>,
    bytes: usize,
}

struct Entry {
    client: PeerId,
    rights: WatchRights,
    /// [`Follower::notices`] after the last answer.
    notices: u64,
    used_at: Instant,
}

/// The rights of a watch at its last answer.
pub(super) enum Earlier {
    Rights(WatchRights),
    /// They had changed, and the client has not received that answer.
    NoticeLost,
    Unknown,
}

impl WatchTable {
    pub(super) fn find(&self, follower: &Follower) -> Earlier {
        match self.entries.get(&follower.id) {
            Some(entry) if entry.notices == follower.notices => Earlier::Rights(entry.rights.clone()),
            Some(entry) if entry.notices > follower.notices => Earlier::NoticeLost,
            // Another member may have sent a notice since.
            _ => Earlier::Unknown,
        }
    }

    pub(super) fn keep(&mut self, now: Instant, client: PeerId, follower: &Follower, rights: WatchRights) {
        let entry = Entry { client, rights, notices: follower.notices, used_at: now };
        self.bytes += entry.bytes();
        self.bytes -= self.entries.insert(follower.id, entry).map_or(0, |replaced| replaced.bytes());
        if self.bytes > TABLE_BYTES_MAX {
            self.shrink();
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, entry| now - entry.used_at < KEPT_TIME);
        self.bytes = self.entries.values().map(Entry::bytes).sum();
    }

    /// Frees a quarter of the table. The oldest entries of the clients that use most of it go first.
    fn shrink(&mut self) {
        let mut newest_first: Vec<_> = self.entries.iter().collect();
        newest_first.sort_by_key(|(_, entry)| Reverse(entry.used_at));

        let mut client_bytes = BTreeMap::<PeerId, usize>::new();
        let mut ranked = Vec::new();
        for (id, entry) in newest_first {
            let bytes = client_bytes.entry(entry.client).or_default();
            *bytes += entry.bytes();
            ranked.push((*bytes, *id));
        }
        ranked.sort_by_key(|(bytes, _)| *bytes);

        while self.bytes > TABLE_BYTES_MAX / 4 * 3
            && let Some((_, id)) = ranked.pop()
        {
            self.bytes -= self.entries.remove(&id).map_or(0, |entry| entry.bytes());
        }
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.rights.bytes()
    }
}
