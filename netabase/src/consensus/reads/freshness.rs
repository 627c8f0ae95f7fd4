//! How old the agreed records of this node can be. The consensus task writes this, and each plain read checks it.
//!
//! ```text
//! asks for a read index ── gets it ── has applied it ─────────────▶
//! ├────────────────────────── bound ───────────────┤ later reads must wait for the next one
//! ```
//! Invariant: while the node is fresh, it has each write that was acknowledged more than the bound ago. Only durations on this
//! machine count, so the clocks of the nodes may differ. All times are those of `time::now_counting_suspends`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::tasks::time::{self, Instant};

/// The bound, unless the links are slow.
const AGE_BOUND_MIN: Duration = Duration::from_secs(5);
const AGE_BOUND_MAX: Duration = Duration::from_secs(30);
/// A few elections and round trips must fit into the bound.
const ELECTION_TIMEOUTS: u32 = 10;

/// The value of `until_ms` for the only node of a cluster. Its reads need no clock.
const ALONE: u64 = u64::MAX;

#[derive(Debug)]
pub(crate) struct Freshness {
    began: Instant,
    /// Counts from `began`. An atomic, since each read loads it.
    until_ms: AtomicU64,
    /// The last `time::tick` that has ended, or will end, before `until_ms`. Its reads skip the exact clock, which is slow.
    fresh_tick: AtomicU64,
    outages: watch::Sender<bool>,
}

impl Freshness {
    pub(super) fn new() -> Self {
        Freshness {
            began: time::now_counting_suspends(),
            until_ms: AtomicU64::new(0),
            fresh_tick: AtomicU64::new(0),
            outages: watch::Sender::new(false),
        }
    }

    /// Returns whether a plain read may use the records of this node now.
    pub(crate) fn is_fresh(&self) -> bool {
        let until_ms = self.until_ms.load(Ordering::Acquire);
        if until_ms == ALONE {
            return true;
        }

        let tick = time::tick();
        if tick == Some(self.fresh_tick.load(Ordering::Acquire)) {
            return true;
        }

        let until = self.began + Duration::from_millis(until_ms);
        let left = until.saturating_duration_since(time::now_counting_suspends());
        if let Some(tick) = tick
            && left > time::TICK_MAX
        {
            self.fresh_tick.store(tick, Ordering::Release);
        }
        !left.is_zero()
    }

    /// Returns whether no other node exists. Then each view has all acknowledged writes.
    pub(crate) fn is_alone(&self) -> bool {
        self.until_ms.load(Ordering::Acquire) == ALONE
    }

    /// Returns a receiver that gets `true` each time that this node has been cut off or stuck for the timeout of a call.
    pub(crate) fn outages(&self) -> watch::Receiver<bool> {
        self.outages.subscribe()
    }

    pub(in crate::consensus) fn set_alone(&self) {
        self.until_ms.store(ALONE, Ordering::Release);
    }

    /// Notes that this node has each write from before `as_of`, and that other nodes exist.
    pub(in crate::consensus) fn renew(&self, as_of: Instant, election_timeout: Duration) {
        let bound = (ELECTION_TIMEOUTS * election_timeout).clamp(AGE_BOUND_MIN, AGE_BOUND_MAX);
        let until_ms = (as_of + bound).saturating_duration_since(self.began).as_millis() as u64;
        if self.is_alone() {
            self.until_ms.store(until_ms, Ordering::Release);
        } else {
            self.until_ms.fetch_max(until_ms, Ordering::Release);
        }
    }

    /// `false` withdraws the last report from the watches that have not read it.
    pub(in crate::consensus) fn set_outage(&self, is_out: bool) {
        self.outages.send_replace(is_out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_reads_stop_at_the_bound() {
        let freshness = Freshness::new();
        let as_of = time::now_counting_suspends() + 4 * time::TICK_MAX - AGE_BOUND_MIN;
        freshness.renew(as_of, Duration::ZERO);

        loop {
            let asked_at = time::now_counting_suspends();
            if !freshness.is_fresh() {
                break;
            }
            assert!(asked_at < as_of + AGE_BOUND_MIN, "a read was allowed after the bound");
        }
        assert!(time::now_counting_suspends() + Duration::from_millis(1) >= as_of + AGE_BOUND_MIN);
    }
}
