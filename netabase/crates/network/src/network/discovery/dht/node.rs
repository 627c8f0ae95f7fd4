//! The event loop of a DHT node.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    time::Duration,
};

use futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::{
    Multiaddr, PeerId, Swarm, identify,
    kad::{self, InboundRequest, ProviderRecord},
    multiaddr::Protocol,
    request_response::{self, Message},
    swarm::{
        ConnectionId, DialError, SwarmEvent,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, Interval, MissedTickBehavior, interval},
};

use super::behaviour::{Behaviour, BehaviourEvent, build_swarm};
use super::handle::{NodeChannels, Request};
use super::limits::{
    ADDRESSES_PER_NODE_MAX, CONTACT_LIFETIME, CONTACT_REQUESTS_MAX, DIALS_MAX, ISOLATED_PAUSE_MAX, LOOKUP_TIMEOUT,
    NODES_PER_ADDRESS_MAX, REQUESTS_PER_QUERY_MAX, SEARCH_PAUSE_MAX, SEARCH_PAUSE_MIN,
};
use super::record_providers::RecordProviders;
use super::rendezvous::Rendezvous;
use super::requests::RequestsInProgress;
use super::saved_nodes::SavedNodes;
use super::store::DhtStore;
use crate::{
    clock,
    error::Result,
    network::{
        address::{host_prefix, ip_of},
        dialer::FoundPeers,
        discovery::{contact, table::PeerTable},
        listen::bind_error,
        protocol::DHT_PROTOCOL,
    },
};

const LOG_TARGET: &str = "netabase::network::discovery::dht::node";

/// Nodes of the DHT with their addresses. The order is random: if there are too many to dial, others come next time.
type Nodes = HashMap<PeerId, Vec<Multiaddr>>;

/// How often this node checks its queries, its table and its file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct DhtNode {
    pub(super) swarm: Swarm<Behaviour>,
    /// The peer id of the main network.
    me: PeerId,
    own_addresses: watch::Receiver<Vec<Multiaddr>>,
    rendezvous: watch::Receiver<Option<Rendezvous>>,
    dht_addresses: watch::Sender<Vec<Multiaddr>>,
    /// An address on which this node does not listen yet.
    unbound: Option<Multiaddr>,
    bootstrap: Vec<(PeerId, Multiaddr)>,
    saved_nodes: SavedNodes,
    table: PeerTable,
    found: watch::Sender<FoundPeers>,
    /// How many other nodes are in the routing table.
    known_nodes: watch::Sender<usize>,
    check: Interval,
    next_search: Instant,
    search_pause: Duration,
    /// Resolves the names of bootstrap nodes. At most one task.
    lookup: JoinSet<Nodes>,
    /// The providers that were asked for their contact since the last search.
    asked: HashSet<PeerId>,
    requests: mpsc::Receiver<Request>,
    pub(super) requests_in_progress: RequestsInProgress,
    pub(super) record_providers: RecordProviders,
}

impl DhtNode {
    pub(super) fn new(config: DhtConfig, me: PeerId, channels: NodeChannels) -> Result<Self> {
        let NodeChannels { own_addresses, rendezvous, dht_addresses, found, nodes, requests } = channels;
        let mut check = interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut node = DhtNode {
            swarm: build_swarm(&config.keypair, config.listen.is_some())?,
            me,
            own_addresses,
            rendezvous,
            dht_addresses,
            unbound: config.listen,
            bootstrap: config.bootstrap,
            saved_nodes: config.saved_nodes,
            table: PeerTable::new(CONTACT_LIFETIME),
            found,
            known_nodes: nodes,
            check,
            next_search: Instant::now(),
            search_pause: SEARCH_PAUSE_MIN,
            lookup: JoinSet::new(),
            asked: HashSet::new(),
            requests,
            requests_in_progress: RequestsInProgress::default(),
            record_providers: RecordProviders::default(),
        };
        if let Err(error) = node.listen() {
            tracing::warn!(target: LOG_TARGET, %error, "the DHT cannot listen: still trying");
        }
        Ok(node)
    }

    /// Runs until all [`RunningDiscovery`](super::super::RunningDiscovery) are dropped.
    pub(super) async fn run(mut self) {
        while self.step().await {}
    }

