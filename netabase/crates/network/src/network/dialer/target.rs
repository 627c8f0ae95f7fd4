//! One peer that the dialer keeps connected: when it is due, and its dials in progress.

use std::{collections::VecDeque, time::Duration};

use libp2p::Multiaddr;

use crate::tasks::time::Instant;

/// If a dial has no result after this time, another one starts next to it. The kernel repeats its first packet only
/// after one, three and seven seconds, and the peer may be reachable long before.
pub(super) const PARALLEL_DIAL_AFTER: Duration = Duration::from_millis(500);
/// The longest pause before a found peer is dialled again. A peer that starts again dials this node itself.
const FOUND_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause before a found peer is dialled again whose handshake has shown that it belongs to another network.
const STRANGER_PAUSE: Duration = Duration::from_secs(600);

/// How long a dial keeps its sockets while other peers wait. Up to 40% are added, so that the turns end at different times.
const TURN_MIN: Duration = Duration::from_millis(500);
/// A handshake takes three round trips.
const TURN_ROUND_TRIPS: u32 = 4;
/// The share of the dials that are never given up. They reach a distant peer whose round trip is not known yet, and they report
/// the failure of each address.
const FULL_DIALS: f64 = 1.0 / 32.0;
/// For this time after its last connection, a peer is likely to answer.
const RECENT: Duration = Duration::from_secs(60);
/// Such a peer counts as having waited this much longer, which puts it in front of a hundred absent ones.
const HEAD_START: Duration = Duration::from_secs(4);

/// The pause after a failed dial doubles from `min` to `max`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pauses {
    pub(super) min: Duration,
    pub(super) max: Duration,
}

#[derive(Debug)]
pub(super) struct Target {
    /// Empty for a found peer.
    addresses: Vec<Multiaddr>,
    state: State,
    /// The oldest one first.
    dials: VecDeque<Dial>,
    pauses: Pauses,
    /// The pause after the next failure.
    pause: Duration,
    /// Also true while that connection is silent.
    has_connection: bool,
    connected_at: Option<Instant>,
    /// Whether it has an address at which no dial has failed yet.
    is_untried: bool,
    /// Zero until it is measured.
    round_trip: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Absent { due: Instant },
    Dialing { again: Instant },
    Connected { since: Instant },
}

#[derive(Debug)]
struct Dial {
    sockets: usize,
    /// From then on, it may be given up. `None` if it always runs to its end.
    turn_end: Option<Instant>,
}

impl Target {
    /// Creates a found peer that is due now.
    pub(super) fn new(pauses: Pauses, now: Instant) -> Self {
        Target {
            addresses: Vec::new(),
            state: State::Absent { due: now },
            dials: VecDeque::new(),
            pauses,
            pause: pauses.min,
            has_connection: false,
            connected_at: None,
            is_untried: false,
            round_trip: Duration::ZERO,
        }
    }

    pub(super) fn addresses(&self) -> &[Multiaddr] {
        &self.addresses
    }

    pub(super) fn set_addresses(&mut self, addresses: Vec<Multiaddr>, now: Instant) {
        if addresses.iter().any(|address| !self.addresses.contains(address)) {
            self.is_untried = true;
            self.dial_by(now);
        }
        self.addresses = addresses;
    }

    /// The peer has started again, perhaps with another key.
    #[cfg(any(feature = "discovery", feature = "nat"))]
    pub(super) fn on_found_elsewhere(&mut self, now: Instant) {
        // A stranger stays at a low rate, however often it changes its ports.
        let was_connected = self.is_recent(now);
        self.dial_by(if was_connected { now + self.pauses.max } else { now + FOUND_PAUSE_MAX });
    }

    fn dial_by(&mut self, latest: Instant) {
        if let State::Absent { due } = &mut self.state {
            *due = latest.min(*due);
        }
    }

    pub(super) fn is_found(&self) -> bool {
        self.addresses.is_empty()
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.connected_at.is_some_and(|at| now.saturating_duration_since(at) < RECENT)
    }

    /// Returns whether the peer is likely to answer.
    pub(super) fn is_likely(&self, now: Instant) -> bool {
        self.is_untried || self.is_recent(now)
    }

