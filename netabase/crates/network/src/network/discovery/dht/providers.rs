//! The provider records that this node stores for others.
//!
//! It has no I/O, and time is an argument.

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    time::Instant,
};

use libp2p::{
    Multiaddr, PeerId,
    kad::{ProviderRecord, RecordKey},
};

use super::limits::{
    KEY_BYTES_MAX, PROVIDERS_MAX, PROVIDERS_PER_ADDRESS_MAX, PROVIDERS_PER_KEY_AND_ADDRESS_MAX, PROVIDERS_PER_KEY_MAX,
};
use crate::network::address::host_prefix;

#[derive(Default)]
pub(super) struct ProviderStore {
    /// The records of this node itself. Strangers cannot crowd them out.
    local_records: Vec<ProviderRecord>,
    /// The ports of this node. libp2p would add all its addresses to the record, also those of local networks.
    ports: Vec<Multiaddr>,
    others: Vec<(ProviderRecord, IpAddr)>,
    insertions: u64,
}

impl ProviderStore {
    pub(super) fn set_ports(&mut self, ports: impl IntoIterator<Item = Multiaddr>) {
        self.ports = ports.into_iter().collect();
    }

    /// Stores the record of another node, which has sent it from the address `from`. It replaces an earlier one of the same
    /// node and key. Ignores a record for which there is no room.
    pub(super) fn insert(&mut self, record: ProviderRecord, from: IpAddr, now: Instant) {
        self.others.retain(|(other, _)| !other.is_expired(now) && *other != record);
        let from = host_prefix(from);
        let of_key = || self.others.iter().filter(|(other, _)| other.key == record.key);
        let of_address = self.others.iter().filter(|(_, address)| *address == from).count();
        if record.key.as_ref().len() <= KEY_BYTES_MAX
            && self.others.len() < PROVIDERS_MAX
            && of_key().count() < PROVIDERS_PER_KEY_MAX
            && of_key().filter(|(_, address)| *address == from).count() < PROVIDERS_PER_KEY_AND_ADDRESS_MAX
            && of_address < PROVIDERS_PER_ADDRESS_MAX
        {
            self.others.push((record, from));
            self.insertions += 1;
        }
    }

    pub(super) fn insertions(&self) -> u64 {
        self.insertions
    }

    /// Returns the records of other nodes, each with the address that has sent it.
    pub(super) fn of_others(&self) -> &[(ProviderRecord, IpAddr)] {
        &self.others
    }

    /// Stores a record of this node.
    pub(super) fn insert_local(&mut self, record: ProviderRecord) {
        self.local_records.retain(|other| *other != record);
        self.local_records.push(ProviderRecord { addresses: self.ports.clone(), ..record });
    }

    /// Returns the records in a random order. An answer contains only some of them, and no node may be hidden forever.
    pub(super) fn of_key(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        let all = self.local_records.iter().chain(self.others.iter().map(|(record, _)| record));
        let mut of_key: Vec<ProviderRecord> = all.filter(|record| record.key == *key).cloned().collect();
        let random = RandomState::new();
        of_key.sort_by_cached_key(|record| random.hash_one(record.provider));
        of_key
    }

    pub(super) fn remove(&mut self, key: &RecordKey, provider: &PeerId) {
        let is_removed = |record: &ProviderRecord| record.key == *key && record.provider == *provider;
        self.local_records.retain(|record| !is_removed(record));
        self.others.retain(|(record, _)| !is_removed(record));
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.others.len()
    }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, time::Duration};

    use super::*;

    fn host(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(0x0a00_0000 + number as u32).into()
    }

    fn record(key: usize, expires: Instant) -> ProviderRecord {
        let record = ProviderRecord::new(key.to_be_bytes().to_vec(), PeerId::random(), Vec::new());
        ProviderRecord { expires: Some(expires), ..record }
    }

    #[test]
    fn a_flood_is_limited_per_address_per_key_and_in_total() {
        let now = Instant::now();
        let later = now + Duration::from_secs(60);
        let mut store = ProviderStore::default();
        (0..1_000).for_each(|key| store.insert(record(key, later), host(0), now));
        assert_eq!(store.len(), PROVIDERS_PER_ADDRESS_MAX);
        (0..100).for_each(|_| store.insert(record(0, later), host(1), now));
        assert_eq!(store.of_key(&record(0, later).key).len(), 1 + PROVIDERS_PER_KEY_AND_ADDRESS_MAX);
        (1..1_000).for_each(|from| store.insert(record(0, later), host(from), now));
        assert_eq!(store.of_key(&record(0, later).key).len(), PROVIDERS_PER_KEY_MAX);
        (1..10_000).for_each(|number| store.insert(record(number, later), host(number), now));
        assert_eq!(store.len(), PROVIDERS_MAX);

        let local = record(0, later);
        store.insert_local(local.clone());
        assert!(store.of_key(&local.key).contains(&local), "a full store still has the record of its own node");
        store.insert(record(0, later), host(1), later);
        assert_eq!(store.len(), 1, "expired records make room");
    }

    #[test]
    fn a_node_has_one_record_per_key() {
        let now = Instant::now();
        let mut store = ProviderStore::default();
        let first = record(0, now + Duration::from_secs(60));
        let moved = ProviderRecord { addresses: vec!["/ip4/10.0.0.2/tcp/1".parse().unwrap()], ..first.clone() };
        store.insert(first.clone(), host(1), now);
        store.insert(moved.clone(), host(2), now);
        assert_eq!(store.of_key(&first.key)[0].addresses, moved.addresses);
        store.remove(&first.key, &first.provider);
        assert_eq!(store.len(), 0);
    }
}
