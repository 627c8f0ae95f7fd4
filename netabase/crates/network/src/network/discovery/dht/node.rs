//! The event loop of a DHT node.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::StreamExt;
use libp2p::{
    Multiaddr, PeerId, Swarm,
    core::transport::ListenerId,
    identify,
    kad::{self, InboundRequest, ProviderRecord},
    multiaddr::Protocol,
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
use super::config::DhtConfig;
use super::handle::{Needs, Neighbours, NodeChannels, Request};
use super::limits::{
    ADDRESSES_PER_NODE_MAX, CONTACT_LIFETIME, CONTACT_REQUESTS_MAX, DIALS_MAX, NODES_PER_ADDRESS_MAX,
    REQUESTS_PER_QUERY_MAX,
};
use super::members::ContactLookups;
use super::names::{Nodes, resolve};
use super::publisher::Publisher;
use super::record_providers::RecordProviders;
use super::rendezvous::Rendezvous;
use super::requests::RequestsInProgress;
use super::saved_nodes::SavedNodes;
use super::saved_store::SavedStore;
use super::search_schedule::{ALONE_PAUSE_MAX, SearchSchedule};
use super::store::DhtStore;
use super::stored_contact::{Observations, OwnContact};
use crate::{
    clock, entropy,
    error::Result,
    network::{
        address::{host_prefix, ip_of},
        dialer::FoundPeers,
        discovery::{contact, table::PeerTable},
        listen::bind_error,
        protocol::DHT_PROTOCOL,
        reachability::AddressError,
    },
};

const LOG_TARGET: &str = "netabase::network::discovery::dht::node";

/// How often this node checks its queries, its table and its file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct DhtNode {
    pub(super) swarm: Swarm<Behaviour>,
    /// The peer id of the main network.
    pub(super) me: PeerId,
    pub(super) own_addresses: watch::Receiver<Vec<Multiaddr>>,
    rendezvous: watch::Receiver<Option<Rendezvous>>,
    dht_addresses: watch::Sender<Vec<Multiaddr>>,
    /// The addresses on which this node does not listen yet.
    unbound: Vec<Multiaddr>,
    listeners: Vec<ListenerId>,
    bootstrap: Vec<(PeerId, Multiaddr)>,
    bootstrap_errors: HashMap<PeerId, Vec<AddressError>>,
    /// The time from which this node works without others. `None` unless it is a bootstrap node.
    bootstraps_from: Option<Instant>,
    /// When to warn if no other node has answered by then.
    warn_at: Option<Instant>,
    saved_nodes: SavedNodes,
    saved_store: Option<SavedStore>,
    pub(super) table: PeerTable,
    pub(super) found: watch::Sender<FoundPeers>,
    neighbours: watch::Sender<Neighbours>,
    check: Interval,
    schedule: SearchSchedule,
    needs: Arc<Needs>,
    /// Resolves the names of bootstrap nodes. At most one task.
    lookup: JoinSet<Nodes>,
    /// The providers whose contact was looked up since the last search.
    asked: HashSet<PeerId>,
    pub(super) lookups: ContactLookups,
    /// `None` on a client.
    pub(super) own_contact: Option<OwnContact>,
    requests: mpsc::Receiver<Request>,
    pub(super) requests_in_progress: RequestsInProgress,
    pub(super) record_providers: RecordProviders,
}

