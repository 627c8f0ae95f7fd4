//! Decides at which relays this node reserves a place, and which peers it dials through relays.
//!
//! It has no I/O: the driver dials and listens. Time is an argument.

use std::{collections::HashMap, sync::Arc, time::Duration};

use libp2p::{Multiaddr, PeerId, core::transport::ListenerId, multiaddr::Protocol, swarm::ConnectionId};
use tokio::time::Instant;

use super::ReceivedInfo;
use crate::network::dialer::FoundPeers;

/// The relays at which a node behind a NAT reserves a place: one can fail.
const RESERVATIONS: usize = 2;
/// How long a reservation waits for the connection from the listening port. Peers that connect earlier cannot connect
/// directly.
const MAPPING_TIMEOUT: Duration = Duration::from_secs(6);
/// The pause before a failed dial or reservation is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// A task for the driver.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::network) enum RelayAction {
    /// Dial this relay from the port on which this node listens, so that the NAT maps the port.
    MapPort(PeerId, Multiaddr),
    /// Listen on this relay.
    Reserve(PeerId, Multiaddr),
}

/// The directly connected nodes that can be relays.
#[derive(Debug)]
pub(in crate::network) struct Relays {
    me: PeerId,
    relays: HashMap<PeerId, Relay>,
    /// Whether `take_found` has a new result.
    has_changed: bool,
}

#[derive(Debug)]
struct Relay {
    /// Its address, without the peer id.
    address: Multiaddr,
    /// The direct connections, and whether each one uses the port on which this node listens.
    connections: HashMap<ConnectionId, bool>,
    /// Whether there is a NAT between this node and the relay.
    is_behind_nat: bool,
    reachable: Vec<PeerId>,
    /// `None` if this node need not reserve a place here.
    reservation: Option<Reservation>,
}

#[derive(Debug)]
struct Reservation {
    listener: Option<ListenerId>,
    /// When to reserve the place if there is no listener.
    reserve_at: Instant,
    /// When to dial from the listening port if there is no such connection.
    map_at: Instant,
}

impl Relay {
    /// Whether there is a connection that makes the NAT map the port on which this node listens.
    fn is_port_mapped(&self) -> bool {
        self.connections.values().any(|uses_listening_port| *uses_listening_port)
    }
}

impl Relays {
    pub(in crate::network) fn new(me: PeerId) -> Self {
        Relays { me, relays: HashMap::new(), has_changed: false }
    }

    /// Stores what a relay has told. `is_local_ip` says whether the observed address belongs to this machine.
    pub(in crate::network) fn on_info(&mut self, info: ReceivedInfo, is_local_ip: bool, now: Instant) {
        let relay = self.relays.entry(info.relay).or_insert_with(|| Relay {
            address: info.address.clone(),
            connections: HashMap::new(),
            is_behind_nat: false,
            reachable: Vec::new(),
            reservation: None,
        });
        relay.connections.insert(info.connection, info.uses_listening_port);
        relay.reachable = info.reachable;
        if info.observed.is_some() {
            (relay.address, relay.is_behind_nat) = (info.address, !is_local_ip);
        }
        if let Some(reservation) = &mut relay.reservation
            && info.uses_listening_port
        {
            reservation.reserve_at = reservation.reserve_at.min(now);
        }
        self.has_changed = true;
    }

