//! Learns which members the providers in the DHT are, and stores the contact of this node for them.
//!
//! ```text
//! provider ─▶ fetch its stored contact ─▶ there is none ─▶ dial it, and exchange contacts
//! ```
//! The last step finds a member whose contact has not reached the DHT yet, or is stored only on nodes that are gone.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
};

use libp2p::{
    Multiaddr, PeerId,
    core::Endpoint,
    kad::{QueryId, Quorum, Record},
    request_response::Message,
    swarm::{ConnectionId, NetworkBehaviour},
};
use tokio::time::Instant;

use super::limits::{ANSWERS_ENOUGH, CONTACT_LOOKUPS_MAX, CONTACT_REQUESTS_MAX};
use super::node::DhtNode;
use super::signed_value::SignedValue;
use super::stored_contact::{self, Contact};
use super::values::THIS_NODE;
use crate::clock;
use crate::network::{address::ip_of, discovery::contact};

const LOG_TARGET: &str = "netabase::network::discovery::dht::members";

/// The providers whose contacts are being fetched.
#[derive(Debug, Default)]
pub(super) struct ContactLookups {
    waiting: VecDeque<Lookup>,
    running: HashMap<QueryId, Lookup>,
}

#[derive(Debug)]
struct Lookup {
    provider: PeerId,
    /// Its addresses in the DHT.
    addresses: Vec<Multiaddr>,
    newest: Option<SignedValue>,
    answers: usize,
}

impl ContactLookups {
    pub(super) fn has(&self, query: QueryId) -> bool {
        self.running.contains_key(&query)
    }
}

impl DhtNode {
    /// Stores the contact of this node here if it has changed. `to_others` also sends it to the closest nodes.
    #[expect(clippy::disallowed_methods, reason = "a signed contact expires by the clock")]
    pub(super) fn store_own_contact(&mut self, to_others: bool) {
        let Some(rendezvous) = self.rendezvous() else { return };
        let Some(own) = &mut self.own_contact else { return };
        let has_changed = own.update(&self.own_addresses.borrow());
        if !has_changed && !to_others {
            return;
        }
        let Some(value) = own.seal(&rendezvous, self.me, clock::now_ms()) else { return };

        let record = Record::new(value.key().record_key(), value.bytes().to_vec());
        self.kad().store_mut().values.insert(value, THIS_NODE, clock::now_ms());
        if to_others && let Err(error) = self.kad().put_record(record, Quorum::All) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot store the contact of this node");
        }
    }

    /// Must be called while the query that has found the provider runs: libp2p drops its addresses afterwards.
    pub(super) fn look_up_contact(&mut self, provider: PeerId) {
        if self.lookups.waiting.len() >= 2 * CONTACT_REQUESTS_MAX {
            return self.on_provider_contact(provider, None);
        }
        let mut addresses = self.kad().store_mut().providers.addresses_of(provider);
        let (kad, no_dial) = (&mut self.swarm.behaviour_mut().kad, ConnectionId::new_unchecked(0));
        let of_query = kad.handle_pending_outbound_connection(no_dial, Some(provider), &[], Endpoint::Dialer);
        addresses.extend(of_query.unwrap_or_default());

        self.lookups.waiting.push_back(Lookup { provider, addresses, newest: None, answers: 0 });
        self.start_lookups();
    }

    fn start_lookups(&mut self) {
        while self.lookups.running.len() < CONTACT_LOOKUPS_MAX
            && let Some(lookup) = self.lookups.waiting.pop_front()
        {
            match self.rendezvous().and_then(|rendezvous| stored_contact::key(&rendezvous, lookup.provider)) {
                Some(key) => {
                    let query = self.kad().get_record(key.record_key());
                    self.lookups.running.insert(query, lookup);
                }
                None => self.on_provider_contact(lookup.provider, None),
            }
        }
    }

    /// Uses a contact at once, since a dead node can delay the end of the query. A newer one may replace it.
    pub(super) fn on_stored_contact(&mut self, query: QueryId, value: SignedValue) {
        let Some(rendezvous) = self.rendezvous() else { return };
        let Some(lookup) = self.lookups.running.get_mut(&query) else { return };
        let provider = lookup.provider;
        if stored_contact::key(&rendezvous, provider) != Some(value.key()) {
            return;
        }
        // A contact without addresses may be from the first moment of its node, before any other one has seen it.
        let Some(contact) = stored_contact::open(&rendezvous, provider, &value) else { return };
        let Some(ip) = contact.1.first().and_then(ip_of) else { return };

        lookup.answers += 1;
        let is_enough = lookup.answers >= ANSWERS_ENOUGH;
        if lookup.newest.as_ref().is_none_or(|newest| value.is_newer_than(newest)) {
            lookup.newest = Some(value);
            self.add_member(&contact, ip);
            self.on_provider_contact(provider, Some(&contact));
        }
        if is_enough {
            self.finish_query(query);
        }
    }

    pub(super) fn end_lookup(&mut self, query: QueryId) {
        let Some(Lookup { provider, addresses, newest, .. }) = self.lookups.running.remove(&query) else { return };
        if let Some(newest) = newest {
            // A search for providers may have begun to wait after the first answer.
            let contact = self.rendezvous().and_then(|rendezvous| stored_contact::open(&rendezvous, provider, &newest));
            self.on_provider_contact(provider, contact.as_ref());
        } else if let Some(message) = self.contact_message(provider) {
            self.swarm.behaviour_mut().contacts.send_request_with_addresses(&provider, message, addresses);
        }
        self.start_lookups();
    }

    fn contact_message(&self, to: PeerId) -> Option<Vec<u8>> {
        let contact = contact::encode(self.me, &contact::ports(&*self.own_addresses.borrow()))?;
        Some(self.rendezvous()?.seal(*self.swarm.local_peer_id(), to, &contact))
    }

    pub(super) fn on_contact_message(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        message: Message<Vec<u8>, Vec<u8>>,
    ) {
        match message {
            Message::Request { request, channel, .. } => {
                // A stranger gets no answer.
                if self.accept_contact(peer, connection, &request).is_some()
                    && let Some(answer) = self.contact_message(peer)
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

    /// Stores and returns the contact in a message. Returns `None` if the message does not come from a member.
    fn accept_contact(&mut self, peer: PeerId, connection: ConnectionId, message: &[u8]) -> Option<Contact> {
        let data = self.rendezvous()?.open(peer, *self.swarm.local_peer_id(), message)?;
        let ip = self.swarm.behaviour().origins.ip_of_connection(connection)?;
        let contact = contact::decode(&data, ip)?;
        self.add_member(&contact, ip);
        Some(contact)
    }

    fn add_member(&mut self, (member, addresses): &Contact, ip: IpAddr) {
        // A client has no addresses.
        let is_dialled = *member != self.me && !addresses.is_empty();
        if is_dialled && self.table.insert(*member, ip, addresses.clone(), Instant::now()) {
            tracing::debug!(target: LOG_TARGET, %member, %ip, "found a member through the DHT");
            self.found.send_replace(self.table.peers());
        }
    }
}
