//! Decides which refused strangers are worth a warning.
//!
//! A node that has just joined dials all members, and some have not applied its admission yet. So a refusal alone is normal.

use std::{collections::HashMap, time::Duration};

use libp2p::PeerId;

use crate::tasks::time::Instant;

/// A member applies an admission within this time, unless it is cut off.
const GRACE: Duration = Duration::from_secs(5);
/// After this time, a stranger counts as a new one. One that keeps dialling is refused between `GRACE` and this time.
const REMEMBERED: Duration = Duration::from_secs(15);
/// More strangers than this within that time are no joining nodes.
const STRANGERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct StrangerWarnings {
    first_refused_at: HashMap<PeerId, Instant>,
    unexpected: u64,
}

impl StrangerWarnings {
    /// Returns whether to warn. That is so only at each power of two, so that strangers cannot fill the log.
    pub(super) fn on_refused(&mut self, peer: PeerId, now: Instant) -> bool {
        self.first_refused_at.retain(|_, at| now - *at < REMEMBERED);
        if self.first_refused_at.len() < STRANGERS_MAX
            && now - *self.first_refused_at.entry(peer).or_insert(now) < GRACE
        {
            return false;
        }
        self.unexpected += 1;
        self.unexpected.is_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_refusal_or_a_crowd_causes_warnings() {
        let (mut warnings, peer, now) = (StrangerWarnings::default(), PeerId::random(), Instant::now());
        assert!(!warnings.on_refused(peer, now) && !warnings.on_refused(peer, now + GRACE / 2));
        assert!(warnings.on_refused(peer, now + GRACE));

        let crowd = (0..1_000).filter(|_| warnings.on_refused(PeerId::random(), now + GRACE));
        assert_eq!(crowd.count(), 9);
    }
}