impl DhtNode {
    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
    pub(super) fn new(config: DhtConfig, me: PeerId, channels: NodeChannels) -> Result<Self> {
        let NodeChannels { own_addresses, rendezvous, dht_addresses, found, neighbours, needs, requests } = channels;
        let now = Instant::now();
        let listens = !config.listen.is_empty();
        let mut check = interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut swarm = build_swarm(&config.keypair, listens)?;
        let store = swarm.behaviour_mut().kad.0.store_mut();
        let load = |path| SavedStore::load(path, store, now.into_std(), clock::now_ms());
        let mut node = DhtNode {
            saved_store: config.store_file.clone().map(load),
            swarm,
            me,
            own_addresses,
            rendezvous,
            dht_addresses,
            bootstraps_from: config.time_until_only_node().map(|time| now + time),
            warn_at: Some(now + ALONE_PAUSE_MAX),
            own_contact: Publisher::of_node(&config.keypair).filter(|_| listens).map(OwnContact::new),
            unbound: config.listen,
            listeners: Vec::new(),
            bootstrap: config.bootstrap,
            bootstrap_errors: HashMap::new(),
            saved_nodes: config.saved_nodes,
            table: PeerTable::new(CONTACT_LIFETIME),
            found,
            neighbours,
            check,
            schedule: SearchSchedule::new(now),
            needs,
            lookup: JoinSet::new(),
            asked: HashSet::new(),
            lookups: ContactLookups::default(),
            requests,
            requests_in_progress: RequestsInProgress::default(),
            record_providers: RecordProviders::default(),
        };
        if let Err(error) = node.listen() {
            tracing::warn!(target: LOG_TARGET, %error, "the DHT cannot listen: still trying");
        }
        Ok(node)
    }

    pub(super) fn save_store(&mut self, now_ms: u64) {
        if let Some(saved_store) = &mut self.saved_store {
            saved_store.save(self.swarm.behaviour_mut().kad.0.store_mut(), Instant::now().into_std(), now_ms);
        }
    }

    /// Runs until all [`RunningDiscovery`](super::super::RunningDiscovery) are dropped.
    pub(super) async fn run(mut self) {
        while self.step().await {}
    }

