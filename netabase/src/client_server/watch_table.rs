//! Keeps the rights of each watch of a user from one request to the next.
//!
//! Invariant: an entry may be dropped at any time. Its watch then gets a notice if its rights may have changed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libp2p::PeerId;

use crate::cluster::client_message::Follower;
use crate::memory::{Memory, Part, Share};
use crate::rights::WatchRights;
use crate::tasks::time::Instant;

/// How long an entry outlasts its last request: the reader may be slow, or the user may have to log in again.
const KEPT_TIME: Duration = Duration::from_secs(600);
/// The memory for an entry with its user, in addition to its scopes.
const ENTRY_BYTES: usize = 512;
/// How many watches of a client are compared with its queries. It has at most 256, but closed ones keep their entries.
const COMPARED_WATCHES_MAX: usize = 512;

pub(super) struct WatchTable {
    /// By the secret id of the watch alone, since a client with a shared invite has another peer id on each connection.
    entries: BTreeMap<[u8; 16], Entry>,
    /// The ids of the entries of each client, in the order of their last use.
    by_client: BTreeMap<PeerId, BTreeSet<(Instant, [u8; 16])>>,
    share: Share,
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
    pub(super) fn new(memory: &Memory) -> Self {
        WatchTable { entries: BTreeMap::new(), by_client: BTreeMap::new(), share: memory.share(Part::Sync) }
    }

    pub(super) fn find(&self, follower: &Follower) -> Earlier {
        match self.entries.get(&follower.id) {
            Some(entry) if entry.notices == follower.notices => Earlier::Rights(entry.rights.clone()),
            Some(entry) if entry.notices > follower.notices => Earlier::NoticeLost,
            // Another member may have sent a notice since.
            _ => Earlier::Unknown,
        }
    }

    /// Returns the rights of the watches that a client has used last.
    pub(super) fn of_client(&self, client: PeerId) -> Vec<WatchRights> {
        let ids = self.by_client.get(&client).into_iter().flatten().rev().take(COMPARED_WATCHES_MAX);
        ids.filter_map(|(_, id)| self.entries.get(id)).map(|entry| entry.rights.clone()).collect()
    }

    pub(super) fn keep(&mut self, now: Instant, client: PeerId, follower: &Follower, rights: WatchRights) {
        let entry = Entry { client, rights, notices: follower.notices, used_at: now };
        self.remove(follower.id);
        self.share.add(entry.bytes());
        self.entries.insert(follower.id, entry);
        self.by_client.entry(client).or_default().insert((now, follower.id));
        if self.share.is_exceeded() {
            self.shrink();
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        let expired = self.entries.iter().filter(|(_, entry)| now - entry.used_at >= KEPT_TIME);
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: [u8; 16]) {
        let Some(entry) = self.entries.remove(&id) else { return };
        self.share.subtract(entry.bytes());

        let of_client = self.by_client.entry(entry.client).or_default();
        of_client.remove(&(entry.used_at, id));
        if of_client.is_empty() {
            self.by_client.remove(&entry.client);
        }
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

        while self.share.used_bytes() > self.share.bytes_max() / 4 * 3
            && let Some((_, id)) = ranked.pop()
        {
            self.remove(id);
        }
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.rights.bytes()
    }
}
