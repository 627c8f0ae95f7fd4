//! How long this node waits for the answer to a small request. It asks no other peer meanwhile, so a silent one must cost little.
//! But a peer behind a slow link must be heard, too.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use libp2p::PeerId;

use super::exchange::SILENCE_MAX;
use crate::collections::HashMap;
use crate::network::{Channel, Network, RequestError};
use crate::sync::lock;
use crate::tasks;
use crate::tasks::time::{self, Instant};

/// A peer may be silent for two of its round trips, and at least for this long.
const PATIENCE_MIN: Duration = Duration::from_secs(2);

/// The last round trip of each connected peer. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct RoundTrips(Arc<Mutex<HashMap<PeerId, Duration>>>);

impl RoundTrips {
    pub(super) fn patience(&self, peer: PeerId) -> Duration {
        let round_trip = lock(&self.0).get(&peer).copied().unwrap_or_default();
        (2 * round_trip).clamp(PATIENCE_MIN, SILENCE_MAX)
    }

    /// Sends a request, and measures its round trip, also if the answer arrives after the timeout.
    pub(super) async fn request(&self, network: &Network, peer: PeerId, payload: Bytes) -> Result<Bytes, RequestError> {
        lock(&self.0).retain(|peer, _| network.is_connected(*peer));
        let round_trips = self.clone();
        let began = Instant::now();
        let mut answer =
            Box::pin(network.request(peer, Channel::Records, payload, SILENCE_MAX).inspect(move |answer| {
                if answer.is_ok() {
                    lock(&round_trips.0).insert(peer, began.elapsed());
                }
            }));

        let patience = self.patience(peer);
        loop {
            if let Ok(answer) = time::timeout(patience, &mut answer).await {
                return answer;
            }
            // Otherwise the request waits behind a large message.
            if !network.has_moved_within(peer, patience) {
                break;
            }
        }

        network.record_answer(&peer, false);
        tasks::spawn_local(answer.map(drop));
        Err(RequestError::Timeout)
    }
}
