//! Decides when to dial which peer. Absent peers are dialled forever, with doubling pauses. Peers that are connected
//! and answer are not dialled.
//!
//! A *found* peer is one that only discovery or a relay has named. In a private network it is dialled, too, but may be a stranger. So
//! it is dialled less often.
//!
//! It has no I/O: the driver dials. Time and jitter are arguments.

use std::{collections::HashMap, sync::Arc, time::Duration};

use libp2p::{Multiaddr, PeerId};

use crate::tasks::time::Instant;

/// If a dial has no result after this time, another one starts next to it. The kernel repeats its first packet only
/// after one, three and seven seconds, and the peer may be reachable long before.
const PARALLEL_DIAL_AFTER: Duration = Duration::from_millis(500);
/// The longest pause before a found peer is dialled again. A peer that starts again dials this node itself.
const FOUND_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause before a found peer is dialled again whose handshake has shown that it belongs to another network.
const STRANGER_PAUSE: Duration = Duration::from_secs(600);
/// The dials to found peers that may be in progress, so that silent ones do not keep out others.
const FOUND_DIALS_MAX: u32 = 16;

/// The addresses at which discovery has found peers.
pub(super) type FoundPeers = Arc<HashMap<PeerId, Vec<Multiaddr>>>;

/// Joins the results of several kinds of discovery.
#[cfg(any(feature = "discovery", feature = "nat"))]
pub(super) fn merge_found<'a>(results: impl IntoIterator<Item = &'a FoundPeers>) -> FoundPeers {
    let mut peers: HashMap<PeerId, Vec<Multiaddr>> = HashMap::new();
    for (peer, addresses) in results.into_iter().flat_map(|found| found.iter()) {
        let known = peers.entry(*peer).or_default();
        let added: Vec<_> = addresses.iter().filter(|address| !known.contains(address)).cloned().collect();
        known.extend(added);
    }
    Arc::new(peers)
}

#[derive(Debug)]
pub(super) struct Dialer {
    pause_min: Duration,
    pause_max: Duration,
    targets: HashMap<PeerId, Target>,
    /// Targets are dialled at these addresses, too.
    found: FoundPeers,
    /// Whether all found peers are targets.
    dials_found: bool,
}

#[derive(Debug)]
struct Target {
    /// Empty for a found peer.
    addresses: Vec<Multiaddr>,
    state: State,
    /// The number of dials that are in progress.
    pending: u32,
    /// The pause after the next failure.
    pause: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Absent { due: Instant },
    Dialing { again: Instant },
    Connected { since: Instant },
}

impl Dialer {
    /// Creates a dialer to which all peers are due now. Peers without an address are never dialled; they can only
    /// connect to this node.
    pub(super) fn new(
        peers: impl IntoIterator<Item = (PeerId, Vec<Multiaddr>)>,
        pause_min: Duration,
        pause_max: Duration,
        now: Instant,
    ) -> Self {
        let (targets, found) = (HashMap::new(), FoundPeers::default());
        let mut dialer = Dialer { pause_min, pause_max, targets, found, dials_found: false };
        dialer.set_targets(peers, now);
        dialer
    }

    /// Replaces the peers to dial, except found ones. Those that were there before keep their state. New ones, and those with a
    /// new address, are due now.
    pub(super) fn set_targets(&mut self, peers: impl IntoIterator<Item = (PeerId, Vec<Multiaddr>)>, now: Instant) {
        let mut known = std::mem::take(&mut self.targets);
        let target = |(peer, addresses): (PeerId, Vec<Multiaddr>)| {
            let mut target = known.remove(&peer).unwrap_or_else(|| Target::new(self.pause_min, now));
            if let State::Absent { due } = &mut target.state
                && addresses.iter().any(|address| !target.addresses.contains(address))
            {
                *due = now.min(*due);
            }
            (peer, Target { addresses, ..target })
        };
        self.targets = peers.into_iter().filter(|(_, addresses)| !addresses.is_empty()).map(target).collect();
        let found = known.into_iter().filter(|(peer, _)| self.dials_found && self.found.contains_key(peer));
        self.targets.extend(found.map(|(peer, target)| (peer, Target { addresses: Vec::new(), ..target })));
    }

