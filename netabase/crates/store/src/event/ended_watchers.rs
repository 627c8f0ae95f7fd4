//! Remembers where watchers have ended. The watch of a client has a watcher only during each request, and continues there.

use std::time::Duration;

use crate::tasks::time::Instant;

/// A position counts for one to two of these periods. So the memory does not grow with the number of watches.
const PERIOD: Duration = Duration::from_secs(3_600);

/// The oldest unread round of the watchers that ended in this period, and in the one before.
#[derive(Debug, Default)]
pub(super) struct EndedWatchers {
    current: Option<u64>,
    previous: Option<u64>,
    period_end: Option<Instant>,
}

impl EndedWatchers {
    pub(super) fn add(&mut self, unread_round: Option<u64>) {
        self.current = self.current.into_iter().chain(unread_round).min();
    }

    pub(super) fn unread_round(&mut self, now: Instant) -> Option<u64> {
        if self.period_end.is_none_or(|end| end <= now) {
            self.previous = self.current.take();
            self.period_end = Some(now + PERIOD);
        }
        self.current.into_iter().chain(self.previous).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_counts_for_at_least_one_period() {
        let start = Instant::now();
        let mut ended = EndedWatchers::default();
        assert_eq!(ended.unread_round(start), None);

        ended.add(Some(5));
        ended.add(Some(7));
        assert_eq!(ended.unread_round(start + PERIOD), Some(5));

        ended.add(Some(9));
        assert_eq!(ended.unread_round(start + 2 * PERIOD), Some(9));
        assert_eq!(ended.unread_round(start + 3 * PERIOD), None);
    }
}
