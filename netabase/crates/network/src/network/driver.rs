//! Owns the swarm: listens, dials, and tells the node which peers connect and disconnect. Requests do not pass through
//! it.
//!
//! The network works only while the driver is polled. It ends when the node drops its receiver of events.

mod dialing;
#[cfg(any(feature = "discovery", feature = "nat"))]
mod found;
#[cfg(feature = "nat")]
mod nat;

use std::{
    collections::{BTreeSet, HashMap},
    io,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use libp2p::{
    Multiaddr, PeerId, Swarm,
    core::transport::ListenerId,
    multiaddr::Protocol,
    swarm::{ConnectionId, ListenError, SwarmEvent},
};
use tokio::sync::mpsc;

use self::dialing::Dials;
use super::address::is_relayed;
use super::behaviour::Unusable;
use super::dialer::Dialer;
use super::directory::{Directory, Dismissed};
#[cfg(feature = "discovery")]
use super::discovery::RunningDiscovery;
use super::handle::Transport;
use super::inbound::NetworkEvent;
use super::interfaces::best_first;
use super::listen;
#[cfg(feature = "nat")]
use super::nat::{RelayedConnections, Relays};
use super::peer_limits::AllowedPeers;
use super::pings::{PingEvent, PingResult};
use super::refused::RefusalReason;
use super::swarm::{Behaviour, BehaviourEvent};
use crate::Error;
use crate::entropy;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

const LOG_TARGET: &str = "netabase::network::driver";

/// How long the system may take to list the interfaces behind 0.0.0.0.
const BIND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the connections of a revoked shared invite stay open. All their requests are refused, so the clients learn the
/// cause with their next greeting.
const REVOKED_GRACE: Duration = Duration::from_secs(2);
/// How often the driver checks which peers do not answer.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const QUIET_CHECK_INTERVAL: Duration = Duration::from_secs(4);

pub(super) struct Driver {
    swarm: Swarm<Behaviour>,
    directory: Arc<Directory>,
    dialer: Dialer,
    dials: Dials,
    /// The peers of the configuration or of the cluster, and the addresses that the program has added.
    known_peers: AllowedPeers,
    added_addresses: Vec<(PeerId, Multiaddr)>,
    /// The identities of revoked shared invites, and when to close their connections.
    revoked_peers: Vec<(PeerId, Instant)>,
    /// For each peer, the connection that this node dialled.
    dialled: HashMap<PeerId, ConnectionId>,
    /// The peers that were reported to the node as connected, each with the newest connection at that time.
    announced: HashMap<PeerId, ConnectionId>,
    /// The peers whose connections have changed since that report.
    unannounced: BTreeSet<PeerId>,
    events: mpsc::Sender<NetworkEvent>,
    #[cfg(feature = "discovery")]
    pub(super) discovery: Option<RunningDiscovery>,
    #[cfg(any(feature = "discovery", feature = "nat"))]
    found: found::Found,
    #[cfg(feature = "nat")]
    relays: Relays,
    #[cfg(feature = "nat")]
    relayed: RelayedConnections,
}

impl Driver {
    pub(super) fn new(
        swarm: Swarm<Behaviour>,
        directory: Arc<Directory>,
        peers: AllowedPeers,
        events: mpsc::Sender<NetworkEvent>,
    ) -> Self {
        let limits = &directory.limits;
        let dialer = Dialer::new(peers.clone(), limits.redial_min, limits.redial_max, Instant::now());
        Driver {
            #[cfg(feature = "nat")]
            relays: Relays::new(*swarm.local_peer_id()),
            #[cfg(feature = "nat")]
            relayed: RelayedConnections::default(),
            swarm,
            directory,
            dialer,
            dials: Dials::new(Instant::now()),
            known_peers: peers,
            added_addresses: Vec::new(),
            revoked_peers: Vec::new(),
            dialled: HashMap::new(),
            announced: HashMap::new(),
            unannounced: BTreeSet::new(),
            events,
            #[cfg(feature = "discovery")]
            discovery: None,
            #[cfg(any(feature = "discovery", feature = "nat"))]
            found: found::Found::default(),
        }
    }

    /// Returns when all addresses are bound, or with the error of the first one that cannot be.
    pub(super) async fn listen(&mut self, addresses: &[Multiaddr]) -> Result<(), Error> {
        let mut unbound: HashMap<ListenerId, Multiaddr> = HashMap::new();
        for address in addresses {
            listen::check(address)?;
            let id = self.swarm.listen_on(address.clone()).map_err(|error| listen::bind_error(address, &error))?;
            unbound.insert(id, address.clone());
        }
        let deadline = Instant::now() + BIND_TIMEOUT;
        while let Some(address) = unbound.values().next().cloned() {
            let event = time::timeout_at(deadline, self.swarm.select_next_some())
                .await
                .map_err(|_| listen::bind_error(&address, &io::Error::from(io::ErrorKind::AddrNotAvailable)))?;
            match event {
                SwarmEvent::NewListenAddr { listener_id, address } => {
                    unbound.remove(&listener_id);
                    self.on_listening(address);
                }
                SwarmEvent::ListenerError { listener_id, error }
                | SwarmEvent::ListenerClosed { listener_id, reason: Err(error), .. }
                    if unbound.contains_key(&listener_id) =>
                {
                    return Err(listen::bind_error(&unbound[&listener_id], &error));
                }
                other => self.on_event(other),
            }
        }
        Ok(())
    }

    pub(super) async fn run(mut self) {
        let events = self.events.clone();
        let directory = Arc::clone(&self.directory);
        let mut allowed_peers = self.directory.subscribe_allowed_peers();
        allowed_peers.mark_changed();
        let mut added_addresses = self.directory.subscribe_added_addresses();
        // The program may have added some before the driver runs.
        added_addresses.mark_changed();
        let mut is_paused = self.directory.is_paused.subscribe();
        let mut checked_at = Instant::now();
        loop {
            let next_change = self.next_change();
            let due = self.next_dial();
            let next_check = checked_at + if self.is_quiet() { QUIET_CHECK_INTERVAL } else { SILENCE_CHECK_INTERVAL };
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                () = time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.dial(),
                Ok(()) = is_paused.changed() => self.start_over(),
                () = directory.needs_connection.notified() => self.dials.needed_at = Instant::now(),
                () = directory.has_dismissed.notified() => self.disconnect_dismissed(),
                () = time::sleep_until(next_check) => {
                    let now = Instant::now();
                    checked_at = now;
                    #[cfg(feature = "nat")]
                    self.update_relays(now);
                    #[cfg(any(feature = "discovery", feature = "nat"))]
                    self.update_found_peers(now);
                    #[cfg(feature = "dht")]
                    self.search_while_alone();
                    self.check_for_silence(now);
                    self.directory.dial_results.retain(|peer| self.dialer.is_target(peer));
                    for (peer, _) in self.revoked_peers.extract_if(.., |(_, close_at)| *close_at <= now) {
                        let _ = self.swarm.disconnect_peer_id(peer);
                    }
                }
                permit = events.reserve(), if next_change.is_some() => match (permit, next_change) {
                    (Ok(permit), Some(next_change)) => {
                        match next_change {
                            (peer, Some(newest)) => {
                                self.announced.insert(peer, newest);
                                permit.send(NetworkEvent::Connected(peer));
                            }
                            (peer, None) => {
                                // Another thread may have removed a new connection before it was reported.
                                if self.announced.remove(&peer).is_some() {
                                    permit.send(NetworkEvent::Disconnected(peer));
                                }
                                self.forget(peer);
                            }
                        }
                    }
                    _ => return,
                },
                changed = allowed_peers.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let allowed_peers = allowed_peers.borrow_and_update().clone();
                    // An empty list means that none was set yet: keep the initial peers.
                    if !allowed_peers.is_empty() {
                        self.known_peers = allowed_peers;
                        self.update_targets();
                    }
                }
                Ok(()) = added_addresses.changed() => {
                    self.added_addresses.clone_from(&added_addresses.borrow_and_update());
                    self.update_targets();
                }
                () = events.closed() => return,
            }
        }
    }

    fn is_quiet(&self) -> bool {
        #[cfg(feature = "discovery")]
        if self.discovery.is_some() {
            return false;
        }
        let is_alone = || self.swarm.connected_peers().next().is_none() && self.dialer.next_due().is_none();
        self.directory.limits.is_resting || (self.revoked_peers.is_empty() && is_alone())
    }

    fn disconnect_dismissed(&mut self) {
        for Dismissed { peer, was_shared } in self.directory.take_dismissed() {
            if was_shared {
                self.revoked_peers.push((peer, Instant::now() + REVOKED_GRACE));
            } else {
                // Fails only if the peer is not connected.
                let _ = self.swarm.disconnect_peer_id(peer);
            }
            self.announced.remove(&peer);
        }
    }

    /// Dials the known peers, also at the added addresses. In a cluster, only members may be dialled.
    fn update_targets(&mut self) {
        let mut targets: HashMap<PeerId, Vec<Multiaddr>> = self.known_peers.iter().cloned().collect();
        for (peer, address) in &self.added_addresses {
            if self.directory.is_private || targets.contains_key(peer) {
                targets.entry(*peer).or_default().push(address.clone());
            }
        }
        self.dialer.set_targets(targets, Instant::now());
        for peer in self.directory.nodes() {
            self.forget(peer);
        }
    }

    /// Returns the next peer that has connected, with its newest connection, or that has disconnected. It is computed
    /// from the current state, not queued. So a slow node costs no memory, and gets the latest state.
    fn next_change(&mut self) -> Option<(PeerId, Option<ConnectionId>)> {
        while let Some(&peer) = self.unannounced.first() {
            if self.has_changed(peer) {
                return Some((peer, self.directory.newest_connection(peer)));
            }
            self.unannounced.remove(&peer);
        }
        None
    }

    /// A peer is reported again if the connection of the last report has closed and another one is open. It may have
    /// restarted with another data directory, so the node has to greet it again.
    fn has_changed(&self, peer: PeerId) -> bool {
        match self.announced.get(&peer) {
            Some(connection) => !self.directory.is_open(peer, *connection),
            None => self.directory.is_connected(peer),
        }
    }

    fn note_change(&mut self, peer: PeerId) {
        if self.has_changed(peer) {
            self.unannounced.insert(peer);
        } else {
            self.unannounced.remove(&peer);
        }
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            #[cfg_attr(not(feature = "nat"), expect(unused_variables, reason = "only relays depend on `endpoint`"))]
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, concurrent_dial_errors, .. } => {
                #[cfg(feature = "nat")]
                self.on_endpoint(peer_id, connection_id, &endpoint);
                // The connections of hole punching are never redundant.
                let errors = concurrent_dial_errors.unwrap_or_default();
                let is_of_dialer = self.on_dial_answered(peer_id, connection_id, &errors);
                self.on_connected(peer_id, connection_id, is_of_dialer);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, endpoint, cause, .. } => {
                tracing::debug!(target: LOG_TARGET, peer = %peer_id, ?cause, "a connection closed");
                if self.dialled.get(&peer_id) == Some(&connection_id) {
                    self.dialled.remove(&peer_id);
                    self.on_dialled_closed(peer_id, endpoint.get_remote_address());
                } else {
                    self.dials.needed_at = Instant::now();
                }
                #[cfg(feature = "nat")]
                self.on_connection_closed(peer_id, connection_id);
                self.on_lost(peer_id);
            }
            SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), connection_id, error } => {
                self.on_dial_error(peer, connection_id, &error);
            }
            SwarmEvent::IncomingConnectionError { error, send_back_addr, .. } => {
                tracing::debug!(target: LOG_TARGET, %error, "an incoming connection failed");
                if matches!(error, ListenError::Transport(_)) && self.directory.is_private {
                    // The peer has another key.
                    self.directory.refusals().count(RefusalReason::Stranger);
                    self.directory.strangers.count(&send_back_addr, Instant::now());
                }
            }
            SwarmEvent::NewListenAddr { address, .. } => self.on_listening(address),
            SwarmEvent::ExpiredListenAddr { .. } => self.update_listen_addresses(),
            #[cfg(feature = "nat")]
            SwarmEvent::ListenerClosed { listener_id, addresses, .. } if addresses.iter().all(is_relayed) => {
                self.relays.on_listener_closed(listener_id, Instant::now());
            }
            #[cfg(feature = "nat")]
            SwarmEvent::Behaviour(BehaviourEvent::Nat(event)) => self.on_nat_event(event),
            SwarmEvent::ListenerClosed { addresses, reason, .. } => {
                tracing::error!(target: LOG_TARGET, ?addresses, ?reason, "stopped listening");
                self.update_listen_addresses();
            }
            SwarmEvent::Behaviour(BehaviourEvent::Paxos(Unusable(peer))) => self.on_lost(peer),
            SwarmEvent::Behaviour(BehaviourEvent::Ping(event)) => self.on_ping(event),
            _ => {}
        }
    }

    fn on_ping(&mut self, PingEvent { peer, connection, result }: PingEvent) {
        match result {
            PingResult::RoundTrip(round_trip) => {
                self.dialer.on_round_trip(peer, round_trip);
                if let Some(meter) = self.directory.meter(peer) {
                    lock(&meter).on_round_trip(round_trip);
                }
            }
            PingResult::Overdue if self.directory.delays_pings(peer, connection, Instant::now()) => {}
            PingResult::Overdue => {
                tracing::info!(target: LOG_TARGET, %peer, "closing a connection: it does not answer pings");
                self.close(peer, connection);
                self.on_lost(peer);
            }
        }
    }

    fn on_connected(&mut self, peer: PeerId, connection: ConnectionId, dialled: bool) {
        let now = Instant::now();
        self.directory.handshakes.on_connected(peer);
        if self.directory.is_paused() && !dialled {
            // The pause has come too late to abort this handshake.
            return self.close(peer, connection);
        }
        self.note_change(peer);
        for silent in self.directory.take_silent_connections(peer, connection, now) {
            tracing::info!(target: LOG_TARGET, %peer, "replaced a connection that brought no answers by a new one");
            self.close(peer, silent);
        }
        if dialled {
            self.dialer.on_dialled(peer);
            if *self.dialled.entry(peer).or_insert(connection) != connection {
                // Another dial succeeded first.
                self.close(peer, connection);
            }
        }
        self.dialer.on_connected(peer, now);
    }

    /// Closes a connection. The kernel may take long to close it; this node treats it as closed already.
    fn close(&mut self, peer: PeerId, connection: ConnectionId) {
        self.directory.remove_connection(peer, connection);
        self.dialled.retain(|_, dialled| *dialled != connection);
        self.swarm.close_connection(connection);
        self.note_change(peer);
    }

    /// Dials and pings connected peers that do not answer, until they do.
    fn check_for_silence(&mut self, now: Instant) {
        let connected: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
        for peer in connected.into_iter().filter(|peer| self.directory.is_connected(*peer)) {
            if self.directory.is_silent(peer, now) {
                self.dialer.on_silent(peer, now);
                self.swarm.behaviour_mut().ping.on_silent(peer);
            } else {
                self.dialer.on_connected(peer, now);
            }
        }
    }

    fn on_lost(&mut self, peer: PeerId) {
        self.note_change(peer);
        if !self.directory.has_connection(peer) {
            self.dialer.on_disconnected(peer, Instant::now(), entropy::fraction());
            #[cfg(feature = "dht")]
            self.search_for_lost(peer);
            self.forget(peer);
        }
    }

    /// Removes a peer of a private network that is gone, unless this node dials it.
    fn forget(&self, peer: PeerId) {
        let is_announced = self.announced.contains_key(&peer);
        if self.directory.is_private && !is_announced && !self.dialer.is_target(peer) {
            self.directory.forget(peer);
        }
    }

    fn on_listening(&mut self, address: Multiaddr) {
        self.update_listen_addresses();
        if is_relayed(&address) {
            return;
        }
        #[cfg(feature = "nat")]
        self.swarm.add_external_address(address.clone());
        // The full address: users copy it into the `founders` and `peers` of other nodes.
        let address = address.with(Protocol::P2p(*self.swarm.local_peer_id()));
        tracing::info!(target: LOG_TARGET, %address, "listening");
    }

    fn update_listen_addresses(&self) {
        let addresses = self.swarm.listeners().filter(|address| !is_relayed(address)).cloned().collect();
        let addresses = best_first(addresses);
        #[cfg(feature = "discovery")]
        if let Some(discovery) = &self.discovery {
            discovery.announce(addresses.clone());
        }
        self.directory.set_listen_addresses(addresses);
    }
}