    /// Replaces the addresses that discovery has found. `dials_all` adds a target for each found peer.
    #[cfg(any(feature = "discovery", feature = "nat"))]
    pub(super) fn set_found(&mut self, found: FoundPeers, dials_all: bool, now: Instant) {
        self.targets.retain(|peer, target| !target.is_found() || found.contains_key(peer));
        for (peer, addresses) in found.iter().filter(|_| dials_all) {
            let target = self.targets.entry(*peer).or_insert_with(|| Target::new(self.pause_min, now));
            // The peer has started again, perhaps with another key.
            if let State::Absent { due } = &mut target.state
                && self.found.get(peer) != Some(addresses)
            {
                *due = (*due).min(now + FOUND_PAUSE_MAX);
            }
        }
        (self.found, self.dials_found) = (found, dials_all);
    }

    /// Whether this peer is dialled when it is not connected.
    pub(super) fn is_target(&self, peer: PeerId) -> bool {
        self.targets.contains_key(&peer)
    }

    /// Returns the time at which `take_due` will have a peer.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let may_dial = self.may_dial();
        self.targets.values().filter(|target| may_dial(target)).filter_map(Target::due).min()
    }

    /// Returns a peer to dial now. The driver must report the result.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<(PeerId, Vec<Multiaddr>)> {
        let may_dial = self.may_dial();
        let is_due = |target: &Target| may_dial(target) && target.due().is_some_and(|due| due <= now);
        // The one that has waited the longest, so that silent peers do not keep out others.
        let due = self.targets.iter_mut().filter(|(_, target)| is_due(target));
        let (peer, target) = due.min_by_key(|(_, target)| target.due())?;
        target.state = State::Dialing { again: now + PARALLEL_DIAL_AFTER };
        target.pending += 1;
        let found = self.found.get(peer).into_iter().flatten();
        Some((*peer, found.chain(&target.addresses).cloned().collect()))
    }

    /// Returns whether a target may be dialled now, as far as the number of dials is concerned.
    fn may_dial(&self) -> impl Fn(&Target) -> bool + use<> {
        let found_dials: u32 =
            self.targets.values().filter(|target| target.is_found()).map(|target| target.pending).sum();
        move |target| !target.is_found() || found_dials < FOUND_DIALS_MAX
    }

    pub(super) fn on_connected(&mut self, peer: PeerId, now: Instant) {
        if let Some(target) = self.targets.get_mut(&peer)
            && !matches!(target.state, State::Connected { .. })
        {
            target.state = State::Connected { since: now };
        }
    }

    /// The peer is connected and does not answer: dials it again, next to the old connection.
    pub(super) fn on_silent(&mut self, peer: PeerId, now: Instant) {
        if let Some(target) = self.targets.get_mut(&peer)
            && let State::Connected { .. } = target.state
        {
            target.state = State::Absent { due: now };
        }
    }

    /// The last connection to the peer was closed. If it was short, it counts as a failed dial, so that a peer that
    /// accepts and hangs up is not dialled in a busy loop.
    pub(super) fn on_disconnected(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        if let Some(target) = self.targets.get_mut(&peer)
            && let State::Connected { since } = target.state
        {
            if now.duration_since(since) >= self.pause_max {
                target.pause = self.pause_min;
            }
            target.postpone(now, jitter, self.pause_max);
        }
    }

    /// A dial has ended, with or without a connection.
    pub(super) fn on_dialled(&mut self, peer: PeerId) {
        if let Some(target) = self.targets.get_mut(&peer) {
            target.pending = target.pending.saturating_sub(1);
        }
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        self.on_dialled(peer);
        if let Some(target) = self.targets.get_mut(&peer)
            && let State::Dialing { .. } = target.state
            && target.pending == 0
        {
            target.postpone(now, jitter, self.pause_max);
        }
    }

    /// The handshake with this peer has failed because it belongs to another network. Returns whether that is normal: on a
    /// local network there can be found peers of other networks.
    pub(super) fn on_stranger(&mut self, peer: PeerId, now: Instant) -> bool {
        let Some(target) = self.targets.get_mut(&peer).filter(|target| target.is_found()) else { return false };
        target.pending = target.pending.saturating_sub(1);
        target.state = State::Absent { due: now + STRANGER_PAUSE };
        true
    }
}

impl Target {
    /// Creates a found peer that is due now.
    fn new(pause: Duration, now: Instant) -> Self {
        Target { addresses: Vec::new(), state: State::Absent { due: now }, pending: 0, pause }
    }

