//! The network interfaces of this machine, and which of its addresses others are most likely to reach.

use std::{collections::HashMap, net::IpAddr};

use libp2p::{Multiaddr, multiaddr::Protocol};

use super::address::ip_of;

/// The names that container runtimes and hypervisors give to their bridges begin like this. `br0` is usually the real network.
const BRIDGE_PREFIXES: [&str; 14] = [
    "docker",
    "br-",
    "podman",
    "cni",
    "flannel",
    "cali",
    "cilium",
    "kube-",
    "virbr",
    "lxcbr",
    "lxdbr",
    "vmnet",
    "vboxnet",
    "vEthernet",
];

/// From where an address can be dialled. The best one comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// A name, which also stays valid when the machine moves.
    Name,
    Internet,
    LocalNetwork,
    Loopback,
    /// Only the containers of this machine. Other machines often have the same address.
    Bridge,
}

impl Reach {
    /// Judges an address by its text, which does not reveal a bridge.
    pub fn of(address: &Multiaddr) -> Reach {
        match address.iter().next() {
            Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)) => Reach::Name,
            _ => ip_of(address).map_or(Reach::LocalNetwork, Reach::of_ip),
        }
    }

    fn of_ip(ip: IpAddr) -> Reach {
        let is_local = match ip {
            // 100.64.0.0/10 is for the NATs of providers, and VPNs use it, too.
            IpAddr::V4(ip) => ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..]),
            IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
        };
        match (ip.is_loopback(), is_local) {
            (true, _) => Reach::Loopback,
            (false, true) => Reach::LocalNetwork,
            (false, false) => Reach::Internet,
        }
    }
}

/// The IP addresses that this machine has.
pub(super) struct Interfaces(HashMap<IpAddr, Reach>);

impl Interfaces {
    /// Returns none if the system does not list them.
    pub(super) fn read() -> Self {
        #[cfg(not(target_family = "wasm"))]
        if let Ok(interfaces) = if_addrs::get_if_addrs() {
            return Interfaces::of(interfaces.iter().map(|interface| (interface.name.as_str(), interface.ip())));
        }
        Interfaces::of([])
    }

    fn of<'a>(named: impl IntoIterator<Item = (&'a str, IpAddr)>) -> Self {
        let is_bridge = |name: &str| BRIDGE_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let reach = |(name, ip)| (ip, if is_bridge(name) { Reach::Bridge } else { Reach::of_ip(ip) });
        Interfaces(named.into_iter().map(reach).collect())
    }

    /// Returns `None` if this machine does not have the address.
    pub(super) fn reach(&self, ip: IpAddr) -> Option<Reach> {
        if ip.is_loopback() { Some(Reach::Loopback) } else { self.0.get(&ip).copied() }
    }

    fn sort(&self, addresses: &mut [Multiaddr]) {
        addresses.sort_by_cached_key(|address| {
            let reach = ip_of(address).and_then(|ip| self.reach(ip)).unwrap_or_else(|| Reach::of(address));
            (reach, address.clone())
        });
    }
}

/// Sorts the listen addresses of this node. Invites and the log have room only for the first ones.
pub(super) fn best_first(mut addresses: Vec<Multiaddr>) -> Vec<Multiaddr> {
    Interfaces::read().sort(&mut addresses);
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routable_addresses_come_first_and_bridges_last() {
        let expected = [
            ("eth1", "203.0.113.7"),
            ("tailscale0", "100.100.0.1"),
            ("br0", "192.168.178.3"),
            ("lo", "127.0.0.1"),
            ("docker0", "172.17.0.1"),
            ("br-5e3a", "192.168.16.1"),
        ];
        let interfaces = Interfaces::of(expected.map(|(name, ip)| (name, ip.parse().unwrap())));
        let expected: [Multiaddr; 6] = expected.map(|(_, ip)| format!("/ip4/{ip}/tcp/4001").parse().unwrap());
        let mut addresses = expected.clone();
        addresses.reverse();
        interfaces.sort(&mut addresses);
        assert_eq!(addresses, expected);
    }
}
