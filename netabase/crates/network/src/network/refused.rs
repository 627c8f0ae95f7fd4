//! Counters of what this node refused, by reason.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// The number of refusals since this node started, by reason. The counters never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Refused {
    /// Connections of peers that do not belong to this cluster. They are closed right after the handshake, which
    /// reveals the peer id. In a private network: handshakes with peers that have another key, in both directions.
    pub strangers: u64,
    /// Connections from an address with too many strangers. They are refused before the handshake.
    pub barred: u64,
    /// Connections over the limit of one peer or of all clients, connections of peers that reconnect too often, and
    /// incoming connections while too many handshakes are in progress.
    pub connections: u64,
    /// Connections closed because the peer opened streams too often. If a peer has too many streams at the same time,
    /// the multiplexer closes the connection itself, which is not counted.
    pub streams: u64,
    /// Connections closed because the peer announced a message over the size limit.
    pub too_large: u64,
    /// Requests that were delayed or refused because the peer sent too many.
    pub too_fast: u64,
    /// Messages that cannot be decoded, or that break the protocol.
    pub malformed: u64,
    /// Messages of another cluster, of another epoch, or for an earlier directory of this node. A few are normal when
    /// the members change.
    pub foreign: u64,
    /// Connections closed because a client or the holder of an invite used a channel that only members may use.
    pub not_allowed: u64,
    /// Connections closed because the peer did not read its answers.
    pub slow_readers: u64,
    /// Connections with a node, client or tool whose release of Netabase has another protocol, such as 0.1. The log names the peer.
    pub other_protocol: u64,
}

/// Why something was refused; see the fields of [`Refused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    Stranger,
    Barred,
    Connections,
    Streams,
    TooLarge,
    TooFast,
    Malformed,
    Foreign,
    NotAllowed,
    SlowReader,
    OtherProtocol,
}

const REASONS: usize = RefusalReason::OtherProtocol as usize + 1;

/// Counts refusals by reason.
#[derive(Debug, Default)]
pub struct RefusalCounters {
    totals: [AtomicU64; REASONS],
    counted: Notify,
}

impl RefusalCounters {
    /// Counts a refusal and returns the new total for this reason.
    pub fn count(&self, reason: RefusalReason) -> u64 {
        let total = self.totals[reason as usize].fetch_add(1, Ordering::Relaxed) + 1;
        self.counted.notify_one();
        total
    }

    /// Resolves if a refusal was counted since the last call. Only one task may wait.
    pub async fn changed(&self) {
        self.counted.notified().await;
    }

    pub fn of(&self, reason: RefusalReason) -> u64 {
        self.totals[reason as usize].load(Ordering::Relaxed)
    }

    pub fn all(&self) -> Refused {
        Refused {
            strangers: self.of(RefusalReason::Stranger),
            barred: self.of(RefusalReason::Barred),
            connections: self.of(RefusalReason::Connections),
            streams: self.of(RefusalReason::Streams),
            too_large: self.of(RefusalReason::TooLarge),
            too_fast: self.of(RefusalReason::TooFast),
            malformed: self.of(RefusalReason::Malformed),
            foreign: self.of(RefusalReason::Foreign),
            not_allowed: self.of(RefusalReason::NotAllowed),
            slow_readers: self.of(RefusalReason::SlowReader),
            other_protocol: self.of(RefusalReason::OtherProtocol),
        }
    }
}
