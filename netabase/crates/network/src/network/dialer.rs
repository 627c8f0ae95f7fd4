//! Decides when to dial which peer. Absent peers are dialled forever, with doubling pauses. Peers that are connected
//! and answer are not dialled.
//!
//! A *found* peer is one that only discovery or a relay has named. In a private network it is dialled, too, but may be a stranger. So
//! it is dialled less often.
//!
//! A dial takes one socket per address, and keeps it for seconds if no answer comes. So absent peers take turns: while one waits for
//! sockets, the dial of another one is given up early. With 100 absent peers of four addresses, each has its turn every 4 seconds.
//!
//! It has no I/O: the driver dials. Time and jitter are arguments.

mod target;

use std::{collections::HashMap, sync::Arc, time::Duration};

use libp2p::{Multiaddr, PeerId};

use self::target::{Pauses, Target};
use super::address::ip_of;
use crate::tasks::time::Instant;

/// No dial starts while those in progress have this many sockets.
const SOCKETS_MAX: usize = 80;
/// The same for a further dial to a peer that is being dialled already.
const PARALLEL_SOCKETS_MAX: usize = SOCKETS_MAX / 2;
/// The dials to found peers that may be in progress, so that silent ones do not keep out others.
const FOUND_DIALS_MAX: usize = 16;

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

fn is_loopback(address: &Multiaddr) -> bool {
    ip_of(address).is_some_and(|ip| ip.is_loopback())
}

#[derive(Debug)]
pub(super) struct Dialer {
    pauses: Pauses,
    targets: HashMap<PeerId, Target>,
    /// Targets are dialled at these addresses, too.
    found: FoundPeers,
    /// Whether all found peers are targets.
    dials_found: bool,
}

/// What the dials in progress occupy.
#[derive(Clone, Copy)]
struct Load {
    sockets: usize,
    found_dials: usize,
}

impl Load {
    fn has_room_for(self, target: &Target) -> bool {
        let sockets_max = if target.dials() > 0 { PARALLEL_SOCKETS_MAX } else { SOCKETS_MAX };
        self.sockets < sockets_max && self.allows_kind_of(target)
    }

    /// Whether the target has no dial, and lacks only the sockets for one.
    fn keeps_waiting(self, target: &Target) -> bool {
        self.sockets >= SOCKETS_MAX && target.dials() == 0 && self.allows_kind_of(target)
    }

