//! Detects that a connection is slow and not dead: a message is crossing it, and everything else waits behind that message.
//!
//! ```text
//! sender ── a part of a message ─▶ receiver: records it (`Metered`, `Substream`)
//! sender: records it ◀── receipt ─ receiver
//! ```
//! Only parts of messages count. Heartbeats and pings arrive whole, so they do not hide a peer that has stopped answering.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libp2p::PeerId;

use crate::sync::lock;
use crate::tasks::time::Instant;

/// The progress of the messages on one connection, in both directions.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    moved_at: Mutex<Option<Instant>>,
    steps: AtomicU64,
    needs_receipt: AtomicBool,
}

impl Transfer {
    /// Records that a part of a message has arrived.
    pub(super) fn on_part(&self) {
        self.needs_receipt.store(true, Ordering::Relaxed);
        self.on_receipt();
    }

    /// Records that a part of a message has arrived at the peer.
    pub(super) fn on_receipt(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
        *lock(&self.moved_at) = Some(Instant::now());
    }

    /// Returns whether a part has arrived since the last call.
    pub(super) fn take_needs_receipt(&self) -> bool {
        self.needs_receipt.swap(false, Ordering::Relaxed)
    }

    /// Returns a number that grows with each part and each receipt.
    pub(super) fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    /// Returns the time of the last part or receipt.
    pub(super) fn moved_at(&self) -> Option<Instant> {
        *lock(&self.moved_at)
    }

    pub(super) fn has_moved_within(&self, time: Duration, now: Instant) -> bool {
        self.moved_at().is_some_and(|at| now.saturating_duration_since(at) < time)
    }
}

/// Passes the [`Transfer`] of each connection from its handshake to its handler, since libp2p has no way to do so.
#[derive(Debug, Default)]
pub(super) struct NewTransfers(Mutex<Vec<(PeerId, Weak<Transfer>)>>);

impl NewTransfers {
    pub(super) fn add(&self, peer: PeerId, transfer: &Arc<Transfer>) {
        let mut new = lock(&self.0);
        new.retain(|(_, transfer)| transfer.strong_count() > 0);
        new.push((peer, Arc::downgrade(transfer)));
    }

    /// Returns that of the oldest handshake with this peer. QUIC has none, and needs none: its streams get each packet at once.
    pub(super) fn take(&self, peer: PeerId) -> Arc<Transfer> {
        let mut new = lock(&self.0);
        new.extract_if(.., |(of, _)| *of == peer).find_map(|(_, transfer)| transfer.upgrade()).unwrap_or_default()
    }
}