    pub(in crate::network) fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId) {
        if let Some(relay) = self.relays.get_mut(&peer) {
            relay.connections.remove(&connection);
            if relay.connections.is_empty() {
                self.relays.remove(&peer);
                self.has_changed = true;
            }
        }
    }

    /// Returns the next thing to do. The driver reports the listener of a `Reserve`.
    pub(in crate::network) fn next_action(&mut self, now: Instant) -> Option<RelayAction> {
        let reserved = self.relays.values().filter(|relay| relay.reservation.is_some()).count();
        let candidates = self.relays.values_mut().filter(|relay| relay.is_behind_nat && relay.reservation.is_none());
        for relay in candidates.take(RESERVATIONS.saturating_sub(reserved)) {
            let reserve_at = if relay.is_port_mapped() { now } else { now + MAPPING_TIMEOUT };
            relay.reservation = Some(Reservation { listener: None, reserve_at, map_at: now });
        }
        self.relays.iter_mut().find_map(|(peer, relay)| {
            let is_port_mapped = relay.is_port_mapped();
            let reservation = relay.reservation.as_mut()?;
            if reservation.map_at <= now && !is_port_mapped {
                reservation.map_at = now + RETRY_PAUSE;
                return Some(RelayAction::MapPort(*peer, relay.address.clone()));
            }
            if reservation.reserve_at <= now && reservation.listener.is_none() {
                reservation.reserve_at = now + RETRY_PAUSE;
                return Some(RelayAction::Reserve(*peer, relay.address.clone()));
            }
            None
        })
    }

    /// The place is requested, and this listener belongs to it.
    pub(in crate::network) fn on_listening(&mut self, peer: PeerId, listener: ListenerId) {
        if let Some(reservation) = self.relays.get_mut(&peer).and_then(|relay| relay.reservation.as_mut()) {
            reservation.listener = Some(listener);
            self.has_changed = true;
        }
    }

    /// The relay has refused the place, or the connection to it was closed.
    pub(in crate::network) fn on_listener_closed(&mut self, listener: ListenerId, now: Instant) {
        let mut reservations = self.relays.values_mut().filter_map(|relay| relay.reservation.as_mut());
        if let Some(reservation) = reservations.find(|reservation| reservation.listener == Some(listener)) {
            (reservation.listener, reservation.reserve_at) = (None, now + RETRY_PAUSE);
            self.has_changed = true;
        }
    }

    /// Returns the peers to dial through relays, if they have changed since the last call.
    ///
    /// Two nodes that are both behind a NAT must not dial each other at the same time: both connections would begin to
    /// punch holes, and disturb each other. So only the one with the smaller peer id dials. It does so after its own
    /// reservation, because it has mapped its port by then.
    pub(in crate::network) fn take_found(&mut self) -> Option<FoundPeers> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        let is_behind_nat = self.relays.values().any(|relay| relay.is_behind_nat);
        let is_reserved = |relay: &Relay| relay.reservation.as_ref().is_some_and(|place| place.listener.is_some());
        let mut found: HashMap<PeerId, Vec<Multiaddr>> = HashMap::new();
        if is_behind_nat && !self.relays.values().any(is_reserved) {
            return Some(Arc::new(found));
        }
        for (relay, Relay { address, reachable, .. }) in &self.relays {
            for peer in reachable.iter().filter(|peer| !is_behind_nat && **peer != self.me || self.me < **peer) {
                let address = through_relay(*relay, address).with(Protocol::P2p(*peer));
                found.entry(*peer).or_default().push(address);
            }
        }
        Some(Arc::new(found))
    }
}

