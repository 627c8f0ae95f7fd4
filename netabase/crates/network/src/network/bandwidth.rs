//! Paces the bytes of a link in tests.

use std::time::Duration;

use tokio::time::Instant;

/// Timers are late. A link makes up for this much.
const CATCH_UP: Duration = Duration::from_millis(10);

/// One direction of a link.
#[derive(Debug, Default)]
pub struct Pacer {
    free_at: Option<Instant>,
}

impl Pacer {
    /// The greatest number of bytes that arrive together: the payload of a TCP packet on Ethernet.
    pub const PIECE_BYTES: usize = 1_448;

    /// Returns when these bytes have crossed the link, after all earlier ones.
    pub fn send(&mut self, bytes: usize, bytes_per_second: u64) -> Instant {
        let now = Instant::now();
        let start = self.free_at.filter(|free_at| *free_at + CATCH_UP >= now).unwrap_or(now);
        *self.free_at.insert(start + Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64))
    }
}