    /// Handles the next event. Returns `false` when no network uses the discovery any more.
    pub(super) async fn step(&mut self) -> bool {
        tokio::select! {
            event = self.swarm.select_next_some() => self.on_event(event),
            () = tokio::time::sleep_until(self.next_search) => self.begin_search(),
            Some(nodes) = self.lookup.join_next() => self.search(nodes.unwrap_or_default()),
            now = self.check.tick() => self.check(now),
            Some(request) = self.requests.recv(), if !self.is_busy() => self.begin_request(request),
            changed = self.own_addresses.changed() => {
                self.search_soon();
                return changed.is_ok();
            }
            changed = self.rendezvous.changed() => {
                self.search_soon();
                return changed.is_ok();
            }
        }
        true
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::NewListenAddr { .. }
            | SwarmEvent::ExpiredListenAddr { .. }
            | SwarmEvent::ListenerClosed { .. } => self.update_addresses(),
            SwarmEvent::OutgoingConnectionError {
                peer_id: Some(peer),
                error: DialError::Transport(_) | DialError::WrongPeerId { .. },
                ..
            } => self.forget_node(peer),
            SwarmEvent::Behaviour(BehaviourEvent::Kad(event)) => self.on_kad_event(event),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                connection_id,
                peer_id,
                info,
            })) => self.dial_back(connection_id, peer_id, &info),
            SwarmEvent::Behaviour(BehaviourEvent::Contacts(request_response::Event::Message {
                peer,
                connection_id,
                message,
            })) => self.on_contact(peer, connection_id, message),
            SwarmEvent::Behaviour(BehaviourEvent::Contacts(request_response::Event::OutboundFailure {
                peer, ..
            })) => self.on_provider_contact(peer, None),
            _ => {}
        }
    }

    fn on_kad_event(&mut self, event: kad::Event) {
        match event {
            kad::Event::RoutablePeer { peer, address } => self.add_node(peer, address),
            kad::Event::RoutingUpdated { peer, addresses, .. } => {
                let surplus = addresses.len().saturating_sub(ADDRESSES_PER_NODE_MAX);
                for address in addresses.iter().take(surplus) {
                    self.kad().remove_address(&peer, address);
                }
            }
            kad::Event::InboundRequest { request: InboundRequest::AddProvider { record: Some(record) } } => {
                self.store_provider(record);
            }
            kad::Event::InboundRequest {
                request: InboundRequest::PutRecord { connection, record: Some(record), .. },
            } => self.store_value(connection, record),
            kad::Event::OutboundQueryProgressed { id, result, stats, step } => {
                self.on_query_progress(id, result, &stats, step.last);
            }
            _ => {}
        }
    }

    pub(super) fn rendezvous(&self) -> Option<Rendezvous> {
        self.rendezvous.borrow().clone()
    }

    /// Whether this node knows another one of the DHT.
    pub(super) fn is_connected(&self) -> bool {
        *self.known_nodes.borrow() > 0
    }

    pub(super) fn kad(&mut self) -> &mut kad::Behaviour<DhtStore> {
        &mut self.swarm.behaviour_mut().kad.0
    }

    /// Listens, unless it does so already.
    fn listen(&mut self) -> Result<()> {
        if let Some(address) = &self.unbound {
            self.swarm.listen_on(address.clone()).map_err(|error| bind_error(address, &error))?;
            self.unbound = None;
        }
        Ok(())
    }

    fn update_addresses(&mut self) {
        let me = *self.swarm.local_peer_id();
        let listening: Vec<Multiaddr> = self.swarm.listeners().cloned().collect();
        // Other nodes complete each port with the IP address from which they see this node.
        let ports = contact::ports(&listening);
        ports.iter().for_each(|port| self.swarm.add_external_address(port.clone()));
        self.kad().store_mut().providers.set_ports(ports);
        let addresses: Vec<Multiaddr> = listening.into_iter().map(|address| address.with(Protocol::P2p(me))).collect();
        tracing::info!(target: LOG_TARGET, ?addresses, "the DHT listens");
        self.dht_addresses.send_replace(addresses);
    }

    fn check(&mut self, now: Instant) {
        // The previous node on this port may still be stopping.
        let _ = self.listen();
        for mut query in self.kad().iter_queries_mut() {
            if query.stats().num_requests() > REQUESTS_PER_QUERY_MAX {
                query.finish();
            }
        }
        self.end_unused_requests();
        self.end_searches(now);
        self.announce_record(now);
        self.kad().store_mut().values.expire(clock::now_ms());
        if self.table.expire(now) {
            self.found.send_replace(self.table.peers());
        }
        self.count_nodes();
        let nodes = self.nodes();
        self.saved_nodes.update(nodes.into_iter(), now);
    }

    /// Returns an address of each node in the routing table.
    pub(super) fn nodes(&mut self) -> Vec<Multiaddr> {
        let mut nodes = Vec::new();
        for bucket in self.kad().kbuckets() {
            nodes.extend(bucket.iter().map(|entry| entry.node.value.first().clone()));
        }
        nodes
    }

    /// Removes a node that cannot be dialled from the routing table.
    fn forget_node(&mut self, peer: PeerId) {
        if self.kad().remove_peer(&peer).is_some() {
            self.count_nodes();
        }
    }

    fn search_soon(&mut self) {
        self.search_pause = SEARCH_PAUSE_MIN;
        self.next_search = Instant::now();
    }

    /// Looks up the bootstrap nodes before each search. So parts of the DHT that have lost each other find together again.
    fn begin_search(&mut self) {
        let is_isolated = self.nodes().is_empty();
        let pause_max = if is_isolated { ISOLATED_PAUSE_MAX } else { SEARCH_PAUSE_MAX };
        self.next_search = Instant::now() + self.search_pause;
        let previous = self.search_pause;
        self.search_pause = (2 * previous).min(pause_max);
        if is_isolated && !self.bootstrap.is_empty() && previous < pause_max && self.search_pause == pause_max {
            tracing::warn!(target: LOG_TARGET, "no bootstrap node and no other node of the DHT answers: still trying");
        }
        if self.lookup.is_empty() {
            let saved_nodes = self.saved_nodes.nodes().filter(|_| is_isolated);
            self.lookup.spawn(resolve(self.bootstrap.iter().cloned().chain(saved_nodes).collect()));
        }
    }

    fn search(&mut self, nodes: Nodes) {
        self.asked.clear();
        // First the bootstrap nodes: the saved ones may be gone. The other half of the dials is for the search itself.
        let mut nodes: Vec<_> = nodes.into_iter().collect();
        nodes.sort_by_key(|(peer, _)| !self.bootstrap.iter().any(|(bootstrap, _)| bootstrap == peer));
        nodes.truncate(DIALS_MAX as usize / 2);
        for (peer, addresses) in nodes {
            let opts = DialOpts::peer_id(peer).addresses(addresses).allocate_new_port().build();
            // Fails if this is the node itself, or if it is connected.
            let _ = self.swarm.dial(opts);
        }
        let Some(rendezvous) = self.rendezvous() else { return };
        let has_ports = !self.own_addresses.borrow().is_empty();
        if has_ports && let Err(error) = self.kad().start_providing(rendezvous.key()) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot announce this node in the DHT");
        }
        self.kad().get_providers(rendezvous.key());
    }

    /// Dials a node that has connected to this one. Only nodes that can be dialled enter the routing table, from which
    /// others get them.
    fn dial_back(&mut self, connection: ConnectionId, peer: PeerId, info: &identify::Info) {
        let origins = &self.swarm.behaviour().origins;
        let Some(ip) = origins.ip_of_connection(connection).filter(|_| origins.is_incoming(connection)) else { return };
        let addresses = complete_ports(ip, &info.listen_addrs);
        let is_known = self.kad().kbucket(peer).is_some_and(|bucket| {
            let mut nodes = bucket.iter();
            nodes.any(|entry| *entry.node.key.preimage() == peer)
        });
        if is_known || addresses.is_empty() || !info.protocols.contains(&DHT_PROTOCOL) {
            return;
        }
        let opts = DialOpts::peer_id(peer).condition(PeerCondition::NotDialing).addresses(addresses);
        // Fails if too many dials are in progress. The node will connect again.
        let _ = self.swarm.dial(opts.allocate_new_port().build());
    }

    /// Adds a node that this one has dialled to the routing table.
    fn add_node(&mut self, peer: PeerId, address: Multiaddr) {
        let Some(host) = ip_of(&address).map(host_prefix) else { return };
        let nodes = self.nodes();
        let of_host = nodes.iter().filter(|node| ip_of(node).map(host_prefix) == Some(host));
        if of_host.count() >= NODES_PER_ADDRESS_MAX {
            return;
        }
        self.kad().add_address(&peer, address);
        self.count_nodes();
    }

    /// Searches again soon when this node has found its first other node, or lost its last one.
    fn count_nodes(&mut self) {
        let was_connected = self.is_connected();
        let nodes = self.nodes().len();
        self.known_nodes.send_if_modified(|known| std::mem::replace(known, nodes) != nodes);
        if self.is_connected() != was_connected {
            self.search_soon();
        }
    }

    fn store_provider(&mut self, record: ProviderRecord) {
        let Some(ip) = self.swarm.behaviour().origins.ip_of_peer(record.provider) else { return };
        let record = ProviderRecord { addresses: complete_ports(ip, &record.addresses), ..record };
        self.kad().store_mut().providers.insert(record, ip, std::time::Instant::now());
    }

    /// Sends the contact of this node to a provider of the rendezvous key. A member answers with its own.
    pub(super) fn ask_for_contact(&mut self, provider: PeerId) {
        let is_me = provider == *self.swarm.local_peer_id();
        if is_me || self.asked.len() >= CONTACT_REQUESTS_MAX || !self.asked.insert(provider) {
            return;
        }
        self.send_contact(provider);
    }

    pub(super) fn send_contact(&mut self, provider: PeerId) {
        let Some(message) = self.signed_contact(provider) else { return };
        let addresses = self.kad().store_mut().providers.addresses_of(provider);
        self.swarm.behaviour_mut().contacts.send_request_with_addresses(&provider, message, addresses);
    }

    fn signed_contact(&self, to: PeerId) -> Option<Vec<u8>> {
        let contact = contact::encode(self.me, &contact::ports(&*self.own_addresses.borrow()))?;
        Some(self.rendezvous()?.seal(*self.swarm.local_peer_id(), to, &contact))
    }

    fn on_contact(&mut self, peer: PeerId, connection: ConnectionId, message: Message<Vec<u8>, Vec<u8>>) {
        match message {
            Message::Request { request, channel, .. } => {
                // A stranger gets no answer.
                if self.accept_contact(peer, connection, &request).is_some()
                    && let Some(answer) = self.signed_contact(peer)
                {
                    // Fails if the peer has disconnected.
                    let _ = self.swarm.behaviour_mut().contacts.send_response(channel, answer);
                }
            }
            Message::Response { response, .. } => {
                let member = self.accept_contact(peer, connection, &response);
                self.on_provider_contact(peer, member.as_ref());
            }
        }
    }

    /// Stores and returns the contact of another member. Returns `None` if the message does not come from a member.
    fn accept_contact(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        message: &[u8],
    ) -> Option<(PeerId, Vec<Multiaddr>)> {
        let contact = self.rendezvous()?.open(peer, *self.swarm.local_peer_id(), message)?;
        let ip = self.swarm.behaviour().origins.ip_of_connection(connection)?;
        let (member, addresses) = contact::decode(&contact, ip)?;
        // A client has no addresses.
        let is_dialled = member != self.me && !addresses.is_empty();
        if is_dialled && self.table.insert(member, ip, addresses.clone(), Instant::now()) {
            tracing::debug!(target: LOG_TARGET, %member, %ip, "found a member through the DHT");
            self.found.send_replace(self.table.peers());
        }
        Some((member, addresses))
    }
}

