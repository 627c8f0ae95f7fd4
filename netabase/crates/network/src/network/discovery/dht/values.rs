//! The published records that this node stores for others, within limits that no flood can exceed.
//!
//! It has no I/O, and time is an argument.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, Ipv4Addr},
};

use super::{
    limits::{VALUE_OVERHEAD_BYTES, VALUES_BYTES_MAX, VALUES_BYTES_PER_ADDRESS_MAX},
    signed_value::{SignedValue, ValueKey},
};
use crate::network::address::host_prefix;

/// The address from which the values of this node itself come, in the limits of the store.
pub(super) const THIS_NODE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[derive(Debug, Default)]
pub(super) struct ValueStore {
    values: HashMap<ValueKey, StoredValue>,
    by_expiry: BTreeSet<(u64, ValueKey)>,
    bytes: usize,
    bytes_by_address: HashMap<IpAddr, usize>,
    insertions: u64,
}

#[derive(Debug)]
struct StoredValue {
    value: SignedValue,
    /// The IP address that sent the first version. The value counts as part of its share.
    from: IpAddr,
}

impl ValueStore {
    /// Stores a value that arrived from this IP address, unless it has expired, there is a newer version, or no room.
    pub(super) fn insert(&mut self, value: SignedValue, from: IpAddr, now_ms: u64) {
        self.expire(now_ms);
        let key = value.key();
        let stored = self.values.get(&key);
        if !value.is_current(now_ms) || stored.is_some_and(|stored| !value.is_newer_than(&stored.value)) {
            return;
        }
        let from = stored.map_or(host_prefix(from), |stored| stored.from);
        let replaced_bytes = stored.map_or(0, |stored| size(&stored.value));
        let of_address = self.bytes_by_address.get(&from).copied().unwrap_or(0);
        let added_bytes = size(&value);
        if self.bytes - replaced_bytes + added_bytes > VALUES_BYTES_MAX
            || of_address - replaced_bytes + added_bytes > VALUES_BYTES_PER_ADDRESS_MAX
        {
            return;
        }
        self.remove(key);
        self.bytes += added_bytes;
        *self.bytes_by_address.entry(from).or_default() += added_bytes;
        self.by_expiry.insert((value.expires_at_ms(), key));
        self.values.insert(key, StoredValue { value, from });
        self.insertions += 1;
    }

    pub(super) fn insertions(&self) -> u64 {
        self.insertions
    }

    /// Returns each value with the address to whose share it counts.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&SignedValue, IpAddr)> {
        self.values.values().map(|stored| (&stored.value, stored.from))
    }

    pub(super) fn get(&self, key: ValueKey) -> Option<&SignedValue> {
        self.values.get(&key).map(|stored| &stored.value)
    }

    /// Removes the values that have expired.
    pub(super) fn expire(&mut self, now_ms: u64) {
        while let Some((expires_at_ms, key)) = self.by_expiry.first().copied()
            && expires_at_ms <= now_ms
        {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: ValueKey) {
        let Some(StoredValue { value, from }) = self.values.remove(&key) else { return };
        self.by_expiry.remove(&(value.expires_at_ms(), key));
        self.bytes -= size(&value);
        if let Some(bytes) = self.bytes_by_address.get_mut(&from) {
            *bytes -= size(&value);
            if *bytes == 0 {
                self.bytes_by_address.remove(&from);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Returns the memory that a value takes.
fn size(value: &SignedValue) -> usize {
    value.bytes().len() + VALUE_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::{
        super::{limits::VALUE_LIFETIME, publisher::Publisher, signed_value::Unsigned},
        *,
    };

    const NOW_MS: u64 = 1_800_000_000_000;

    fn host(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(0x0a00_0000 + number as u32).into()
    }

    /// Returns value `number` of a publisher.
    fn value(number: usize, version: u128, signed_at_ms: u64, content: &[u8]) -> SignedValue {
        let name = *blake3::hash(&number.to_be_bytes()).as_bytes();
        let value = Unsigned { name, version, signed_at_ms, content };
        SignedValue::sign(&Publisher::from_secret([7; 32]), &value).unwrap()
    }

    #[test]
    fn only_a_newer_version_replaces_a_value() {
        let mut store = ValueStore::default();
        let key = value(0, 0, 0, b"").key();
        for (version, signed_at_ms, content, expected) in [
            (2, NOW_MS, &b"two"[..], &b"two"[..]),
            (1, NOW_MS + 1, b"one", b"two"),
            (2, NOW_MS - 1, b"earlier", b"two"),
            (2, NOW_MS + 1, b"again", b"again"),
            (3, 0, b"expired", b"again"),
            (3, NOW_MS, b"", b""),
        ] {
            store.insert(value(0, version, signed_at_ms, content), host(1), NOW_MS);
            assert_eq!(store.get(key).unwrap().content(), expected);
        }
        store.expire(NOW_MS + VALUE_LIFETIME.as_millis() as u64);
        assert!(store.get(key).is_none() && store.bytes() == 0 && store.bytes_by_address.is_empty());
    }

    #[test]
    fn a_flood_is_limited_per_address_and_in_total() {
        let mut store = ValueStore::default();
        let content = [7; 7_000];
        let per_address = VALUES_BYTES_PER_ADDRESS_MAX / size(&value(0, 1, NOW_MS, &content));
        (0..2 * per_address).for_each(|number| store.insert(value(number, 1, NOW_MS, &content), host(0), NOW_MS));
        assert_eq!(store.values.len(), per_address);

        let of_other = value(usize::MAX, 1, NOW_MS, b"other");
        store.insert(of_other.clone(), host(1), NOW_MS);
        assert!(store.get(of_other.key()).is_some(), "other addresses have room");
        store.insert(value(0, 2, NOW_MS, b"new"), host(2), NOW_MS);
        assert_eq!(store.get(value(0, 1, NOW_MS, b"").key()).unwrap().content(), b"new", "a full share can be updated");

        let addresses = 2 + VALUES_BYTES_MAX / VALUES_BYTES_PER_ADDRESS_MAX;
        for number in 0..addresses * per_address {
            store.insert(value(1_000_000 + number, 1, NOW_MS, &content), host(number / per_address), NOW_MS);
        }
        assert!(store.bytes() <= VALUES_BYTES_MAX && store.bytes() + 2 * content.len() > VALUES_BYTES_MAX);

        let day_later_ms = NOW_MS + VALUE_LIFETIME.as_millis() as u64;
        store.insert(value(0, 3, day_later_ms, b"later"), host(0), day_later_ms);
        assert_eq!(store.values.len(), 1, "expired values make room");
    }
}