/// Returns the address of a relay, as an address on which a node can listen.
pub(in crate::network) fn through_relay(relay: PeerId, address: &Multiaddr) -> Multiaddr {
    address.clone().with(Protocol::P2p(relay)).with(Protocol::P2pCircuit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELAY: &str = "/ip4/10.0.0.1/tcp/4001";
    const MAPPED: &str = "/ip4/203.0.113.7/tcp/5001";

    /// Returns the message of a relay that this node has dialled.
    fn info(relay: PeerId, connection: usize, uses_listening_port: bool, reachable: &[PeerId]) -> ReceivedInfo {
        ReceivedInfo {
            relay,
            connection: ConnectionId::new_unchecked(connection),
            address: RELAY.parse().unwrap(),
            observed: Some(MAPPED.parse().unwrap()),
            uses_listening_port,
            reachable: reachable.to_vec(),
        }
    }

    fn actions(relays: &mut Relays, now: Instant) -> Vec<RelayAction> {
        std::iter::from_fn(|| relays.next_action(now)).collect()
    }

    /// Returns three peer ids in their order.
    fn peers() -> [PeerId; 3] {
        let mut peers = [PeerId::random(), PeerId::random(), PeerId::random()];
        peers.sort();
        peers
    }

    #[tokio::test]
    async fn a_node_behind_a_nat_maps_its_port_and_then_reserves_a_place() {
        let (now, relay, address) = (Instant::now(), PeerId::random(), RELAY.parse::<Multiaddr>().unwrap());
        let mut relays = Relays::new(PeerId::random());
        relays.on_info(info(relay, 1, false, &[]), false, now);
        assert_eq!(actions(&mut relays, now), [RelayAction::MapPort(relay, address.clone())]);
        relays.on_info(info(relay, 2, true, &[]), false, now);
        assert_eq!(actions(&mut relays, now), [RelayAction::Reserve(relay, address.clone())]);
        let listener = ListenerId::next();
        relays.on_listening(relay, listener);
        assert_eq!(actions(&mut relays, now + RETRY_PAUSE), []);

        relays.on_listener_closed(listener, now);
        assert_eq!(actions(&mut relays, now), []);
        assert_eq!(actions(&mut relays, now + RETRY_PAUSE), [RelayAction::Reserve(relay, address.clone())]);
        relays.on_disconnected(relay, ConnectionId::new_unchecked(2));
        assert_eq!(actions(&mut relays, now + RETRY_PAUSE), [RelayAction::MapPort(relay, address)]);
        relays.on_disconnected(relay, ConnectionId::new_unchecked(1));
        assert_eq!(actions(&mut relays, now + 10 * RETRY_PAUSE), []);
    }

    #[tokio::test]
    async fn a_place_is_reserved_although_the_port_cannot_be_mapped() {
        let (now, relay) = (Instant::now(), PeerId::random());
        let mut relays = Relays::new(PeerId::random());
        relays.on_info(info(relay, 1, false, &[]), false, now);
        assert!(matches!(actions(&mut relays, now)[..], [RelayAction::MapPort(..)]));
        assert!(matches!(actions(&mut relays, now + MAPPING_TIMEOUT)[..], [RelayAction::Reserve(..)]));
    }

    #[tokio::test]
    async fn places_are_reserved_at_two_relays_only() {
        let now = Instant::now();
        let mut relays = Relays::new(PeerId::random());
        for connection in 0..5 {
            relays.on_info(info(PeerId::random(), connection, false, &[]), false, now);
        }
        assert_eq!(actions(&mut relays, now).len(), RESERVATIONS);
        let mut without_nat = Relays::new(PeerId::random());
        without_nat.on_info(info(PeerId::random(), 1, false, &[]), true, now);
        assert_eq!(actions(&mut without_nat, now), []);
    }

    /// If both nodes dialled, the two connections would disturb each other's hole punching.
    #[tokio::test]
    async fn of_two_nodes_behind_nats_only_the_smaller_one_dials() {
        let (now, relay, [first, me, last]) = (Instant::now(), PeerId::random(), peers());
        let mut relays = Relays::new(me);
        relays.on_info(info(relay, 1, true, &[first, me, last]), false, now);
        assert!(relays.take_found().unwrap().is_empty(), "before the own reservation");
        assert!(relays.take_found().is_none(), "nothing has changed");
        assert_eq!(actions(&mut relays, now).len(), 1);
        relays.on_listening(relay, ListenerId::next());
        let found = relays.take_found().unwrap();
        let address: Multiaddr = format!("{RELAY}/p2p/{relay}/p2p-circuit/p2p/{last}").parse().unwrap();
        assert_eq!(*found, HashMap::from([(last, vec![address])]));
    }

    #[tokio::test]
    async fn a_node_without_a_nat_dials_all_reachable_nodes() {
        let (now, relay, [first, me, last]) = (Instant::now(), PeerId::random(), peers());
        let mut relays = Relays::new(me);
        relays.on_info(info(relay, 1, false, &[first, me, last]), true, now);
        let found = relays.take_found().unwrap();
        assert!(found.len() == 2 && found.contains_key(&first) && found.contains_key(&last));
        relays.on_disconnected(relay, ConnectionId::new_unchecked(1));
        assert!(relays.take_found().unwrap().is_empty());
    }
}
