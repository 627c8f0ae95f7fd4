//! Compares the record types of this program with those of a peer, before this node takes records from it. If a
//! struct was changed without a new version, the values of the other program would be read into the wrong fields.
//!
//! Invariants:
//! - Every fetch and every audit begins with a comparison. So the exchange continues by itself once the program is corrected.
//! - A push is stored only if a comparison has begun after a push on the same connection, and has succeeded. A connection ends
//!   with its program. Other pushes are dropped, and cause a fetch.
//! - A peer with protocol level 1 cannot be asked, and its records are taken.

use std::sync::{Mutex, MutexGuard, PoisonError};

use libp2p::PeerId;

use super::exchange::ExchangeParts;
use super::fetch_error::FetchError;
use super::future_rows;
use super::message::{Answer, Request};
use super::row::{Row, Vector};
use crate::collections::HashMap;
use crate::command::truncate_reason;
use crate::level::Level;

/// The connection of the last push, for each connected peer.
#[derive(Debug, Default)]
pub(super) struct Pushers(Mutex<HashMap<PeerId, Pusher>>);

#[derive(Clone, Copy, Debug)]
struct Pusher {
    connection: u64,
    has_same_schema: bool,
}

impl Pushers {
    /// Returns whether these rows may be stored. If not, the next comparison with the peer counts for their connection.
    pub(super) fn admit(&self, peer: PeerId, connection: u64, level: Level, rows: &[Row]) -> bool {
        if level < Level::SECOND {
            return !future_rows::are_among(rows);
        }

        let new = Pusher { connection, has_same_schema: false };
        let mut pushers = self.lock();
        let pusher = pushers.entry(peer).or_insert(new);
        if pusher.connection != connection {
            *pusher = new;
        }
        pusher.has_same_schema
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<PeerId, Pusher>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ExchangeParts {
    /// Returns an error if the peer has another struct for a version of a record type.
    pub(super) async fn compare_schemas(&self, peer: PeerId) -> Result<(), FetchError> {
        let can_be_asked = || self.network.level_with(peer) >= Some(Level::SECOND);
        if !can_be_asked() {
            // The level of a new connection is known only after its first message.
            self.are_same(peer, &Vector::default()).await?;
            if !can_be_asked() {
                return Ok(());
            }
        }
        let connection = self.pushers.lock().get(&peer).map(|pusher| pusher.connection);
        let Answer::Schema(theirs) = self.compare(peer, Request::Schema).await? else {
            return Err(FetchError::Invalid);
        };
        if let Some((ours, theirs)) = self.records.catalog().summary().difference(&theirs) {
            return Err(FetchError::OtherSchema { ours, theirs: truncate_reason(theirs) });
        }
        let mut pushers = self.pushers.lock();
        pushers.retain(|peer, _| self.network.is_connected(*peer));
        if let Some(pusher) = pushers.get_mut(&peer).filter(|pusher| Some(pusher.connection) == connection) {
            pusher.has_same_schema = true;
        }
        Ok(())
    }
}
