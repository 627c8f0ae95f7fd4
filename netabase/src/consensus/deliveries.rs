//! What a leader has sent to each voter, so that each entry crosses each link once. It is pure: the time is an argument.
//!
//! ```text
//! rounds   … 17 18 │ 19 20 21 …
//!      the voter   │ proposals and commits have arrived or are under way:
//!    fetches these │ a fetch would send them a second time
//! ```
//!
//! Invariants:
//! - A commit goes to all voters at once, and contains no entry.
//! - A voter that cannot use proposals gets none, so the queue to it stays short. It fetches the rounds at its own pace.
//! - No safety rule depends on this module. A withheld message is the same as a lost one.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

use super::guard::ROUNDS_AHEAD;
use super::id::Round;
use crate::command::EntryId;
use crate::tasks::time::Instant;

/// A voter gets no proposals once it has been too far behind to accept them for this long.
const LAG_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Deliveries {
    voters: BTreeMap<PeerId, Voter>,
    /// The entries that were proposed in this term, and not committed yet.
    proposed: BTreeMap<Round, EntryId>,
    /// The voters whose disks hang.
    hung: Vec<PeerId>,
}

#[derive(Debug)]
struct Voter {
    /// No proposal or commit from this round on has failed. `None` before the first proposal.
    complete_from: Option<Round>,
    unanswered: usize,
    /// When the last request has ended.
    ended_at: Instant,
    /// When it has last accepted a proposal, or had no unanswered request.
    voted_at: Instant,
    /// The last time at which it was close enough to vote, and the round that it had reached then.
    current_at: Instant,
    current_round: Round,
}

impl Deliveries {
    /// Each voter gets the proposals of a new term at first.
    pub(super) fn on_campaign(&mut self, now: Instant, round: Round) {
        self.proposed = BTreeMap::new();
        for voter in self.voters.values_mut() {
            voter.complete_from = None;
            voter.current_at = now;
            voter.current_round = round;
        }
    }

    pub(super) fn on_proposed(&mut self, round: Round, id: EntryId) {
        self.proposed.insert(round, id);
    }

    /// Returns whether this entry is the proposal of an open round.
    pub(super) fn is_proposed(&self, id: EntryId) -> bool {
        self.proposed.values().any(|proposed| *proposed == id)
    }

    /// Returns `true` once for each proposed round.
    pub(super) fn take_commit(&mut self, round: Round) -> bool {
        self.proposed.remove(&round).is_some()
    }

    /// Returns whether a voter gets the messages of this round.
    pub(super) fn is_receiver(&self, now: Instant, peer: &PeerId, round: Round) -> bool {
        let lags = |voter: &Voter| round > voter.current_round + ROUNDS_AHEAD && now > voter.current_at + LAG_TIME;
        !self.hung.contains(peer) && !self.voters.get(peer).is_some_and(lags)
    }

    pub(super) fn set_hung(&mut self, hung: Vec<PeerId>) {
        self.hung = hung;
    }

    /// Records a proposal or a commit. [`on_ended`](Self::on_ended) must follow.
    pub(super) fn on_sent(&mut self, now: Instant, peer: PeerId, round: Round) {
        let voter = self.voters.entry(peer).or_insert_with(|| Voter {
            complete_from: None,
            unanswered: 0,
            ended_at: now,
            voted_at: now,
            current_at: now,
            current_round: round,
        });
        if voter.unanswered == 0 {
            voter.voted_at = now;
        }
        voter.unanswered += 1;
        voter.complete_from.get_or_insert(round);
    }

    pub(super) fn on_ended(&mut self, now: Instant, peer: &PeerId, round: Round, has_arrived: bool) {
        let Some(voter) = self.voters.get_mut(peer) else { return };
        voter.unanswered -= 1;
        voter.ended_at = now;
        if !has_arrived {
            voter.complete_from = voter.complete_from.map(|from| from.max(round + 1));
        }
    }

    pub(super) fn on_accepted(&mut self, now: Instant, peer: &PeerId, round: Round, decided: Round) {
        if let Some(voter) = self.voters.get_mut(peer) {
            voter.voted_at = now;
        }
        self.on_reached(now, peer, round, decided);
    }

    /// Records that a voter has accepted or applied this round.
    pub(super) fn on_reached(&mut self, now: Instant, peer: &PeerId, round: Round, decided: Round) {
        if let Some(voter) = self.voters.get_mut(peer)
            && decided.saturating_sub(round) < ROUNDS_AHEAD
        {
            voter.current_at = now;
            voter.current_round = voter.current_round.max(round.min(decided));
        }
    }

    /// The voter may have restarted, and lost the commits that it had received.
    pub(super) fn on_greeting(&mut self, peer: &PeerId) {
        if let Some(voter) = self.voters.get_mut(peer) {
            voter.complete_from = None;
        }
    }

    /// Returns the round from which a voter needs no fetch. A fetch may cross the last commit, and so arrive up to `crossing` after it.
    pub(super) fn under_way_from(&self, now: Instant, peer: &PeerId, crossing: Duration) -> Option<Round> {
        self.voters.get(peer).filter(|voter| voter.was_busy_within(now, crossing))?.complete_from
    }

    /// Returns whether any request has been under way within this time.
    pub(super) fn was_busy_within(&self, now: Instant, time: Duration) -> bool {
        self.voters.values().any(|voter| voter.was_busy_within(now, time))
    }

    /// Returns for how long a voter has had requests, and accepted no proposal.
    pub(super) fn owed_for(&self, now: Instant, peer: &PeerId) -> Duration {
        let owing = self.voters.get(peer).filter(|voter| voter.unanswered > 0);
        owing.map_or(Duration::ZERO, |voter| now.saturating_duration_since(voter.voted_at))
    }
}

impl Voter {
    fn was_busy_within(&self, now: Instant, time: Duration) -> bool {
        self.unanswered > 0 || now < self.ended_at + time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_fetches_only_the_rounds_up_to_the_last_failure() {
        let mut deliveries = Deliveries::default();
        let now = Instant::now();
        let voter = PeerId::random();
        (7..10).for_each(|round| deliveries.on_sent(now, voter, round));
        assert_eq!(deliveries.under_way_from(now, &voter, Duration::ZERO), Some(7));

        deliveries.on_ended(now, &voter, 8, false);
        deliveries.on_ended(now, &voter, 7, false);
        assert_eq!(deliveries.under_way_from(now, &voter, Duration::ZERO), Some(9));

        deliveries.on_ended(now, &voter, 9, true);
        assert_eq!(deliveries.under_way_from(now, &voter, Duration::ZERO), None, "nothing is under way");
    }

    #[test]
    fn a_voter_that_stays_behind_gets_no_proposals_until_it_has_caught_up() {
        let mut deliveries = Deliveries::default();
        let began = Instant::now();
        let voter = PeerId::random();
        deliveries.on_sent(began, voter, 1);
        assert!(deliveries.is_receiver(began, &voter, 500), "a short lag");

        let later = began + 2 * LAG_TIME;
        assert!(deliveries.is_receiver(later, &voter, 2), "a quiet cluster");
        deliveries.on_reached(later, &voter, 300, 499);
        assert!(!deliveries.is_receiver(later, &voter, 500));

        deliveries.on_reached(later, &voter, 490, 499);
        assert!(deliveries.is_receiver(later, &voter, 500));
    }
}
