//! The connections through relays: when to try hole punching again, and when to close one.
//!
//! libp2p punches holes only on a new relayed connection, with the addresses that the nodes have at that moment. So the next attempt
//! is a new connection, which replaces the old one.
//!
//! It has no I/O: the driver dials and closes. Time and jitter are arguments.

use std::{collections::HashMap, time::Duration};

use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use tokio::time::Instant;

/// How long a relayed connection stays after another one has replaced it, so that open requests get their answers.
const REPLACED_DURATION: Duration = Duration::from_secs(5);
/// The pause before the next attempt doubles from the first value to the second. Some NATs never allow a direct connection.
const PUNCH_PAUSE_MIN: Duration = Duration::from_secs(6);
const PUNCH_PAUSE_MAX: Duration = Duration::from_secs(30 * 60);

/// A task for the driver.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::network) enum RelayedAction {
    Close(PeerId, ConnectionId),
    /// Dial this peer through the relay again.
    Redial(PeerId, Multiaddr),
}

#[derive(Debug, Default)]
pub(in crate::network) struct RelayedConnections {
    connections: HashMap<ConnectionId, Relayed>,
}

#[derive(Debug)]
struct Relayed {
    peer: PeerId,
    replaced_at: Option<Instant>,
    /// `None` if the peer has dialled. Attempts of both sides would disturb each other.
    retry: Option<Retry>,
}

#[derive(Debug)]
struct Retry {
    address: Multiaddr,
    at: Instant,
    /// The pause that ends at `at`, without jitter.
    pause: Duration,
}

impl Retry {
    fn after(pause: Duration, address: Multiaddr, now: Instant, jitter: f64) -> Self {
        Retry { address, at: now + pause.mul_f64(1.0 + jitter / 4.0), pause }
    }
}

impl RelayedConnections {
    /// Adds a connection. `dialled` is its address if this node has dialled it.
    pub(in crate::network) fn add(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        dialled: Option<Multiaddr>,
        now: Instant,
        jitter: f64,
    ) {
        let earlier = self.connections.values().filter(|relayed| relayed.peer == peer);
        let pause = earlier.filter_map(|relayed| Some(relayed.retry.as_ref()?.pause)).max().unwrap_or(PUNCH_PAUSE_MIN);
        let retry = dialled.map(|address| Retry::after(pause, address, now, jitter));
        self.connections.insert(connection, Relayed { peer, replaced_at: None, retry });
    }

    pub(in crate::network) fn remove(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
    }

    /// Returns what to do now. `newest` returns the connection that requests to a peer use.
    pub(in crate::network) fn poll(
        &mut self,
        newest: impl Fn(PeerId) -> Option<ConnectionId>,
        now: Instant,
        jitter: f64,
    ) -> Vec<RelayedAction> {
        let relayed_ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        let mut actions = Vec::new();
        for (&connection, relayed) in &mut self.connections {
            let Some(newest) = newest(relayed.peer) else { continue };
            if newest == connection {
                relayed.replaced_at = None;
                if let Some(Retry { address, pause, .. }) = relayed.retry.take_if(|retry| retry.at <= now) {
                    actions.push(RelayedAction::Redial(relayed.peer, address.clone()));
                    relayed.retry = Some(Retry::after(PUNCH_PAUSE_MAX.min(2 * pause), address, now, jitter));
                }
                continue;
            }

            // Both sides may see two relayed connections in another order, so only one side closes.
            let may_close = relayed.retry.is_some() || !relayed_ids.contains(&newest);
            if may_close && now - *relayed.replaced_at.get_or_insert(now) >= REPLACED_DURATION {
                actions.push(RelayedAction::Close(relayed.peer, connection));
            }
        }
        actions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_dialling_side_tries_again_with_growing_pauses_until_there_is_a_direct_connection() {
        let (peer, start, address) = (PeerId::random(), Instant::now(), Multiaddr::empty());
        let mut relayed = RelayedConnections::default();
        let mut newest = ConnectionId::new_unchecked(0);
        relayed.add(peer, newest, Some(address.clone()), start, 0.0);

        let mut attempts = Vec::new();
        for second in 1..100 {
            let now = start + Duration::from_secs(second);
            for action in relayed.poll(|_| Some(newest), now, 0.0) {
                if let RelayedAction::Close(_, connection) = action {
                    assert_ne!(connection, newest);
                    relayed.remove(connection);
                } else {
                    attempts.push(second);
                    newest = ConnectionId::new_unchecked(attempts.len());
                    relayed.add(peer, newest, Some(address.clone()), now, 0.0);
                }
            }
        }
        assert_eq!(attempts, [6, 18, 42, 90]);

        let (direct, later) = (ConnectionId::new_unchecked(9), start + PUNCH_PAUSE_MAX);
        assert_eq!(relayed.poll(|_| Some(direct), later, 0.0), []);
        let actions = relayed.poll(|_| Some(direct), later + REPLACED_DURATION, 0.0);
        assert_eq!(actions, [RelayedAction::Close(peer, newest)]);
    }
}
