//! A simulated network on one machine: each host is a network namespace, and a relay forwards, delays and drops
//! packets.
//!
//! ```text
//!  namespace 0: node - kernel's TCP/IP - TUN ---+             +--- TUN - kernel's TCP/IP - node :namespace 1
//!                                               +--- relay ---+
//!  namespace 2: node - kernel's TCP/IP - TUN ---+  (delay, loss and cuts, reproducible by seed)
//! ```
//!
//! No packet leaves the namespaces. They are removed when the `Net` is dropped. It needs root and the command `ip`, but
//! not `netem`, which many kernels lack.

mod link;
mod namespace;
mod nat;
mod relay;
mod topology;

use std::net::{Ipv4Addr, UdpSocket};

pub use link::LinkConditions;
use namespace::Namespace;
pub use nat::{NatHost, NatMapping};
pub use relay::Counts;
use relay::Relay;
pub use topology::{Machine, Topology};

use crate::{Host, TestError};

/// The port of a node in its namespace.
const PORT: u16 = 4001;

/// The transport between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// The kernel's TCP.
    Tcp,
    /// QUIC over UDP.
    Quic,
}

/// The hosts and the relay between them. Hosts are numbered in the order in which they were added.
pub struct Net {
    relay: Relay,
    namespaces: Vec<Namespace>,
}

impl Net {
    /// Creates a network without hosts, and without delay or loss. `seed` determines which packets are lost or delayed.
    ///
    /// # Errors
    /// If this process is not root, or the relay cannot start.
    pub fn new(seed: u64) -> Result<Self, TestError> {
        if !rustix::process::geteuid().is_root() {
            return Err(TestError("only root can create network namespaces: run this test as root".into()));
        }

        Namespace::remove_stale();
        Ok(Net { relay: Relay::new(seed)?, namespaces: Vec::new() })
    }

    /// Adds a host that is connected to all others.
    ///
    /// # Errors
    /// If the system refuses the namespace or its network device.
    pub fn add(&mut self) -> Result<usize, TestError> {
        let host = self.namespaces.len();
        let namespace = Namespace::new(host)?;
        let relay = &mut self.relay;
        namespace.inside(|| relay.add(address(host)))?;
        self.namespaces.push(namespace);
        Ok(host)
    }

    /// Adds a host that is behind a NAT of its own.
    ///
    /// # Errors
    /// If the system refuses the namespaces, their network devices or the rules of the NAT.
    pub fn add_behind_nat(&mut self, mapping: NatMapping) -> Result<NatHost, TestError> {
        let router = self.add()?;
        NatHost::new(&self.namespaces[router], address(router), mapping)
    }

    /// Returns the host for a node process, with the address for this transport.
    #[must_use]
    pub fn host(&self, host: usize, transport: Transport) -> Host {
        let address = address(host);
        let listen = match transport {
            Transport::Tcp => format!("/ip4/{address}/tcp/{PORT}"),
            Transport::Quic => format!("/ip4/{address}/udp/{PORT}/quic-v1"),
        };
        Host::new(self.namespaces[host].command_prefix(), listen)
    }

    /// Opens a UDP socket on this host. Port 0 selects any free one.
    ///
    /// # Errors
    /// If the system refuses it.
    pub fn socket(&self, host: usize, port: u16) -> Result<UdpSocket, TestError> {
        self.namespaces[host].inside(|| UdpSocket::bind((address(host), port)))
    }

    /// Sets the delay and loss of all connections.
    pub fn conditions(&self, conditions: LinkConditions) {
        self.relay.conditions(conditions);
    }

    /// Drops all packets from `from` to `to`. The other direction is not affected.
    pub fn cut(&self, from: usize, to: usize) {
        self.relay.cut(from, to);
    }

    /// Removes all cuts.
    pub fn heal(&self) {
        self.relay.heal();
    }

    /// Returns how many packets were delivered, lost and dropped so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.relay.counts()
    }
}

/// Returns the address of a host. All networks use the same addresses, because their hosts cannot reach each other.
fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 83, 0, u8::try_from(host + 1).expect("a network has fewer than 255 hosts"))
}

/// Returns the host with this address.
fn host_at(address: Ipv4Addr) -> Option<usize> {
    match address.octets() {
        [10, 83, 0, last] => usize::from(last).checked_sub(1),
        _ => None,
    }
}

/// The network mask of the hosts.
const NETMASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);
