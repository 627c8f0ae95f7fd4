//! The peers that were found, within limits that no flood of messages can exceed.
//!
//! It has no I/O, and time is an argument.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use crate::network::dialer::FoundPeers;

/// All entries. An entry is a peer at one IP address.
const ENTRIES_MAX: usize = 512;
/// The entries of one IP address, so that one machine cannot fill the table.
const ENTRIES_PER_ADDRESS_MAX: usize = 32;
/// The entries of one peer, which may have several network interfaces.
const ENTRIES_PER_PEER_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct PeerTable {
    /// How long an answer counts.
    lifetime: Duration,
    entries: BTreeMap<(PeerId, IpAddr), Entry>,
}

#[derive(Debug)]
struct Entry {
    addresses: Vec<Multiaddr>,
    expires_at: Instant,
}

impl PeerTable {
    pub(super) fn new(lifetime: Duration) -> Self {
        PeerTable { lifetime, entries: BTreeMap::new() }
    }

    /// Stores the answer of a peer, which replaces its previous one from the same IP address. Returns whether something
    /// has changed.
    pub(super) fn insert(&mut self, peer: PeerId, from: IpAddr, addresses: Vec<Multiaddr>, now: Instant) -> bool {
        let expires_at = now + self.lifetime;
        if let Some(entry) = self.entries.get_mut(&(peer, from)) {
            let has_changed = entry.addresses != addresses;
            *entry = Entry { addresses, expires_at };
            return has_changed;
        }
        if self.is_full(peer, from) {
            return false;
        }
        self.entries.insert((peer, from), Entry { addresses, expires_at });
        true
    }

    /// Whether a limit forbids an entry for this peer at this address.
    fn is_full(&self, peer: PeerId, from: IpAddr) -> bool {
        self.entries.len() >= ENTRIES_MAX
            || self.entries.keys().filter(|(_, address)| *address == from).count() >= ENTRIES_PER_ADDRESS_MAX
            || self.entries.keys().filter(|(other, _)| *other == peer).count() >= ENTRIES_PER_PEER_MAX
    }

    /// Removes the peers that have not answered for a while. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let entries = self.entries.len();
        self.entries.retain(|_, entry| entry.expires_at > now);
        self.entries.len() < entries
    }

    pub(super) fn peers(&self) -> FoundPeers {
        let mut peers: HashMap<PeerId, Vec<Multiaddr>> = HashMap::new();
        for ((peer, _), entry) in &self.entries {
            peers.entry(*peer).or_default().extend(entry.addresses.iter().cloned());
        }
        Arc::new(peers)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LIFETIME: Duration = Duration::from_secs(100);

    fn host(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(0x0a00_0000 + number as u32).into()
    }

    fn port(number: usize) -> Vec<Multiaddr> {
        vec![format!("/ip4/10.0.0.1/tcp/{}", number + 1).parse().unwrap()]
    }

    #[test]
    fn an_answer_replaces_the_previous_one_and_expires() {
        let (start, peer) = (Instant::now(), PeerId::random());
        let mut table = PeerTable::new(LIFETIME);
        assert!(table.insert(peer, host(1), port(1), start) && table.insert(peer, host(2), port(2), start));
        let later = start + LIFETIME / 2;
        assert!(!table.insert(peer, host(1), port(1), later), "nothing has changed");
        assert!(table.insert(peer, host(1), port(3), later), "the node has another port");
        assert_eq!(table.peers()[&peer], [port(3), port(2)].concat());
        assert!(!table.expire(later) && table.expire(start + LIFETIME));
        assert_eq!(table.peers()[&peer], port(3));
        assert!(table.expire(later + LIFETIME) && table.peers().is_empty());
    }

    #[test]
    fn a_flood_from_one_machine_leaves_room_for_others() {
        let now = Instant::now();
        let mut table = PeerTable::new(LIFETIME);
        let accepted = (0..1_000).filter(|_| table.insert(PeerId::random(), host(1), port(1), now)).count();
        assert_eq!(accepted, ENTRIES_PER_ADDRESS_MAX);
        let peer = PeerId::random();
        let accepted = (2..1_000).filter(|other| table.insert(peer, host(*other), port(1), now)).count();
        assert_eq!(accepted, ENTRIES_PER_PEER_MAX);
        assert!(table.insert(PeerId::random(), host(2), port(1), now));
    }

    #[test]
    fn a_flood_from_many_machines_fills_the_table_once() {
        let now = Instant::now();
        let mut table = PeerTable::new(LIFETIME);
        let accepted = (0..10_000).filter(|from| table.insert(PeerId::random(), host(*from), port(1), now)).count();
        assert_eq!((accepted, table.peers().len()), (ENTRIES_MAX, ENTRIES_MAX));
        assert!(!table.expire(now + LIFETIME / 2));
        assert!(!table.insert(PeerId::random(), host(1), port(1), now + LIFETIME / 2));
    }
}
