//! Publishes and fetches records for the program of this node.
//!
//! ```text
//! handle ── Request ─▶ DhtNode ── put, get ─▶ the 20 nodes that are closest to the key
//!    ◀──────────────────┘
//! ```
//! A node acknowledges each value that it receives, also one that it drops for lack of room. So a put is followed by a get, and
//! only the nodes that return the value count as copies.

use std::collections::HashMap;

use libp2p::{
    kad::{GetRecordOk, K_VALUE, PeerRecord, PutRecordError, QueryId, QueryResult, QueryStats, Quorum, Record},
    swarm::ConnectionId,
};
use tokio::sync::{oneshot, watch};

use super::handle::{Found, Request};
use super::limits::{ANSWERS_ENOUGH, REQUESTS_IN_PROGRESS_MAX};
use super::node::DhtNode;
use super::signed_value::SignedValue;
use super::values::THIS_NODE;
use crate::clock;

const LOG_TARGET: &str = "netabase::network::discovery::dht::requests";

/// A value that is sent to other nodes, or read back from them.
#[derive(Debug)]
struct Publication {
    value: SignedValue,
    /// The nodes that have acknowledged the value.
    acknowledgements: usize,
    /// The nodes that have returned it since.
    copies: usize,
    done: oneshot::Sender<usize>,
}

impl Publication {
    fn end(self) {
        // Fails if the caller no longer waits.
        let _ = self.done.send(self.copies);
    }
}

/// The requests that are in progress, by their queries.
#[derive(Debug, Default)]
pub(super) struct RequestsInProgress {
    publishing: HashMap<QueryId, Publication>,
    fetching: HashMap<QueryId, watch::Sender<Found>>,
}

impl DhtNode {
    /// Whether further requests must wait.
    pub(super) fn is_busy(&self) -> bool {
        let RequestsInProgress { publishing, fetching } = &self.requests_in_progress;
        publishing.len() + fetching.len() + self.record_providers.searches() >= REQUESTS_IN_PROGRESS_MAX
    }

    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
    pub(super) fn begin_request(&mut self, request: Request) {
        match request {
            Request::Publish { value, done } => {
                let record = Record::new(value.key().record_key(), value.bytes().to_vec());
                self.kad().store_mut().values.insert(value.clone(), THIS_NODE, clock::now_ms());
                if self.neighbours().is_only_node() {
                    let stored = self.kad().store_mut().values.get(value.key());
                    let is_stored = stored.is_some_and(|stored| !value.is_newer_than(stored));
                    // Fails if the caller no longer waits.
                    let _ = done.send(is_stored.into());
                    return;
                }
                let publication = Publication { value, acknowledgements: 0, copies: 0, done };
                match self.kad().put_record(record, Quorum::All) {
                    Ok(query) => drop(self.requests_in_progress.publishing.insert(query, publication)),
                    Err(error) => tracing::debug!(target: LOG_TARGET, %error, "cannot publish a record"),
                }
            }
            Request::CountCopies { value, enough, done } => {
                self.read_back(Publication { value, acknowledgements: enough, copies: 0, done });
            }
            Request::Fetch { key, found } => {
                let query = self.kad().get_record(key.record_key());
                self.requests_in_progress.fetching.insert(query, found);
            }
            // The answers below fail if the caller no longer waits.
            Request::StoredValue { key, done } => {
                let value = self.kad().store_mut().values.get(key).cloned();
                drop(done.send(value.filter(|value| value.is_current(clock::now_ms()))));
            }
            Request::Close { done } => {
                self.stop_listening();
                self.save_store(clock::now_ms());
                let _ = done.send(());
            }
            Request::StartProviding { name, done } => drop(done.send(self.start_providing(name))),
            Request::StopProviding { name } => self.stop_providing(name),
            Request::FindProviders { name, found } => self.find_providers(name, found),
        }
    }

