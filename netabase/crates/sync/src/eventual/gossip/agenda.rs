//! Which peers need a visit, and when. Each peer has its own pauses, so a failing one delays no other.

use std::collections::BTreeMap;

use libp2p::PeerId;

use crate::eventual::fetch_error::FetchError;
use crate::eventual::fetcher::{FETCH_INTERVAL, FETCH_PAUSE, Fetched};
use crate::eventual::full_copy::rest_after;
use crate::tasks::time::Instant;

/// The reason for a visit. Each one includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Compare,
    /// A request of the peer has shown a difference.
    Fetch,
    /// The last fetch has ended with its turn.
    Continue,
}

/// Has an entry for each connected peer.
#[derive(Debug, Default)]
pub(super) struct Agenda(BTreeMap<PeerId, Entry>);

#[derive(Debug, Default)]
struct Entry {
    need: Option<Need>,
    is_visited: bool,
    /// The earliest times of the next visit. A fetch waits less, since the peer has just sent a request.
    compare_at: Option<Instant>,
    fetch_at: Option<Instant>,
    failing_since: Option<Instant>,
}

impl Entry {
    fn is_waiting(&self) -> bool {
        self.need.is_some() && !self.is_visited
    }

    fn paused_until(&self) -> Option<Instant> {
        if self.need == Some(Need::Compare) { self.compare_at } else { self.fetch_at }
    }
}

impl Agenda {
    pub(super) fn add(&mut self, peer: PeerId, need: Need) {
        let entry = self.0.entry(peer).or_default();
        entry.need = entry.need.max(Some(need));
    }

    /// Ends the pauses of a peer: it may have another program now, or a link that works.
    pub(super) fn on_connected(&mut self, peer: PeerId) {
        let entry = self.0.entry(peer).or_default();
        *entry = Entry { need: entry.need, is_visited: entry.is_visited, ..Entry::default() };
        self.add(peer, Need::Compare);
    }

    pub(super) fn retain(&mut self, is_connected: impl Fn(PeerId) -> bool) {
        self.0.retain(|peer, entry| entry.is_visited || is_connected(*peer));
    }

    /// Returns the visits that begin now. Each must end with `on_visited`.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<(PeerId, Need)> {
        let mut due = Vec::new();
        for (peer, entry) in &mut self.0 {
            if entry.is_waiting() && entry.paused_until() <= Some(now) {
                entry.is_visited = true;
                due.extend(entry.need.take().map(|need| (*peer, need)));
            }
        }
        due
    }

    /// Returns the end of the first pause that delays a visit.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.values().filter(|entry| entry.is_waiting()).filter_map(Entry::paused_until).min()
    }

    pub(super) fn on_visited(&mut self, peer: PeerId, fetched: &Result<Fetched, FetchError>, now: Instant) {
        let entry = self.0.entry(peer).or_default();
        let failing_since = entry.failing_since.unwrap_or(now);
        *entry = Entry { need: entry.need, ..Entry::default() };

        match fetched {
            Ok(Fetched::All) => {}
            Ok(Fetched::Part) => entry.need = Some(Need::Continue),
            Err(FetchError::Known) => entry.compare_at = Some(now + FETCH_PAUSE),
            Err(FetchError::Refused(_) | FetchError::OtherSchema { .. }) => {
                entry.compare_at = Some(now + FETCH_PAUSE);
                entry.fetch_at = entry.compare_at;
            }
            // The peer does not announce its writes a second time, so this node must retry.
            Err(_) => {
                entry.need.get_or_insert(Need::Compare);
                entry.failing_since = Some(failing_since);
                entry.compare_at = Some(now + rest_after(now - failing_since).max(FETCH_INTERVAL));
                entry.fetch_at = Some(now + FETCH_INTERVAL);
            }
        }
    }
}
