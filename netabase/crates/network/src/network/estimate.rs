//! Estimates the round trip and the rate of the link to one peer. It is pure: the time is an argument.
//!
//! ```text
//! pings, heartbeats, probes ─▶ round trip ─▶ timeouts
//! large messages of the log ─▶ rate ───────▶ the size of entries, and whether to compress
//! ```
//! Both include the time that a message waits in queues and for the peer's processor, since a timeout has to cover that, too.

use std::time::Duration;

use crate::collections::Recent;
use crate::tasks::time::Instant;

/// A longer round trip counts as this one, so that a peer cannot stretch the timeouts without bound.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(3);
/// TCP repairs a loss within so many round trips. A longer delay is a stall of the peer, and must not slow down the next failover.
const EXTRA_DELAY_ROUND_TRIPS: u32 = 8;
const EXTRA_DELAY_MAX: Duration = Duration::from_secs(1);
/// Below this rate, compression saves much more time on the link than it takes on the processor.
const NARROW_BYTES_PER_SECOND: u64 = 8 << 20;

/// What is known about the link to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkEstimate {
    pub round_trip: Option<Duration>,
    /// How much longer a round trip has recently taken, for example after a lost packet.
    pub extra_delay: Duration,
    /// The best recent rate, in bytes before compression. The link may carry more.
    pub bytes_per_second: Option<u64>,
    /// When the first heartbeat or probe since the peer's last answer was sent.
    pub unanswered_since: Option<Instant>,
}

impl LinkEstimate {
    /// Returns the time of so many round trips, or zero until one was measured.
    pub fn round_trips(self, count: u32) -> Duration {
        count * self.round_trip.unwrap_or_default()
    }

    /// An unknown link counts as narrow: needless compression costs milliseconds, and the opposite mistake costs seconds.
    pub(crate) fn is_narrow(self) -> bool {
        self.bytes_per_second.is_none_or(|rate| rate < NARROW_BYTES_PER_SECOND)
    }
}

/// The measurements of one link.
#[derive(Debug, Default)]
pub struct LinkMeter {
    estimate: LinkEstimate,
    round_trips: Recent<Duration, 5>,
    extra_delays: Recent<Duration, 64>,
    rates: Recent<u64, 16>,
    delivered_bytes: u64,
}

/// The state of a meter when a message was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Departure {
    at: Instant,
    delivered_bytes: u64,
}

impl LinkMeter {
    pub(crate) fn estimate(&self) -> LinkEstimate {
        self.estimate
    }

    pub(super) fn on_asked(&mut self, now: Instant) {
        self.estimate.unanswered_since.get_or_insert(now);
    }

    pub(super) fn on_round_trip(&mut self, round_trip: Duration) {
        let usual = self.estimate.round_trips(1);
        self.extra_delays.push(round_trip.saturating_sub(usual).min(EXTRA_DELAY_ROUND_TRIPS * usual));
        self.round_trips.push(round_trip.min(ROUND_TRIP_MAX));
        self.estimate.round_trip = self.round_trips.median();
        self.estimate.unanswered_since = None;

        let bound = self.estimate.round_trips(EXTRA_DELAY_ROUND_TRIPS).min(EXTRA_DELAY_MAX);
        self.estimate.extra_delay = self.extra_delays.max().unwrap_or_default().min(bound);
    }

    pub(super) fn departure(&self, now: Instant) -> Departure {
        Departure { at: now, delivered_bytes: self.delivered_bytes }
    }

    /// Counts all bytes that were delivered while this message was under way, since it has waited for them.
    pub(super) fn on_delivered(&mut self, now: Instant, departure: Departure, bytes: usize) {
        self.delivered_bytes += bytes as u64;

        let bytes = self.delivered_bytes - departure.delivered_bytes;
        let took = now.saturating_duration_since(departure.at).max(Duration::from_micros(1));
        self.rates.push((bytes as f64 / took.as_secs_f64()) as u64);
        self.estimate.bytes_per_second = self.rates.max();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_share_a_link_add_up_to_its_rate() {
        let mut meter = LinkMeter::default();
        let began = Instant::now();
        let departure = meter.departure(began);

        meter.on_delivered(began + Duration::from_secs(1), departure, 5_000_000);
        assert!(meter.estimate().is_narrow());

        meter.on_delivered(began + Duration::from_secs(1), departure, 5_000_000);
        assert_eq!(meter.estimate().bytes_per_second, Some(10_000_000));
        assert!(!meter.estimate().is_narrow());
    }

    #[test]
    fn one_late_answer_matters_on_a_long_link_and_hardly_on_a_short_one() {
        for (usual_ms, extra_ms) in [(100, 500), (1, 8)] {
            let mut meter = LinkMeter::default();
            for ms in [usual_ms, 600, usual_ms] {
                meter.on_round_trip(Duration::from_millis(ms));
            }
            assert_eq!(meter.estimate().round_trip, Some(Duration::from_millis(usual_ms)));
            assert_eq!(meter.estimate().extra_delay, Duration::from_millis(extra_ms));
        }
    }

    #[test]
    fn a_late_answer_ends_the_silence_and_counts_up_to_a_bound() {
        let mut meter = LinkMeter::default();
        let began = Instant::now();
        meter.on_asked(began);
        meter.on_asked(began + Duration::from_secs(1));
        assert_eq!(meter.estimate().unanswered_since, Some(began));

        meter.on_round_trip(Duration::from_secs(9));
        assert_eq!(meter.estimate(), LinkEstimate { round_trip: Some(ROUND_TRIP_MAX), ..LinkEstimate::default() });
    }
}
