//! The UDP socket for mDNS. It sends and receives on all IPv4 networks of this machine, also on loopback.
//!
//! It receives only packets from the port of mDNS and from the local link (RFC 6762, sections 6 and 11).

use std::{
    collections::BTreeSet,
    io,
    net::{Ipv4Addr, SocketAddr},
};

use if_addrs::{IfAddr, Ifv4Addr};
use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use super::packet::PACKET_BYTES_MAX;
use crate::system::sockets::{IS_BOUND_TO_GROUP, is_oversized_datagram, share_port};

const LOG_TARGET: &str = "netabase::network::discovery::socket";

/// The address of all mDNS messages. Routers do not forward packets to it.
const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
/// The port from which and to which they are sent.
const PORT: u16 = 5353;
/// Receivers may skip packets with another value, since those can come from outside of the local network (RFC 6762).
const TIME_TO_LIVE: u32 = 255;

#[derive(Debug)]
pub(super) struct MulticastSocket {
    socket: UdpSocket,
    port: u16,
    /// The addresses of the interfaces whose networks this socket has joined.
    interfaces: BTreeSet<Ipv4Addr>,
    networks: Vec<Ifv4Addr>,
    /// Linux lets a socket join the group on 20 interfaces only. These sockets join it on the others. They are not read: each
    /// socket gets the packets of all groups that the machine has joined.
    further_members: Vec<Socket>,
}

impl MulticastSocket {
    pub(super) fn open() -> io::Result<Self> {
        MulticastSocket::open_at(PORT)
    }

    fn open_at(port: u16) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        // The port is shared with other nodes and with the mDNS service of the system.
        socket.set_reuse_address(true)?;
        share_port(&socket)?;
        socket.set_multicast_ttl_v4(TIME_TO_LIVE)?;
        socket.set_nonblocking(true)?;
        let ip = if IS_BOUND_TO_GROUP { GROUP } else { Ipv4Addr::UNSPECIFIED };
        socket.bind(&SocketAddr::from((ip, port)).into())?;
        let socket = UdpSocket::from_std(socket.into())?;
        Ok(MulticastSocket {
            port: socket.local_addr()?.port(),
            socket,
            interfaces: BTreeSet::new(),
            networks: Vec::new(),
            further_members: Vec::new(),
        })
    }

    /// Joins the networks to which this machine belongs now. Returns whether one of them is new.
    pub(super) fn update_interfaces(&mut self) -> io::Result<bool> {
        self.networks = if_addrs::get_if_addrs()?
            .into_iter()
            .filter_map(|interface| match interface.addr {
                IfAddr::V4(network) => Some(network),
                IfAddr::V6(_) => None,
            })
            .collect();
        let interfaces: BTreeSet<Ipv4Addr> = self.networks.iter().map(|network| network.ip).collect();
        let added: Vec<Ipv4Addr> = interfaces.difference(&self.interfaces).copied().collect();
        // The limit of groups also counts those of interfaces that are gone.
        for interface in self.interfaces.difference(&interfaces) {
            for member in self.members() {
                let _ = member.leave_multicast_v4(&GROUP, interface);
            }
        }
        for interface in &added {
            if let Err(error) = self.join(*interface) {
                tracing::warn!(
                    target: LOG_TARGET,
                    %interface, %error, "cannot find other nodes on this network with mDNS"
                );
            }
        }
        self.interfaces = interfaces;
        Ok(!added.is_empty())
    }

    fn members(&self) -> impl Iterator<Item = SockRef<'_>> {
        std::iter::once(SockRef::from(&self.socket)).chain(self.further_members.iter().map(SockRef::from))
    }

    /// Joins the group with the first socket that has room.
    fn join(&mut self, interface: Ipv4Addr) -> io::Result<()> {
        let joins = |member: SockRef<'_>| match member.join_multicast_v4(&GROUP, &interface) {
            Ok(()) => true,
            // The interface had another address before, and the socket is in the group already.
            Err(error) => error.kind() == io::ErrorKind::AddrInUse,
        };
        if !self.members().any(joins) {
            let member = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
            member.join_multicast_v4(&GROUP, &interface)?;
            self.further_members.push(member);
        }
        Ok(())
    }

    /// Sends a packet to each network. `packet` gets the address of the interface, and returns `None` to skip it.
    pub(super) async fn send(&self, packet: impl Fn(Ipv4Addr) -> Option<Vec<u8>>) {
        for interface in &self.interfaces {
            let Some(packet) = packet(*interface) else { continue };
            let sent = match SockRef::from(&self.socket).set_multicast_if_v4(interface) {
                Ok(()) => self.socket.send_to(&packet, (GROUP, self.port)).await.map(drop),
                Err(error) => Err(error),
            };
            if let Err(error) = sent {
                tracing::debug!(target: LOG_TARGET, %interface, %error, "cannot send an mDNS message");
            }
        }
    }

    /// Returns the next packet and the address of its sender.
    pub(super) async fn receive<'a>(&self, buffer: &'a mut [u8; PACKET_BYTES_MAX]) -> io::Result<(&'a [u8], Ipv4Addr)> {
        loop {
            let received = match self.socket.recv_from(buffer).await {
                // Other services send longer packets than nodes do.
                Err(error) if is_oversized_datagram(&error) => continue,
                received => received?,
            };
            if let (length, SocketAddr::V4(from)) = received
                && from.port() == self.port
                && (IS_BOUND_TO_GROUP || self.networks.iter().any(|network| contains(network, *from.ip())))
            {
                return Ok((&buffer[..length], *from.ip()));
            }
        }
    }
}