    pub(super) fn on_query_progress(&mut self, query: QueryId, result: QueryResult, stats: &QueryStats, is_last: bool) {
        match result {
            QueryResult::PutRecord(result) => {
                // An error only means that there are fewer than 20 nodes, or that one of them has not answered.
                let acknowledgements = match result {
                    Ok(_) => K_VALUE.get(),
                    Err(PutRecordError::QuorumFailed { success, .. } | PutRecordError::Timeout { success, .. }) => {
                        success.len()
                    }
                };
                if let Some(publication) = self.requests_in_progress.publishing.remove(&query) {
                    self.read_back(Publication { acknowledgements, ..publication });
                }
            }
            QueryResult::GetProviders(result) => self.on_providers(query, result, is_last),
            QueryResult::GetRecord(Ok(GetRecordOk::FoundRecord(found))) => {
                if self.requests_in_progress.publishing.contains_key(&query) {
                    self.on_read_back(query, found);
                } else if self.lookups.has(query) {
                    valid_value(found.record).into_iter().for_each(|value| self.on_stored_contact(query, value));
                } else {
                    self.on_found(query, found.record);
                }
            }
            QueryResult::GetRecord(_) if is_last => {
                self.end_lookup(query);
                if let Some(publication) = self.requests_in_progress.publishing.remove(&query) {
                    publication.end();
                }
                if let Some(found) = self.requests_in_progress.fetching.remove(&query) {
                    let is_answered = stats.num_successes() > 0 || self.neighbours().is_only_node();
                    found.send_modify(|found| found.is_answered |= is_answered);
                }
            }
            _ => {}
        }
    }

    fn read_back(&mut self, publication: Publication) {
        if publication.acknowledgements == 0 {
            return publication.end();
        }
        let query = self.kad().get_record(publication.value.key().record_key());
        self.requests_in_progress.publishing.insert(query, publication);
    }

    fn on_read_back(&mut self, query: QueryId, PeerRecord { peer, record }: PeerRecord) {
        let Some(publication) = self.requests_in_progress.publishing.get_mut(&query) else { return };
        let sent = &publication.value;
        let is_copy = record.value == sent.bytes()
            || valid_value(record).is_some_and(|value| value.key() == sent.key() && !sent.is_newer_than(&value));
        // Without a peer, the record comes from the store of this node.
        publication.copies += usize::from(peer.is_some() && is_copy);
        if publication.copies >= publication.acknowledgements {
            self.finish_query(query);
        }
    }

    /// Keeps the value if it is the newest one. Any node can return anything, so invalid values are skipped.
    fn on_found(&mut self, query: QueryId, record: Record) {
        let Some(found) = self.requests_in_progress.fetching.get(&query) else { return };
        let Some(value) = valid_value(record) else { return };
        found.send_modify(|found| {
            found.values += 1;
            if found.newest.as_ref().is_none_or(|newest| value.is_newer_than(newest)) {
                found.newest = Some(value);
            }
        });
        if found.borrow().values >= ANSWERS_ENOUGH {
            self.finish_query(query);
        }
    }

    /// Ends the fetches for which no caller waits any more.
    pub(super) fn end_unused_requests(&mut self) {
        let fetching = self.requests_in_progress.fetching.iter();
        let unused: Vec<QueryId> = fetching.filter(|(_, found)| found.is_closed()).map(|(query, _)| *query).collect();
        unused.into_iter().for_each(|query| self.finish_query(query));
    }

    pub(super) fn finish_query(&mut self, query: QueryId) {
        if let Some(mut query) = self.kad().query_mut(&query) {
            query.finish();
        }
    }

    /// Stores a value that another node has sent.
    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
    pub(super) fn store_value(&mut self, connection: ConnectionId, record: Record) {
        let Some(ip) = self.swarm.behaviour().origins.ip_of_connection(connection) else { return };
        if let Some(value) = valid_value(record) {
            self.kad().store_mut().values.insert(value, ip, clock::now_ms());
        }
    }
}

/// Returns the value in a record of another node, if it is signed, has the right key, and has not expired.
#[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
fn valid_value(record: Record) -> Option<SignedValue> {
    let value = SignedValue::parse(record.value)?;
    (value.key().record_key() == record.key && value.is_current(clock::now_ms())).then_some(value)
}
