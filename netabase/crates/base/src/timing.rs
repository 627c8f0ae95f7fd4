//! Histograms of durations, for the metrics. Without the cargo feature `metrics`, nothing is measured.
//!
//! The histogram of prometheus-client takes a lock for each value, on which parallel reads would wait. This one only adds to two
//! counters.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Bucket `n` ends at 2^n microseconds, up to 17 seconds. The last one has no end.
const BUCKETS: usize = 26;

#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    sum_ns: AtomicU64,
}

/// Records the time until it is dropped.
pub struct Timer<'h>(&'h Histogram, Instant);

impl Histogram {
    #[must_use]
    pub fn start(&self) -> Option<Timer<'_>> {
        cfg!(feature = "metrics").then(|| Timer(self, Instant::now()))
    }

    pub fn record(&self, duration: Duration) {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let bucket = ns.div_ceil(1_000).next_power_of_two().ilog2() as usize;
        self.buckets[bucket.min(BUCKETS - 1)].fetch_add(1, Ordering::Relaxed);
        self.sum_ns.fetch_add(ns, Ordering::Relaxed);
    }

    /// Returns the sum in seconds, and the end of each bucket with its count.
    #[cfg(feature = "metrics")]
    pub fn read(&self) -> (f64, [(f64, u64); BUCKETS]) {
        let end = |bucket| if bucket == BUCKETS - 1 { f64::INFINITY } else { f64::from(1_u32 << bucket) / 1e6 };
        let buckets = std::array::from_fn(|bucket| (end(bucket), self.buckets[bucket].load(Ordering::Relaxed)));
        (self.sum_ns.load(Ordering::Relaxed) as f64 / 1e9, buckets)
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.0.record(self.1.elapsed());
    }
}

#[cfg(all(test, feature = "metrics"))]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_in_the_first_bucket_that_includes_it() {
        let histogram = Histogram::default();
        for ns in [0, 1_000, 1_001, 4_000, 60_000_000_000] {
            histogram.record(Duration::from_nanos(ns));
        }
        let used: Vec<_> = histogram.read().1.into_iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(used, [(1e-6, 2), (2e-6, 1), (4e-6, 1), (f64::INFINITY, 1)]);
    }
}
