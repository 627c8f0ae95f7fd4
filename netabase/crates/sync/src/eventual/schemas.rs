//! Compares the record types of this program with those of a peer, before this node takes records from it. If a
//! struct was changed without a new version, the values of the other program would be read into the wrong fields.
//!
//! Invariants:
//! - Every fetch and every audit begins with a comparison. So the exchange continues by itself once the program is corrected.
//! - A push is stored only if a comparison has begun after a push on the same connection, and has succeeded. A connection ends
//!   with its program. Other pushes are dropped, and cause a fetch.

use std::sync::Mutex;

use libp2p::PeerId;

use super::exchange::ExchangeParts;
use super::fetch_error::FetchError;
use super::message::{Answer, Request};
use crate::collections::HashMap;
use crate::command::truncate_reason;
use crate::sync::lock;

/// The connection of the last push, for each connected peer.
#[derive(Debug, Default)]
pub(super) struct Pushers(Mutex<HashMap<PeerId, Pusher>>);

#[derive(Clone, Copy, Debug)]
struct Pusher {
    connection: u64,
    has_same_schema: bool,
}

impl Pushers {
    /// Returns whether a push may be stored. If not, the next comparison with the peer counts for its connection.
    pub(super) fn admit(&self, peer: PeerId, connection: u64) -> bool {
        let new = Pusher { connection, has_same_schema: false };
        let mut pushers = lock(&self.0);
        let pusher = pushers.entry(peer).or_insert(new);
        if pusher.connection != connection {
            *pusher = new;
        }
        pusher.has_same_schema
    }
}

impl ExchangeParts {
    /// Returns an error if the peer has another struct for a version of a record type.
    pub(super) async fn compare_schemas(&self, peer: PeerId) -> Result<(), FetchError> {
        let connection = lock(&self.pushers.0).get(&peer).map(|pusher| pusher.connection);
        let Answer::Schema(theirs) = self.compare(peer, Request::Schema).await? else {
            return Err(FetchError::Invalid);
        };
        if let Some((ours, theirs)) = self.records.catalog().summary().difference(&theirs) {
            return Err(FetchError::OtherSchema { ours, theirs: truncate_reason(theirs) });
        }
        let mut pushers = lock(&self.pushers.0);
        pushers.retain(|peer, _| self.network.is_connected(*peer));
        if let Some(pusher) = pushers.get_mut(&peer).filter(|pusher| Some(pusher.connection) == connection) {
            pusher.has_same_schema = true;
        }
        Ok(())
    }
}
