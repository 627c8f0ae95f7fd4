//! Notices when no member has disk space for a write. A client leaves each member that refuses one, so it has tried all others
//! when it meets the same member again.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::failure::RequestFailure;
use crate::cluster::ErrorFactory;
use crate::cluster::client_message::ServerError;
use crate::error::{Cause, Error};
use crate::tasks::time::Instant;

const MEMORY: Duration = Duration::from_secs(5);

/// The recent refusals, with the numbers of their connections.
#[derive(Debug, Default)]
pub(super) struct FullMembers(Vec<(PeerId, u64, Instant)>);

impl FullMembers {
    /// Returns the error for the write, unless another member may take it.
    pub(super) fn on_failure(
        &mut self,
        peer: PeerId,
        connection: u64,
        failure: &RequestFailure,
    ) -> Option<ErrorFactory> {
        let RequestFailure::ServerError(ServerError::Elsewhere { reason }) = failure else { return None };
        if reason.cause() != Some(&Cause::LackOfSpace) {
            return None;
        }
        let reason = format!("on node {peer}, {reason}");

        self.0.retain(|(_, _, refused_at)| refused_at.elapsed() < MEMORY);
        let Some((_, first_connection, _)) = self.0.iter().find(|(other, ..)| *other == peer) else {
            self.0.push((peer, connection, Instant::now()));
            return None;
        };
        (*first_connection != connection)
            .then(|| Arc::new(move || Error::Storage { reason: reason.clone(), source: None }) as _)
    }
}
