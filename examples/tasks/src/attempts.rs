//! Limits how fast the password of an account can be guessed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(60);
const ATTEMPTS_PER_PERIOD_MAX: u32 = 10;

#[derive(Default)]
pub(crate) struct Attempts {
    period_end: Option<Instant>,
    by_user: HashMap<String, u32>,
}

impl Attempts {
    /// Counts an attempt to log in, and returns whether it is within the limit.
    pub(crate) fn admit(&mut self, user: &str, now: Instant) -> bool {
        if self.period_end.is_none_or(|end| now >= end) {
            self.period_end = Some(now + PERIOD);
            self.by_user.clear();
        }

        let count = self.by_user.entry(user.to_owned()).or_default();
        *count += 1;
        *count <= ATTEMPTS_PER_PERIOD_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_to_one_user_and_one_period() {
        let mut attempts = Attempts::default();
        let start = Instant::now();
        for _ in 0..ATTEMPTS_PER_PERIOD_MAX {
            assert!(attempts.admit("ada", start));
        }

        assert!(!attempts.admit("ada", start + PERIOD / 2));
        assert!(attempts.admit("bob", start + PERIOD / 2));
        assert!(attempts.admit("ada", start + PERIOD));
    }
}