    /// Handles the next event. Returns `false` when no network uses the discovery any more.
    pub(super) async fn step(&mut self) -> bool {
        tokio::select! {
            event = self.swarm.select_next_some() => self.on_event(event),
            () = tokio::time::sleep_until(self.schedule.next()) => self.begin_search(),
            Some(nodes) = self.lookup.join_next() => self.search(nodes.unwrap_or_default()),
            now = self.check.tick() => self.check(now),
            Some(request) = self.requests.recv(), if !self.is_busy() => self.begin_request(request),
            changed = self.own_addresses.changed() => {
                // The machine may be on another network now.
                self.own_contact.iter_mut().for_each(|own| own.observations = Observations::default());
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
                error: error @ (DialError::Transport(_) | DialError::WrongPeerId { .. }),
                ..
            } => {
                if self.bootstrap.iter().any(|(bootstrap, _)| *bootstrap == peer) {
                    self.bootstrap_errors.insert(peer, AddressError::of_dial(&error));
                }
                self.forget_node(peer);
            }
            SwarmEvent::Behaviour(BehaviourEvent::Kad(event)) => self.on_kad_event(event),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                connection_id,
                peer_id,
                info,
            })) => {
                self.observe(connection_id, &info);
                self.dial_back(connection_id, peer_id, &info);
            }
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

    pub(super) fn neighbours(&self) -> Neighbours {
        *self.neighbours.borrow()
    }

    pub(super) fn kad(&mut self) -> &mut kad::Behaviour<DhtStore> {
        &mut self.swarm.behaviour_mut().kad.0
    }

    /// Listens on the addresses on which it does not listen yet.
    fn listen(&mut self) -> Result<()> {
        while let Some(address) = self.unbound.last() {
            self.listeners.push(self.swarm.listen_on(address.clone()).map_err(|error| bind_error(address, &error))?);
            self.unbound.pop();
        }
        Ok(())
    }

    /// This thread ends after a shutdown has returned, which is too late for a restart on the same ports.
    pub(super) fn stop_listening(&mut self) {
        self.unbound.clear();
        for listener in self.listeners.drain(..) {
            self.swarm.remove_listener(listener);
        }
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

    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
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
        self.store_own_contact(false);
        self.kad().store_mut().values.expire(clock::now_ms());
        if self.table.expire(now) {
            self.found.send_replace(self.table.peers());
        }
        self.count_nodes();
        let nodes = self.nodes();
        self.saved_nodes.update(nodes.into_iter(), now);
        if let Some(saved_store) = &mut self.saved_store {
            saved_store.update(self.swarm.behaviour_mut().kad.0.store_mut(), now.into_std(), clock::now_ms());
        }
        self.adapt_schedule(now);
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
        self.schedule.restart(Instant::now());
    }

    /// Looks up the bootstrap nodes before each search. So parts of the DHT that have lost each other find together again.
    fn begin_search(&mut self) {
        self.schedule.on_search(Instant::now(), entropy::fraction());
        let is_isolated = self.nodes().is_empty();
        if self.lookup.is_empty() {
            let saved_nodes = self.saved_nodes.nodes().filter(|_| is_isolated);
            self.lookup.spawn(resolve(self.bootstrap.iter().cloned().chain(saved_nodes).collect()));
        }
    }

    /// Searches sooner while the main network lacks peers, or this node lacks other DHT nodes.
    fn adapt_schedule(&mut self, now: Instant) {
        if self.needs.has_lost_peer.swap(false, Ordering::Relaxed) {
            self.schedule.on_peer_lost(now);
        }
        if self.needs.is_alone.swap(false, Ordering::Relaxed) || self.neighbours().count == 0 {
            self.schedule.on_alone();
        }

        let has_waited = self.warn_at.take_if(|at| *at <= now).is_some();
        if has_waited && !self.neighbours().is_in_dht() && !self.bootstrap.is_empty() {
            let errors: Vec<String> = self.bootstrap_errors.values().flatten().map(ToString::to_string).collect();
            tracing::warn!(
                target: LOG_TARGET,
                errors = errors.join(", "), "no bootstrap node and no other node of the DHT answers: still trying"
            );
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
        self.store_own_contact(true);
        let has_ports = !self.own_addresses.borrow().is_empty();
        if has_ports && let Err(error) = self.kad().start_providing(rendezvous.key()) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot announce this node in the DHT");
        }
        self.kad().get_providers(rendezvous.key());
    }

    fn observe(&mut self, connection: ConnectionId, info: &identify::Info) {
        let observer = self.swarm.behaviour().origins.ip_of_connection(connection);
        if let (Some(own), Some(observer), Some(observed)) =
            (&mut self.own_contact, observer, ip_of(&info.observed_addr))
        {
            own.observations.add(observer, observed);
        }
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
        let now = Instant::now();
        let is_bootstrap_node = self.bootstraps_from.is_some_and(|from| from <= now);
        let (before, after) = (self.neighbours(), Neighbours { count: self.nodes().len(), is_bootstrap_node });
        self.neighbours.send_if_modified(|known| std::mem::replace(known, after) != after);

        // In a small DHT, each node is among the closest ones.
        if after.count > before.count && before.count < kad::K_VALUE.get() {
            self.record_providers.announce_again(now);
        }
        if (before.count > 0) != (after.count > 0) {
            self.search_soon();
            self.warn_at = (after.count == 0).then(|| now + ALONE_PAUSE_MAX);
        }
    }

    fn store_provider(&mut self, record: ProviderRecord) {
        let Some(ip) = self.swarm.behaviour().origins.ip_of_peer(record.provider) else { return };
        let record = ProviderRecord { addresses: complete_ports(ip, &record.addresses), ..record };
        self.kad().store_mut().providers.insert(record, ip, std::time::Instant::now());
    }

    /// Finds out which member a provider of the rendezvous key is, once per search.
    pub(super) fn ask_for_contact(&mut self, provider: PeerId) {
        let is_me = provider == *self.swarm.local_peer_id();
        if !is_me && self.asked.len() < CONTACT_REQUESTS_MAX && self.asked.insert(provider) {
            self.look_up_contact(provider);
        }
    }
}

/// Returns the addresses of these ports at an IP address.
fn complete_ports(ip: IpAddr, ports: &[Multiaddr]) -> Vec<Multiaddr> {
    let without_peer = |port: &Multiaddr| port.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect();
    let addresses = ports.iter().filter_map(|port| contact::at_port(ip, &without_peer(port)));
    addresses.take(ADDRESSES_PER_NODE_MAX).collect()
}