    /// Returns the number of dials in progress.
    pub(super) fn dials(&self) -> usize {
        self.dials.len()
    }

    pub(super) fn sockets(&self) -> usize {
        self.dials.iter().map(|dial| dial.sockets).sum()
    }

    /// Returns the time of the next dial if nothing changes. `None` while the peer is connected, and while a found peer is
    /// being dialled.
    pub(super) fn due(&self) -> Option<Instant> {
        match self.state {
            State::Absent { due } => Some(due),
            State::Dialing { .. } if self.is_found() => None,
            State::Dialing { again } => Some(again),
            State::Connected { .. } => None,
        }
    }

    /// Of the peers that are due, the one with the greatest result is dialled first.
    pub(super) fn urgency(&self, now: Instant) -> Duration {
        let waited = self.due().map_or(Duration::ZERO, |due| now.saturating_duration_since(due));
        if self.is_likely(now) { waited + HEAD_START } else { waited }
    }

    /// Returns the time from which its dials may be given up. libp2p can only end them together with all connections of the peer.
    pub(super) fn turn_end(&self) -> Option<Instant> {
        self.dials.front().filter(|_| !self.has_connection)?.turn_end
    }

    pub(super) fn begin_dial(&mut self, sockets: usize, now: Instant, jitter: f64) {
        let turn = TURN_MIN.max(TURN_ROUND_TRIPS * self.round_trip).mul_f64(1.0 + 0.4 * jitter);
        let turn_end = (jitter < 1.0 - FULL_DIALS).then(|| now + turn);
        self.dials.push_back(Dial { sockets, turn_end });
        self.state = State::Dialing { again: now + PARALLEL_DIAL_AFTER.max(2 * self.round_trip) };
    }

    pub(super) fn on_handshake_open(&mut self, now: Instant) {
        if let State::Dialing { again } = &mut self.state {
            *again = now + PARALLEL_DIAL_AFTER;
        }
    }

    pub(super) fn end_dial(&mut self) {
        self.dials.pop_front();
    }

    pub(super) fn on_dial_failed(&mut self, now: Instant, jitter: f64) {
        self.end_dial();
        self.is_untried = false;
        if matches!(self.state, State::Dialing { .. }) && self.dials.is_empty() {
            self.postpone(now, jitter);
        }
    }

    pub(super) fn give_up(&mut self, now: Instant, jitter: f64) {
        self.dials.clear();
        self.on_dial_failed(now, jitter);
    }

    pub(super) fn start_over(&mut self, now: Instant) {
        self.dials.clear();
        self.has_connection = false;
        self.pause = self.pauses.min;
        self.state = State::Absent { due: now };
    }

    pub(super) fn on_stranger(&mut self, now: Instant) {
        self.end_dial();
        self.state = State::Absent { due: now + STRANGER_PAUSE };
    }

    pub(super) fn on_connected(&mut self, now: Instant) {
        self.has_connection = true;
        self.connected_at = Some(now);
        if !matches!(self.state, State::Connected { .. }) {
            self.state = State::Connected { since: now };
        }
    }

    pub(super) fn on_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip;
    }

    pub(super) fn on_silent(&mut self, now: Instant) {
        if let State::Connected { .. } = self.state {
            self.state = State::Absent { due: now };
        }
    }

    /// A short connection counts as a failed dial, so that a peer that accepts and hangs up is not dialled in a busy loop.
    pub(super) fn on_disconnected(&mut self, now: Instant, jitter: f64) {
        self.has_connection = false;
        if let State::Connected { since } = self.state {
            if now.duration_since(since) >= self.pauses.max {
                self.pause = self.pauses.min;
            }
            self.postpone(now, jitter);
        }
    }

    /// Schedules the next dial after the pause plus up to half of it. The jitter keeps two nodes from dialling each
    /// other in step.
    fn postpone(&mut self, now: Instant, jitter: f64) {
        let pause_max = if self.is_found() { FOUND_PAUSE_MAX } else { self.pauses.max };
        self.state = State::Absent { due: now + self.pause.mul_f64(1.0 + jitter / 2.0) };
        self.pause = (2 * self.pause).min(pause_max);
    }
}
