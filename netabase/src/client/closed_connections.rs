//! Detects members that accept the connections of this client, and close them before any answer.
//!
//! That is how they treat an identity that they do not admit, such as that of a revoked invite.

use std::time::Duration;

use crate::tasks::time::Instant;

/// Fewer connections may end because a member restarts.
const SUSPICIOUS_COUNT: u32 = 5;
/// After this time without a new connection, the members count as unreachable again. A resting copy dials every 30 s.
const KEPT_TIME: Duration = Duration::from_secs(45);

/// The connections since a member has last accepted this client.
#[derive(Debug, Default)]
pub(super) struct ClosedConnections {
    count: u32,
    kept_until: Option<Instant>,
}

impl ClosedConnections {
    pub(super) fn on_connection(&mut self, now: Instant) {
        self.count = self.recent(now).saturating_add(1);
        self.kept_until = Some(now + KEPT_TIME);
    }

    pub(super) fn clear(&mut self) {
        *self = ClosedConnections::default();
    }

    /// Returns whether members have closed several connections in a row.
    pub(super) fn is_suspicious(&self, now: Instant, members: usize) -> bool {
        // Each member has had one connection that may still be open.
        let closed = self.recent(now).saturating_sub(u32::try_from(members).unwrap_or(u32::MAX));
        closed >= SUSPICIOUS_COUNT
    }

    fn recent(&self, now: Instant) -> u32 {
        if self.kept_until.is_some_and(|until| now < until) { self.count } else { 0 }
    }
}
