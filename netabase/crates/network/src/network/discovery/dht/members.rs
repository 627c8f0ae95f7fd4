//! Learns which members the providers in the DHT are, and stores the contact of this node for them.
//!
//! A lookup finds no contact that has not reached the DHT yet, or that is stored only on nodes that are gone. Each member stores its
//! contact again at each of its searches, and a later search of this node then finds it.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
};

use libp2p::{
    PeerId,
    kad::{QueryId, Quorum, Record},
};
use tokio::time::Instant;

use super::limits::{ANSWERS_ENOUGH, CONTACT_LOOKUPS_MAX, CONTACT_REQUESTS_MAX};
use super::node::DhtNode;
use super::signed_value::SignedValue;
use super::stored_contact::{self, Contact};
use super::values::THIS_NODE;
use crate::clock;
use crate::network::address::ip_of;

const LOG_TARGET: &str = "netabase::network::discovery::dht::members";

/// The providers whose contacts are being fetched.
#[derive(Debug, Default)]
pub(super) struct ContactLookups {
    waiting: VecDeque<PeerId>,
    running: HashMap<QueryId, Lookup>,
}

#[derive(Debug)]
struct Lookup {
    provider: PeerId,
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

    pub(super) fn look_up_contact(&mut self, provider: PeerId) {
        if self.lookups.waiting.len() >= 2 * CONTACT_REQUESTS_MAX {
            return self.on_provider_contact(provider, None);
        }
        self.lookups.waiting.push_back(provider);
        self.start_lookups();
    }

    fn start_lookups(&mut self) {
        while self.lookups.running.len() < CONTACT_LOOKUPS_MAX
            && let Some(provider) = self.lookups.waiting.pop_front()
        {
            match self.rendezvous().and_then(|rendezvous| stored_contact::key(&rendezvous, provider)) {
                Some(key) => {
                    let query = self.kad().get_record(key.record_key());
                    self.lookups.running.insert(query, Lookup { provider, newest: None, answers: 0 });
                }
                None => self.on_provider_contact(provider, None),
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
        let Some(Lookup { provider, newest, .. }) = self.lookups.running.remove(&query) else { return };
        // A search for providers may have begun to wait after the first answer.
        let contact = match (self.rendezvous(), newest) {
            (Some(rendezvous), Some(newest)) => stored_contact::open(&rendezvous, provider, &newest),
            _ => None,
        };
        self.on_provider_contact(provider, contact.as_ref());
        self.start_lookups();
    }

    fn add_member(&mut self, (member, addresses): &Contact, ip: IpAddr) {
        if *member != self.me && self.table.insert(*member, ip, addresses.clone(), Instant::now()) {
            tracing::debug!(target: LOG_TARGET, %member, %ip, "found a member through the DHT");
            self.found.send_replace(self.table.peers());
        }
    }
}
