//! A token bucket: a burst of requests, then a fixed rate per second. Time is an argument.
//!
//! It is our own code because the balance may go below zero (`force_take`), which slows down a peer that sends bad
//! messages.

use std::time::Duration;

use crate::tasks::time::Instant;

#[derive(Debug)]
pub(super) struct TokenBucket {
    burst: f64,
    per_second: f64,
    tokens: f64,
    filled: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(super) fn new(burst: u32, per_second: u32, now: Instant) -> Self {
        TokenBucket { burst: burst.into(), per_second: per_second.into(), tokens: burst.into(), filled: now }
    }

    /// Takes a token, or returns when the next one is available.
    pub(super) fn take(&mut self, now: Instant) -> Result<(), Instant> {
        match self.next_token(now) {
            Some(next_token) => Err(next_token),
            None => {
                self.tokens -= 1.0;
                Ok(())
            }
        }
    }

    /// Takes a token even if there is none. The balance goes below zero and must be refilled before `take` succeeds
    /// again.
    pub(super) fn force_take(&mut self, now: Instant) {
        self.fill(now);
        self.tokens -= 1.0;
    }

    /// Returns `None` if a token is available, else the time at which one will be.
    pub(super) fn next_token(&mut self, now: Instant) -> Option<Instant> {
        self.fill(now);
        let missing = 1.0 - self.tokens;
        (missing > 0.0).then(|| now + Duration::from_secs_f64(missing / self.per_second))
    }

    pub(super) fn is_empty(&mut self, now: Instant) -> bool {
        self.next_token(now).is_some()
    }

    pub(super) fn is_full(&mut self, now: Instant) -> bool {
        self.fill(now);
        self.tokens >= self.burst
    }

    fn fill(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.filled).as_secs_f64();
        self.tokens = (self.tokens + passed * self.per_second).min(self.burst);
        self.filled = self.filled.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_allows_a_burst_and_then_a_fixed_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(3, 10, start);
        assert!((0..3).all(|_| bucket.take(start).is_ok()));
        let next_token = bucket.take(start).expect_err("the bucket is empty");
        assert!(bucket.is_empty(start) && !bucket.is_empty(next_token) && !bucket.is_full(next_token));
        assert_eq!(bucket.take(next_token), Ok(()));
        let taken = (0..1_000).filter(|tick| bucket.take(next_token + Duration::from_millis(*tick)).is_ok()).count();
        assert!((9..=10).contains(&taken), "{taken}");
        (0..20).for_each(|_| bucket.force_take(next_token + Duration::from_secs(10)));
        let owed = bucket.next_token(next_token + Duration::from_secs(10)).expect("the balance is negative");
        assert!(owed > next_token + Duration::from_millis(11_500));
        let later = start + Duration::from_secs(3_600);
        assert!(bucket.is_full(later));
        assert_eq!((0..10).filter(|_| bucket.take(later).is_ok()).count(), 3, "the bucket holds at most one burst");
    }
}