    fn is_found(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Returns the time of the next dial if nothing changes. `None` while the peer is connected, and while a found peer is
    /// being dialled.
    fn due(&self) -> Option<Instant> {
        match self.state {
            State::Absent { due } => Some(due),
            State::Dialing { .. } if self.is_found() => None,
            State::Dialing { again } => Some(again),
            State::Connected { .. } => None,
        }
    }

    /// Schedules the next dial after the pause plus up to half of it. The jitter keeps two nodes from dialling each
    /// other in step.
    fn postpone(&mut self, now: Instant, jitter: f64, pause_max: Duration) {
        let pause_max = if self.is_found() { FOUND_PAUSE_MAX } else { pause_max };
        self.state = State::Absent { due: now + self.pause.mul_f64(1.0 + jitter / 2.0) };
        self.pause = (2 * self.pause).min(pause_max);
    }
}

#[cfg(test)]
mod tests {
    #[cfg(feature = "discovery")]
    mod found_peers;

    use super::*;

    const MIN: Duration = Duration::from_millis(50);
    const MAX: Duration = Duration::from_secs(1);

    fn dialer(now: Instant) -> (Dialer, PeerId) {
        let (peer, silent) = (PeerId::random(), PeerId::random());
        let addresses = vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()];
        (Dialer::new([(peer, addresses), (silent, Vec::new())], MIN, MAX, now), peer)
    }

    #[tokio::test]
    async fn pauses_double_up_to_the_maximum() {
        let mut now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        let mut pauses = Vec::new();
        for _ in 0..7 {
            assert_eq!(dialer.take_due(now).map(|(peer, _)| peer), Some(peer));
            assert!(dialer.take_due(now).is_none(), "the peer is being dialled already");
            dialer.on_dial_failed(peer, now, 0.0);
            let due = dialer.next_due().unwrap();
            pauses.push((due - now).as_millis());
            now = due;
        }
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1000, 1000]);
        dialer.take_due(now);
        dialer.on_dial_failed(peer, now, 1.0);
        assert_eq!(dialer.next_due(), Some(now + MAX.mul_f64(1.5)));
    }

    #[tokio::test]
    async fn an_unanswered_dial_is_repeated_in_parallel() {
        let now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        for turn in 0..3 {
            let now = now + turn * PARALLEL_DIAL_AFTER;
            assert!(dialer.take_due(now).is_some());
            assert_eq!(dialer.next_due(), Some(now + PARALLEL_DIAL_AFTER));
        }
        let later = now + 3 * PARALLEL_DIAL_AFTER;
        dialer.on_dial_failed(peer, later, 0.0);
        dialer.on_dial_failed(peer, later, 0.0);
        assert_eq!(dialer.next_due(), Some(later), "one dial is still in progress");
        dialer.on_dial_failed(peer, later, 0.0);
        assert_eq!(dialer.next_due(), Some(later + MIN));
        dialer.on_connected(peer, later);
        assert_eq!(dialer.next_due(), None);
        dialer.on_silent(peer, later);
        assert_eq!(dialer.next_due(), Some(later));
        dialer.on_connected(peer, later);
        assert_eq!(dialer.next_due(), None, "the peer answers again");
    }

    #[tokio::test]
    async fn remaining_targets_keep_their_state() {
        let now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        dialer.take_due(now);
        dialer.on_connected(peer, now);
        let (other, addresses) = (PeerId::random(), vec!["/ip4/127.0.0.1/tcp/2".parse().unwrap()]);
        dialer.set_targets([(peer, addresses.clone()), (other, addresses.clone())], now);
        assert_eq!(dialer.take_due(now).map(|(peer, _)| peer), Some(other), "the first one is connected");
        assert!(dialer.take_due(now).is_none());
        dialer.on_connected(other, now);
        dialer.set_targets([(other, addresses)], now);
        dialer.on_disconnected(peer, now, 0.0);
        assert!(dialer.next_due().is_none(), "the peer is no longer a target");
    }

    #[tokio::test]
    async fn connected_peers_are_not_dialled() {
        let now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        dialer.take_due(now);
        dialer.on_connected(peer, now);
        dialer.on_dial_failed(peer, now, 0.0);
        assert!(dialer.next_due().is_none(), "the peer had connected first");
        dialer.on_disconnected(peer, now, 0.0);
        assert_eq!(dialer.next_due(), Some(now + MIN));
        let later = now + MIN;
        dialer.take_due(later);
        dialer.on_connected(peer, later);
        dialer.on_disconnected(peer, later, 0.0);
        assert_eq!(dialer.next_due(), Some(later + 2 * MIN), "the connection was short");
        dialer.on_connected(peer, later);
        dialer.on_disconnected(peer, later + MAX, 0.0);
        assert_eq!(dialer.next_due(), Some(later + MAX + MIN), "the connection was long");
    }
}
