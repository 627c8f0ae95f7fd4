//! Starts and ends the dials that the dialer asks for, and records their results.

use std::{collections::HashMap, io, time::Duration};

use libp2p::{
    Multiaddr, PeerId,
    core::transport::TransportError,
    swarm::{
        ConnectionId, DialError,
        dial_opts::{DialOpts, PeerCondition},
    },
};

use super::Driver;
use crate::entropy;
use crate::network::bucket::TokenBucket;
use crate::network::handle::Transport;
use crate::network::reachability::{AddressError, DialFailure};
use crate::network::refused::RefusalReason;
use crate::tasks::time::Instant;

const LOG_TARGET: &str = "netabase::network::driver";

/// A peer that closes a connection sooner after the handshake has refused this node.
const HANG_UP_WITHIN: Duration = Duration::from_secs(1);
/// The failures that are logged at the level info, at once and then per second. Discovery can name any number of peers.
const LOGGED_BURST: u32 = 64;
const LOGGED_PER_SECOND: u32 = 1;
/// Between two dials, a resting client waits for this part of the time for which it has tried.
const REST_PARTS: u32 = 16;
const REST_MAX: Duration = Duration::from_secs(30);

/// The dials of the dialer that are in progress. Those of relays and of hole punching are not among them.
pub(super) struct Dials {
    running: HashMap<ConnectionId, (PeerId, Vec<Multiaddr>)>,
    log_budget: TokenBucket,
    /// When a connection was last lost or asked for, and when the last dial began.
    pub(super) needed_at: Instant,
    last_at: Instant,
}

impl Dials {
    pub(super) fn new(now: Instant) -> Self {
        Dials {
            running: HashMap::new(),
            log_budget: TokenBucket::new(LOGGED_BURST, LOGGED_PER_SECOND, now),
            needed_at: now,
            last_at: now,
        }
    }

    /// Returns whether this was a dial of the dialer.
    fn end(&mut self, connection: ConnectionId) -> bool {
        self.running.remove(&connection).is_some()
    }
}

impl Driver {
    pub(super) fn next_dial(&self) -> Option<Instant> {
        let due = self.dialer.next_due().filter(|_| !self.directory.is_paused())?;
        let Dials { needed_at, last_at, .. } = self.dials;
        let rest = (last_at.saturating_duration_since(needed_at) / REST_PARTS).min(REST_MAX);
        Some(if self.directory.limits.is_resting { due.max(last_at + rest) } else { due })
    }

    /// Ends all connections and dials. New dials begin at once, or after the pause.
    pub(super) fn start_over(&mut self) {
        self.directory.remove_connections();
        for peer in self.directory.nodes() {
            // This also aborts the dials.
            let _ = self.swarm.disconnect_peer_id(peer);
            self.note_change(peer);
        }
        self.dialled.clear();

        let now = Instant::now();
        self.dials = Dials::new(now);
        self.dialer.start_over(now);
    }

    pub(super) fn dial(&mut self) {
        let now = Instant::now();
        self.dials.last_at = now;
        if let Some(peer) = self.dialer.take_overdue(now, entropy::fraction()) {
            self.give_up(peer);
        }

        for peer in self.directory.handshakes.peers() {
            self.dialer.on_handshake_open(peer, now);
        }
        while let Some((peer, addresses)) = self.dialer.take_due(now, entropy::fraction()) {
            // Uses a new port instead of the listening port, which is the default of libp2p: else two nodes that dial
            // each other could collide on the same pair of addresses. Dials even if the peer is connected: a dead
            // connection may take long to close and must not block a new one.
            let opts = DialOpts::peer_id(peer)
                .condition(PeerCondition::Always)
                .addresses(addresses.clone())
                .allocate_new_port()
                .build();
            let connection = opts.connection_id();
            self.dials.running.insert(connection, (peer, addresses));
            if let Err(error) = self.swarm.dial(opts) {
                self.on_dial_error(peer, connection, &error);
            }
        }
    }

    fn give_up(&mut self, peer: PeerId) {
        for (_, (_, addresses)) in self.dials.running.extract_if(|_, (dialled, _)| *dialled == peer) {
            self.directory.dial_results.on_given_up(peer, &addresses);
        }
        if !self.swarm.is_connected(&peer) {
            // This also aborts the dials. The error only says that there was no connection.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Records a new connection, with the errors at the other addresses. Returns whether the dialer has asked for it.
    pub(super) fn on_dial_answered(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        errors: &[(Multiaddr, TransportError<io::Error>)],
    ) -> bool {
        let is_of_dialer = self.dials.end(connection);
        if is_of_dialer {
            self.directory.dial_results.on_answered(peer, AddressError::of_all(errors), Instant::now());
        }
        is_of_dialer
    }

    /// The peer has closed a connection that this node has dialled at this address.
    pub(super) fn on_dialled_closed(&mut self, peer: PeerId, address: &Multiaddr) {
        let results = &self.directory.dial_results;
        let is_young = results.answered_at(peer).is_some_and(|at| at.elapsed() < HANG_UP_WITHIN);
        if is_young && !self.directory.has_connection(peer) {
            // A refused device keeps resting.
            results.on_hung_up(peer, address);
        } else {
            self.dials.needed_at = Instant::now();
        }
    }

    pub(super) fn on_dial_error(&mut self, peer: PeerId, connection: ConnectionId, error: &DialError) {
        tracing::debug!(target: LOG_TARGET, %peer, %error, "a dial failed");
        if !self.dials.end(connection) {
            return;
        }
        let errors = AddressError::of_dial(error);

        // A connected peer has the key.
        let is_absent = !self.directory.has_connection(peer);
        let has_other_key = errors.iter().any(|error| error.cause == DialFailure::OtherKey);
        if self.directory.is_private && is_absent && has_other_key {
            if self.dialer.on_stranger(peer, Instant::now()) {
                return;
            }
            self.report_other_key(peer);
        }

        self.dialer.on_dial_failed(peer, Instant::now(), entropy::fraction());
        // Without errors, the dial has ended on this node.
        if !errors.is_empty() {
            let new_errors = self.directory.dial_results.on_failed(peer, errors);
            new_errors.iter().filter(|_| is_absent).for_each(|error| self.log_failure(peer, error));
        }
    }

    fn report_other_key(&self, peer: PeerId) {
        let refused = self.directory.refusals().count(RefusalReason::Stranger);
        if refused.is_power_of_two() {
            tracing::warn!(
                target: LOG_TARGET,
                %peer, refused, "the peer has another key: compare the keys of both nodes"
            );
        }
    }

    fn log_failure(&mut self, peer: PeerId, AddressError { address, cause }: &AddressError) {
        if self.dials.log_budget.take(Instant::now()).is_ok() {
            tracing::info!(target: LOG_TARGET, %peer, %address, %cause, "cannot connect: still trying");
        }
    }
}