/// Returns the addresses of these ports at an IP address.
fn complete_ports(ip: IpAddr, ports: &[Multiaddr]) -> Vec<Multiaddr> {
    let without_peer = |port: &Multiaddr| port.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect();
    let addresses = ports.iter().filter_map(|port| contact::at_port(ip, &without_peer(port)));
    addresses.take(ADDRESSES_PER_NODE_MAX).collect()
}

/// Resolves the names in these addresses, here and not in the transport: strangers could make that look up any name.
async fn resolve(nodes: Vec<(PeerId, Multiaddr)>) -> Nodes {
    let mut resolved = Nodes::new();
    for (peer, address) in nodes {
        let addresses = resolved.entry(peer).or_default();
        let Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) = address.iter().next() else {
            addresses.push(address);
            continue;
        };
        match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((&*name, 0))).await {
            Ok(Ok(found)) => addresses.extend(found.filter_map(|at| address.replace(0, |_| Some(at.ip().into())))),
            Ok(Err(error)) => tracing::warn!(
                target: LOG_TARGET,
                %name, %error, "cannot resolve the name of a bootstrap node"
            ),
            Err(_) => tracing::warn!(target: LOG_TARGET, %name, "the name of a bootstrap node is not resolved in time"),
        }
    }
    resolved
}

/// The checked options of a DHT node.
pub(in crate::network::discovery) struct DhtConfig {
    pub(super) keypair: Keypair,
    pub(super) bootstrap: Vec<(PeerId, Multiaddr)>,
    /// `None` for a client, which only asks.
    pub(super) listen: Option<Multiaddr>,
    pub(super) saved_nodes: SavedNodes,
}