fn contains(network: &Ifv4Addr, ip: Ipv4Addr) -> bool {
    ip & network.netmask == network.ip & network.netmask
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::time::Duration;

    use super::*;

    const LOOPBACK: Ipv4Addr = Ipv4Addr::LOCALHOST;

    /// Returns a socket at a free port that uses only loopback.
    fn on_loopback() -> MulticastSocket {
        let mut socket = MulticastSocket::open_at(0).unwrap();
        socket.socket.join_multicast_v4(GROUP, LOOPBACK).unwrap();
        SockRef::from(&socket.socket).set_multicast_if_v4(&LOOPBACK).unwrap();
        socket.interfaces.insert(LOOPBACK);
        socket
    }

    /// Sends a valid packet, and asserts that no packet is received before it.
    async fn assert_skipped(socket: &MulticastSocket) {
        socket.send(|_| Some(b"valid".to_vec())).await;
        let mut buffer = [0; PACKET_BYTES_MAX];
        let received = tokio::time::timeout(Duration::from_secs(20), socket.receive(&mut buffer)).await;
        assert_eq!(received.expect("the valid packet arrives").unwrap(), (&b"valid"[..], LOOPBACK));
    }

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        let (ip, netmask) = ([10, 0, 1, 7].into(), [255, 255, 255, 0].into());
        let network = Ifv4Addr { ip, netmask, prefixlen: 24, broadcast: None };
        assert!(contains(&network, [10, 0, 1, 200].into()) && !contains(&network, [10, 0, 2, 7].into()));
    }

    /// Regression: on a public address, every machine of the internet could fill the table of found peers.
    #[tokio::test]
    async fn a_unicast_packet_is_skipped() {
        let socket = on_loopback();
        socket.socket.send_to(b"unicast", (LOOPBACK, socket.port)).await.unwrap();
        assert_skipped(&socket).await;
    }

    #[tokio::test]
    async fn a_packet_from_another_port_is_skipped() {
        let socket = on_loopback();
        let other = UdpSocket::bind((LOOPBACK, 0)).await.unwrap();
        SockRef::from(&other).set_multicast_if_v4(&LOOPBACK).unwrap();
        other.send_to(b"other port", (GROUP, socket.port)).await.unwrap();
        assert_skipped(&socket).await;
    }
}
