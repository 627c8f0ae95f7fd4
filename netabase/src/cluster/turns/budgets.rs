//! Limits the share of the time for which one user of the rules holds the writes of others. A client can forge its conflicts.

use std::time::Duration;

use crate::collections::HashMap;
use crate::command::UserTag;
use crate::tasks::time::Instant;

/// One second of holding is paid off after this many.
const PRICE: u32 = 4;
const DEBT_MAX: Duration = Duration::from_secs(80);

#[derive(Debug, Default)]
pub(super) struct Budgets {
    paid_off_at: HashMap<UserTag, Instant>,
}

impl Budgets {
    /// Returns whether the user may hold others for this time.
    pub(super) fn take(&mut self, now: Instant, user: UserTag, time: Duration) -> bool {
        self.paid_off_at.retain(|_, at| *at > now);
        let paid_off_at = self.paid_off_at.entry(user).or_insert(now);
        let is_allowed = *paid_off_at + PRICE * time <= now + DEBT_MAX;
        if is_allowed {
            *paid_off_at += PRICE * time;
        }
        is_allowed
    }

    pub(super) fn give_back(&mut self, user: UserTag, unused: Duration) {
        if let Some(paid_off_at) = self.paid_off_at.get_mut(&user) {
            *paid_off_at -= PRICE * unused;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_user_holds_others_for_a_quarter_of_the_time() {
        let mut budgets = Budgets::default();
        let began = Instant::now();
        let held = (0..1_000).filter(|second| budgets.take(began + *second * SECOND, UserTag::MIN, SECOND)).count();
        assert_eq!(held, 269);
        assert!(budgets.take(began + 1_000 * SECOND, UserTag::MAX, 12 * SECOND));
    }

    #[test]
    fn unused_time_costs_nothing() {
        let mut budgets = Budgets::default();
        let now = Instant::now();
        for _ in 0..100 {
            assert!(budgets.take(now, UserTag::MIN, SECOND));
            budgets.give_back(UserTag::MIN, SECOND);
        }
    }
}
