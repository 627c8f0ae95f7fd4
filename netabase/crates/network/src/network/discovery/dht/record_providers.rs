//! Which members have something that belongs to a record, such as a large file.
//!
//! The key in the DHT follows from the secret of the network and from the record, so strangers cannot compute it. The DHT only
//! names the DHT nodes of the providers. Their contacts show which members they are.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use libp2p::{
    Multiaddr, PeerId,
    kad::{GetProvidersOk, GetProvidersResult, QueryId},
};
use tokio::{sync::watch, time::Instant};

use super::handle::Providers;
use super::{
    limits::{CONTACT_REQUESTS_MAX, HANDSHAKE_TIMEOUT, PROVIDED_MAX},
    node::DhtNode,
};

const LOG_TARGET: &str = "netabase::network::discovery::dht::record_providers";

/// Far below the lifetime of a provider record, since a node that restarts may lose it.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5 * 60);

#[derive(Debug, Default)]
pub(super) struct RecordProviders {
    /// The names of the records that this node provides, each with the time of its next announcement.
    provided: BTreeMap<[u8; 32], Instant>,
    searches: HashMap<QueryId, Search>,
}

#[derive(Debug)]
struct Search {
    found: watch::Sender<Providers>,
    /// The DHT nodes whose contact has not arrived yet.
    unknown: HashSet<PeerId>,
    /// When to stop waiting for contacts. Set at the end of the query.
    ends_at: Option<Instant>,
}

impl RecordProviders {
    pub(super) fn searches(&self) -> usize {
        self.searches.len()
    }

    /// Announces all records again, for a node that lacks the announcements.
    pub(super) fn announce_again(&mut self, now: Instant) {
        self.provided.values_mut().for_each(|next| *next = now.min(*next));
    }
}

impl DhtNode {
    /// Announces this node as a provider of the record from now on. Returns `false` if it provides too many records.
    pub(super) fn start_providing(&mut self, name: [u8; 32]) -> bool {
        let provided = &mut self.record_providers.provided;
        let is_accepted = provided.len() < PROVIDED_MAX || provided.contains_key(&name);
        if is_accepted {
            provided.insert(name, Instant::now());
        }
        is_accepted
    }

    pub(super) fn stop_providing(&mut self, name: [u8; 32]) {
        self.record_providers.provided.remove(&name);
        if let Some(key) = self.rendezvous().map(|rendezvous| rendezvous.key_of_record(&name)) {
            self.kad().stop_providing(&key);
        }
    }

    /// Announces the next record whose time has come. Called every second, so there are never many queries at once.
    pub(super) fn announce_record(&mut self, now: Instant) {
        let Some(rendezvous) = self.rendezvous() else { return };
        let due = self.record_providers.provided.iter_mut().filter(|(_, next)| **next <= now);
        let Some((name, next)) = due.min_by_key(|(_, next)| **next) else { return };
        *next = now + ANNOUNCE_INTERVAL;
        let key = rendezvous.key_of_record(name);
        if let Err(error) = self.kad().start_providing(key) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot announce a provider in the DHT");
        }
    }

    pub(super) fn find_providers(&mut self, name: [u8; 32], found: watch::Sender<Providers>) {
        let Some(rendezvous) = self.rendezvous() else { return };
        let query = self.kad().get_providers(rendezvous.key_of_record(&name));
        let search = Search { found, unknown: HashSet::new(), ends_at: None };
        self.record_providers.searches.insert(query, search);
    }

    /// Handles the providers that a query has found: those of a record, or members of this network.
    pub(super) fn on_providers(&mut self, query: QueryId, result: GetProvidersResult, is_last: bool) {
        let providers = match result {
            Ok(GetProvidersOk::FoundProviders { providers, .. }) => providers,
            _ => HashSet::new(),
        };
        let me = *self.swarm.local_peer_id();
        let Some(search) = self.record_providers.searches.get_mut(&query) else {
            providers.into_iter().for_each(|provider| self.ask_for_contact(provider));
            return;
        };
        let free_slots = CONTACT_REQUESTS_MAX.saturating_sub(search.unknown.len());
        let others = providers.into_iter().filter(|peer| *peer != me && !search.unknown.contains(peer));
        let new: Vec<PeerId> = others.take(free_slots).collect();
        search.unknown.extend(&new);
        if is_last {
            search.ends_at = Some(Instant::now() + HANDSHAKE_TIMEOUT);
        }
        new.into_iter().for_each(|provider| self.look_up_contact(provider));
        self.end_searches(Instant::now());
    }

    /// Adds a member to the searches that have found its DHT node. `None` if the node has not proved to be a member.
    pub(super) fn on_provider_contact(&mut self, peer: PeerId, member: Option<&(PeerId, Vec<Multiaddr>)>) {
        for search in self.record_providers.searches.values_mut() {
            if search.unknown.remove(&peer)
                && let Some((member, addresses)) = member
            {
                search.found.send_modify(|found| drop(found.insert(*member, addresses.clone())));
            }
        }
        self.end_searches(Instant::now());
    }

    /// Ends the searches that are complete, or that wait for too long. The caller gets what they have found.
    pub(super) fn end_searches(&mut self, now: Instant) {
        self.record_providers.searches.retain(|_, search| {
            let is_over = search.ends_at.is_some_and(|ends_at| search.unknown.is_empty() || ends_at <= now);
            !is_over && !search.found.is_closed()
        });
    }
}