    fn allows_kind_of(self, target: &Target) -> bool {
        !target.is_found() || self.found_dials < FOUND_DIALS_MAX
    }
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
        let pauses = Pauses { min: pause_min, max: pause_max };
        let mut dialer = Dialer { pauses, targets: HashMap::new(), found: FoundPeers::default(), dials_found: false };
        dialer.set_targets(peers, now);
        dialer
    }

    /// Replaces the peers to dial, except found ones. Those that were there before keep their state. New ones, and those with a
    /// new address, are due now.
    pub(super) fn set_targets(&mut self, peers: impl IntoIterator<Item = (PeerId, Vec<Multiaddr>)>, now: Instant) {
        let mut earlier = std::mem::take(&mut self.targets);
        for (peer, addresses) in peers.into_iter().filter(|(_, addresses)| !addresses.is_empty()) {
            let mut target = earlier.remove(&peer).unwrap_or_else(|| Target::new(self.pauses, now));
            target.set_addresses(addresses, now);
            self.targets.insert(peer, target);
        }

        for (peer, mut target) in earlier {
            if self.dials_found && self.found.contains_key(&peer) {
                target.set_addresses(Vec::new(), now);
                self.targets.insert(peer, target);
            }
        }
    }

    /// Replaces the addresses that discovery has found. `dials_all` adds a target for each found peer.
    #[cfg(any(feature = "discovery", feature = "nat"))]
    pub(super) fn set_found(&mut self, found: FoundPeers, dials_all: bool, now: Instant) {
        self.targets.retain(|peer, target| !target.is_found() || found.contains_key(peer));
        for (peer, addresses) in found.iter().filter(|_| dials_all) {
            let target = self.targets.entry(*peer).or_insert_with(|| Target::new(self.pauses, now));
            if self.found.get(peer) != Some(addresses) {
                target.on_found_elsewhere(now);
            }
        }
        (self.found, self.dials_found) = (found, dials_all);
    }

    /// All connections and dials have ended, and each peer is due now. The driver must not report the results of these dials.
    pub(super) fn start_over(&mut self, now: Instant) {
        self.targets.values_mut().for_each(|target| target.start_over(now));
    }

    /// Whether this peer is dialled when it is not connected.
    pub(super) fn is_target(&self, peer: PeerId) -> bool {
        self.targets.contains_key(&peer)
    }

    /// Returns the time at which `take_due` or `take_overdue` will have a peer.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let load = self.load();
        let dial = self.targets.values().filter(|target| load.has_room_for(target)).filter_map(Target::due).min();
        let give_up = self.next_overdue(load).map(|(at, _)| at);
        dial.into_iter().chain(give_up).min()
    }

    /// Returns a peer to dial now. The driver must report the result.
    pub(super) fn take_due(&mut self, now: Instant, jitter: f64) -> Option<(PeerId, Vec<Multiaddr>)> {
        let load = self.load();
        let is_due = |target: &Target| load.has_room_for(target) && target.due().is_some_and(|due| due <= now);
        let due = self.targets.iter_mut().filter(|(_, target)| is_due(target));
        let (peer, target) = due.max_by_key(|(_, target)| target.urgency(now))?;

        let mut addresses = self.found.get(peer).cloned().unwrap_or_default();
        let known: Vec<_> = target.addresses().iter().filter(|known| !addresses.contains(known)).cloned().collect();
        addresses.extend(known);
        // A member that listens on all interfaces also announces loopback addresses. If it runs on this machine, it dials this node.
        if load.sockets >= PARALLEL_SOCKETS_MAX && !target.is_likely(now) && !addresses.iter().all(is_loopback) {
            addresses.retain(|address| !is_loopback(address));
        }
        target.begin_dial(addresses.len(), now, jitter);
        Some((*peer, addresses))
    }

    /// Returns a peer whose dials must end now, to make room for another one. The driver must not report their results.
    pub(super) fn take_overdue(&mut self, now: Instant, jitter: f64) -> Option<PeerId> {
        let (_, peer) = self.next_overdue(self.load()).filter(|(at, _)| *at <= now)?;
        self.targets.get_mut(&peer)?.give_up(now, jitter);
        Some(peer)
    }

    /// Returns the next dial to give up, with the time from which another peer needs its sockets and may have them.
    fn next_overdue(&self, load: Load) -> Option<(Instant, PeerId)> {
        let waiting = self.targets.values().filter(|target| load.keeps_waiting(target));
        let needed_at = waiting.filter_map(Target::due).min()?;
        let (at, peer) = self.targets.iter().filter_map(|(peer, target)| Some((target.turn_end()?, *peer))).min()?;
        Some((at.max(needed_at), peer))
    }

    fn load(&self) -> Load {
        Load {
            sockets: self.targets.values().map(Target::sockets).sum(),
            found_dials: self.targets.values().filter(|target| target.is_found()).map(Target::dials).sum(),
        }
    }

    pub(super) fn on_connected(&mut self, peer: PeerId, now: Instant) {
        self.with_target(peer, |target| target.on_connected(now));
    }

    pub(super) fn on_round_trip(&mut self, peer: PeerId, round_trip: Duration) {
        self.with_target(peer, |target| target.on_round_trip(round_trip));
    }

    /// A dial has reached the machine of the peer, so no other one starts next to it.
    pub(super) fn on_handshake_open(&mut self, peer: PeerId, now: Instant) {
        self.with_target(peer, |target| target.on_handshake_open(now));
    }

    /// The peer is connected and does not answer: dials it again, next to the old connection.
    pub(super) fn on_silent(&mut self, peer: PeerId, now: Instant) {
        self.with_target(peer, |target| target.on_silent(now));
    }

    /// The last connection to the peer was closed.
    pub(super) fn on_disconnected(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        self.with_target(peer, |target| target.on_disconnected(now, jitter));
    }

    /// A dial has ended with a connection.
    pub(super) fn on_dialled(&mut self, peer: PeerId) {
        self.with_target(peer, Target::end_dial);
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        self.with_target(peer, |target| target.on_dial_failed(now, jitter));
    }

    /// The handshake with this peer has failed because it belongs to another network. Returns whether that is normal: on a
    /// local network there can be found peers of other networks.
    pub(super) fn on_stranger(&mut self, peer: PeerId, now: Instant) -> bool {
        let Some(target) = self.targets.get_mut(&peer).filter(|target| target.is_found()) else { return false };
        target.on_stranger(now);
        true
    }

    fn with_target(&mut self, peer: PeerId, change: impl FnOnce(&mut Target)) {
        if let Some(target) = self.targets.get_mut(&peer) {
            change(target);
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(feature = "discovery")]
    mod found_peers;
    mod many_absent;

    use super::target::PARALLEL_DIAL_AFTER;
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
            assert_eq!(dialer.take_due(now, 0.0).map(|(peer, _)| peer), Some(peer));
            assert!(dialer.take_due(now, 0.0).is_none(), "the peer is being dialled already");
            dialer.on_dial_failed(peer, now, 0.0);
            let due = dialer.next_due().unwrap();
            pauses.push((due - now).as_millis());
            now = due;
        }
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1000, 1000]);
        dialer.take_due(now, 0.0);
        dialer.on_dial_failed(peer, now, 1.0);
        assert_eq!(dialer.next_due(), Some(now + MAX.mul_f64(1.5)));
    }

    #[tokio::test]
    async fn an_unanswered_dial_is_repeated_in_parallel() {
        let now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        for turn in 0..3 {
            let now = now + turn * PARALLEL_DIAL_AFTER;
            assert!(dialer.take_due(now, 0.0).is_some());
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
        dialer.take_due(now, 0.0);
        dialer.on_connected(peer, now);
        let (other, addresses) = (PeerId::random(), vec!["/ip4/127.0.0.1/tcp/2".parse().unwrap()]);
        dialer.set_targets([(peer, addresses.clone()), (other, addresses.clone())], now);
        assert_eq!(dialer.take_due(now, 0.0).map(|(peer, _)| peer), Some(other), "the first one is connected");
        assert!(dialer.take_due(now, 0.0).is_none());
        dialer.on_connected(other, now);
        dialer.set_targets([(other, addresses)], now);
        dialer.on_disconnected(peer, now, 0.0);
        assert!(dialer.next_due().is_none(), "the peer is no longer a target");
    }

    #[tokio::test]
    async fn connected_peers_are_not_dialled() {
        let now = Instant::now();
        let (mut dialer, peer) = dialer(now);
        dialer.take_due(now, 0.0);
        dialer.on_connected(peer, now);
        dialer.on_dial_failed(peer, now, 0.0);
        assert!(dialer.next_due().is_none(), "the peer had connected first");
        dialer.on_disconnected(peer, now, 0.0);
        assert_eq!(dialer.next_due(), Some(now + MIN));
        let later = now + MIN;
        dialer.take_due(later, 0.0);
        dialer.on_connected(peer, later);
        dialer.on_disconnected(peer, later, 0.0);
        assert_eq!(dialer.next_due(), Some(later + 2 * MIN), "the connection was short");
        dialer.on_connected(peer, later);
        dialer.on_disconnected(peer, later + MAX, 0.0);
        assert_eq!(dialer.next_due(), Some(later + MAX + MIN), "the connection was long");
    }
}
