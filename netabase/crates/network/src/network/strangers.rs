//! Limits the strangers per address. The handshake is the most expensive part of a stranger's connection, so
//! connections from an address with too many strangers are refused before it.
//!
//! Invariants:
//! - Memory is bounded, however many addresses there are.
//! - An address is accepted again after a pause.

use std::{collections::HashMap, net::IpAddr, sync::Mutex};

use libp2p::Multiaddr;

use super::{
    address::{host_prefix, ip_of},
    bucket::TokenBucket,
    limits::STRANGER_ADDRESSES_MAX,
};
use crate::sync::lock;
use crate::tasks::time::Instant;

#[derive(Debug)]
pub(super) struct StrangerLimits {
    per_second: u32,
    buckets: Mutex<Buckets>,
}

#[derive(Debug)]
struct Buckets {
    by_address: HashMap<IpAddr, TokenBucket>,
    /// The bucket of all addresses for which there is no room.
    others: TokenBucket,
}

impl StrangerLimits {
    pub(super) fn new(per_second: u32, now: Instant) -> Self {
        let others = TokenBucket::new(per_second.saturating_mul(2), per_second, now);
        StrangerLimits { per_second, buckets: Mutex::new(Buckets { by_address: HashMap::new(), others }) }
    }

    /// Counts a stranger that came from this address.
    pub(super) fn count(&self, from: &Multiaddr, now: Instant) {
        let Some(address_key) = ip_of(from).map(host_prefix) else { return };
        let mut buckets = lock(&self.buckets);
        if !buckets.by_address.contains_key(&address_key) && buckets.by_address.len() >= STRANGER_ADDRESSES_MAX {
            buckets.by_address.retain(|_, bucket| !bucket.is_full(now));
        }
        let has_own_bucket =
            buckets.by_address.contains_key(&address_key) || buckets.by_address.len() < STRANGER_ADDRESSES_MAX;
        let bucket = if has_own_bucket {
            buckets
                .by_address
                .entry(address_key)
                .or_insert_with(|| TokenBucket::new(self.per_second.saturating_mul(2), self.per_second, now))
        } else {
            &mut buckets.others
        };
        // Fails if the bucket is empty: strangers that were in their handshake by then are not counted.
        let _ = bucket.take(now);
    }

    /// Whether connections from this address are refused now.
    pub(super) fn is_blocked(&self, from: &Multiaddr, now: Instant) -> bool {
        let Some(address_key) = ip_of(from).map(host_prefix) else { return false };
        let mut buckets = lock(&self.buckets);
        let full = buckets.by_address.len() >= STRANGER_ADDRESSES_MAX;
        match buckets.by_address.get_mut(&address_key) {
            Some(bucket) => bucket.is_empty(now),
            None => full && buckets.others.is_empty(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn at(ip: &str) -> Multiaddr {
        let kind = if ip.contains(':') { "ip6" } else { "ip4" };
        format!("/{kind}/{ip}/tcp/4001").parse().expect("an address")
    }

    #[test]
    fn an_address_with_many_strangers_is_blocked_for_a_while() {
        let now = Instant::now();
        let strangers = StrangerLimits::new(10, now);
        for _ in 0..20 {
            assert!(!strangers.is_blocked(&at("10.0.0.1"), now));
            strangers.count(&at("10.0.0.1"), now);
        }
        assert!(strangers.is_blocked(&at("10.0.0.1"), now) && !strangers.is_blocked(&at("10.0.0.2"), now));
        assert!(!strangers.is_blocked(&at("10.0.0.1"), now + Duration::from_millis(101)));
        // One host has more IPv6 addresses than the table could hold, so its /64 counts as one.
        (0..20).for_each(|n| strangers.count(&at(&format!("2001:db8::{n:x}")), now));
        assert!(strangers.is_blocked(&at("2001:db8::ffff"), now) && !strangers.is_blocked(&at("2001:db8:0:1::1"), now));
    }

    #[test]
    fn the_number_of_addresses_is_bounded() {
        let now = Instant::now();
        let strangers = StrangerLimits::new(10, now);
        let all = (0..=255).flat_map(|a| (0..=255).map(move |b| at(&format!("10.1.{a}.{b}"))));
        all.clone().for_each(|address| strangers.count(&address, now));
        assert_eq!(lock(&strangers.buckets).by_address.len(), STRANGER_ADDRESSES_MAX);
        assert!(strangers.is_blocked(&at("10.2.0.0"), now), "all other addresses share one bucket");
        let later = now + Duration::from_secs(60);
        strangers.count(&at("10.2.0.0"), later);
        assert_eq!(lock(&strangers.buckets).by_address.len(), 1, "addresses with a full bucket are removed");
    }
}
