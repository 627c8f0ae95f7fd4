//! The contact of a member as the DHT stores it, so that others need not dial its DHT port.
//!
//! It is a published value whose publisher is the DHT key of the member. So no other member can replace it.
//! The content is sealed with the secret of the network.
//!
//! It has no I/O, and time is an argument.

use std::{collections::VecDeque, net::IpAddr};

use libp2p::{Multiaddr, PeerId};

use super::limits::{CONTACT_ADDRESSES_MAX, OBSERVATIONS_MAX, OBSERVED_IPS_MAX};
use super::publisher::{Publisher, PublisherId};
use super::rendezvous::Rendezvous;
use super::signed_value::{SignedValue, Unsigned, ValueKey};
use crate::network::address::{host_prefix, ip_of};
use crate::network::discovery::contact;

/// The peer id and the addresses of a member in its main network.
pub(super) type Contact = (PeerId, Vec<Multiaddr>);

/// Returns the key under which this DHT node stores its contact, if it is a member.
pub(super) fn key(rendezvous: &Rendezvous, node: PeerId) -> Option<ValueKey> {
    Some(ValueKey::new(PublisherId::of_node(node)?, rendezvous.name_of_contact()))
}

fn seal(
    rendezvous: &Rendezvous,
    node: &Publisher,
    (member, addresses): &Contact,
    version: u64,
    now_ms: u64,
) -> Option<SignedValue> {
    let content = rendezvous.seal(node.peer_id(), &contact::encode(*member, addresses)?);
    let name = rendezvous.name_of_contact();
    SignedValue::sign(node, &Unsigned { name, version: version.into(), signed_at_ms: now_ms, content: &content })
}

/// Returns `None` unless a member has sealed the value for this DHT node.
pub(super) fn open(rendezvous: &Rendezvous, node: PeerId, value: &SignedValue) -> Option<Contact> {
    let data = rendezvous.open(node, value.content())?;
    let checked = |address: &Multiaddr| contact::at_port(ip_of(address)?, &contact::port_of(address));
    contact::decode_with(&data, checked).filter(|(_, addresses)| addresses.len() <= CONTACT_ADDRESSES_MAX)
}

/// The contact of this node.
#[derive(Debug)]
pub(super) struct OwnContact {
    publisher: Publisher,
    pub(super) observations: Observations,
    addresses: Vec<Multiaddr>,
    /// The time of the last contact, or more if the clock has gone back.
    version: u64,
}

impl OwnContact {
    pub(super) fn new(publisher: Publisher) -> Self {
        OwnContact { publisher, observations: Observations::default(), addresses: Vec::new(), version: 0 }
    }

    /// Chooses the addresses again, and returns whether they have changed.
    pub(super) fn update(&mut self, listening: &[Multiaddr]) -> bool {
        let addresses = self.observations.addresses(listening);
        let has_changed = addresses != self.addresses;
        self.addresses = addresses;
        has_changed
    }

    pub(super) fn seal(&mut self, rendezvous: &Rendezvous, member: PeerId, now_ms: u64) -> Option<SignedValue> {
        self.version = now_ms.max(self.version + 1);
        seal(rendezvous, &self.publisher, &(member, self.addresses.clone()), self.version, now_ms)
    }
}

/// The IP addresses at which other DHT nodes see this one. Behind a NAT that forwards a port, only they know the public one.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The last report of each host, the newest one first.
    reports: VecDeque<Report>,
}

#[derive(Debug)]
struct Report {
    host: IpAddr,
    observed: IpAddr,
}

impl Observations {
    pub(super) fn add(&mut self, observer: IpAddr, observed: IpAddr) {
        let host = host_prefix(observer);
        self.reports.retain(|report| report.host != host);
        self.reports.push_front(Report { host, observed });
        self.reports.truncate(OBSERVATIONS_MAX);
    }

    /// Returns the addresses for the contact: the ports at the IP addresses that most hosts have reported, and then the best listen
    /// addresses.
    fn addresses(&self, listening: &[Multiaddr]) -> Vec<Multiaddr> {
        let mut observed: Vec<IpAddr> = self.reports.iter().map(|report| report.observed).collect();
        let votes = |ip: &IpAddr| self.reports.iter().filter(|report| report.observed == *ip).count();
        observed.sort_by_key(|ip| (std::cmp::Reverse(votes(ip)), *ip));
        observed.dedup();

        let at_ip = |ip: IpAddr| {
            let of_version = listening.iter().filter(|own| ip_of(own).is_some_and(|own| own.is_ipv4() == ip.is_ipv4()));
            contact::ports(of_version).into_iter().filter_map(move |port| contact::at_port(ip, &port))
        };
        let public = observed.into_iter().take(OBSERVED_IPS_MAX).flat_map(at_ip).take(CONTACT_ADDRESSES_MAX / 2);
        // A loopback address would make other machines dial themselves. If the DHT runs on this machine, it is among the reports.
        let own = listening.iter().filter(|own| ip_of(own).is_some_and(|ip| !ip.is_loopback())).cloned();

        let mut addresses = Vec::new();
        for address in public.chain(own) {
            if addresses.len() < CONTACT_ADDRESSES_MAX && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::ClusterId;

    fn addresses<const N: usize>(texts: [&str; N]) -> Vec<Multiaddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn only_members_can_read_a_contact_and_only_as_that_of_its_node() {
        let [ours, theirs] = [(); 2].map(|()| Rendezvous::of_cluster(ClusterId::random()));
        let node = Publisher::from_secret([7; 32]);
        let contact = (PeerId::random(), addresses(["/ip4/203.0.113.7/tcp/1", "/ip6/2001:db8::7/tcp/2/ws"]));
        let value = seal(&ours, &node, &contact, 1, 1).unwrap();

        assert_eq!(key(&ours, node.peer_id()), Some(value.key()));
        assert_eq!(open(&ours, node.peer_id(), &value), Some(contact));
        assert_eq!(open(&theirs, node.peer_id(), &value), None);
        assert_eq!(open(&ours, PeerId::random(), &value), None);
    }

    #[test]
    fn a_later_contact_wins_after_the_clock_has_gone_back() {
        let rendezvous = Rendezvous::of_cluster(ClusterId::random());
        let mut own = OwnContact::new(Publisher::from_secret([7; 32]));
        let [first, second] = [9_000, 1_000].map(|now_ms| own.seal(&rendezvous, PeerId::random(), now_ms).unwrap());
        assert!(second.is_newer_than(&first));
    }

    #[test]
    fn one_lying_host_does_not_hide_the_public_address() {
        let mut observations = Observations::default();
        observations.add([198, 51, 100, 1].into(), [203, 0, 113, 7].into());
        (0..100).for_each(|lie| observations.add([198, 51, 100, 2].into(), [10, 9, 9, lie].into()));

        let listening = addresses(["/ip4/10.0.0.2/tcp/1", "/ip6/2001:db8::7/tcp/2", "/ip4/127.0.0.1/tcp/1"]);
        let expected =
            ["/ip4/10.9.9.99/tcp/1", "/ip4/203.0.113.7/tcp/1", "/ip4/10.0.0.2/tcp/1", "/ip6/2001:db8::7/tcp/2"];
        assert_eq!(observations.addresses(&listening), addresses(expected));
    }
}
