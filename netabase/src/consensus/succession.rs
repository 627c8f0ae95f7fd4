//! Decides when another voter would be a clearly better leader. It is pure: the time and the conditions are arguments.
//!
//! paxakos counts the leader's own vote, so a majority cannot bypass a leader with a slow disk. A leader with a slow store takes
//! no commands during its flush. And a voter that cannot reach the
//! leader cannot write.
//!
//! Invariants:
//! - A successor reaches every voter that the leader reaches. So the leadership cannot move in a circle while nothing changes.
//! - The reason must last, and a leader pauses after each attempt.

use std::time::Duration;

use libp2p::PeerId;

use super::id::Round;
use super::message::Condition;
use crate::tasks::time::Instant;

/// The disk of a leader is slow if its fsync takes this long, and so many times as long as those of a majority.
const SLOW_SYNC_MIN: Duration = Duration::from_millis(50);
const SLOW_FACTOR: u32 = 4;
/// An idle node keeps its last measurements. So a disk must also stay slow for so many rounds.
const SLOW_ROUNDS: Round = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    UnreachableVoter,
    SlowDisk,
    SlowStore,
}

impl Reason {
    fn must_last(self) -> Duration {
        match self {
            // When a voter dies or returns, the others detect that up to two probes later than the leader.
            Reason::UnreachableVoter => Duration::from_secs(4),
            Reason::SlowDisk => Duration::from_secs(15),
            // A flush has taken 3 s before it counts. Followers with the same disks report theirs a moment later.
            Reason::SlowStore => Duration::from_secs(5),
        }
    }

    /// Returns for how long the reason may be absent, and still count as lasting.
    fn gap_max(self) -> Duration {
        match self {
            Reason::UnreachableVoter => Duration::ZERO,
            // On a busy machine, a few late heartbeats make a slow disk look bearable.
            Reason::SlowDisk => Duration::from_secs(3),
            // So the second long flush of a load counts at once.
            Reason::SlowStore => Duration::from_secs(15),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Successor {
    pub(super) peer: PeerId,
    pub(super) reason: Reason,
}

/// Returns one of the `followers` that is clearly better than the leader at the moment.
pub(super) fn better_voter(
    leader: &Condition,
    mut followers: Vec<(PeerId, &Condition)>,
    majority: usize,
    round_trip: Duration,
) -> Option<Successor> {
    followers.retain(|(_, follower)| !follower.has_slow_store());
    followers.sort_by_key(|(_, follower)| follower.usual_sync);
    let majority_sync = followers.get(majority - 1).map(|(_, follower)| follower.usual_sync);
    followers.retain(|(_, follower)| follower.reached_voters & leader.reached_voters == leader.reached_voters);

    if let Some(&(peer, _)) = followers.iter().find(|(_, follower)| follower.reached_voters != leader.reached_voters) {
        return Some(Successor { peer, reason: Reason::UnreachableVoter });
    }

    let &(peer, fastest) = followers.first()?;
    if leader.has_slow_store()
        && majority_sync.is_some_and(|sync| sync <= SLOW_SYNC_MIN.max(SLOW_FACTOR * leader.usual_sync))
    {
        return Some(Successor { peer, reason: Reason::SlowStore });
    }

    // The fsync of a leader runs in parallel to the round trip, so a shorter one delays nothing.
    let bearable = SLOW_FACTOR * majority_sync?.max(fastest.usual_sync) + round_trip * 3 / 2;
    (leader.usual_sync > bearable.max(SLOW_SYNC_MIN)).then_some(Successor { peer, reason: Reason::SlowDisk })
}

#[derive(Debug, Default)]
pub(super) struct Succession {
    due: Option<Due>,
}

/// The present reason, and when it has lasted long enough.
#[derive(Debug)]
struct Due {
    reason: Reason,
    at: Instant,
    round: Round,
    seen_at: Instant,
}

impl Succession {
    /// Returns the better voter once it is time to hand over.
    pub(super) fn poll(&mut self, now: Instant, applied: Round, better: Option<Successor>) -> Option<Successor> {
        self.due.take_if(|due| match better {
            Some(better) => better.reason != due.reason,
            None => now >= due.seen_at + due.reason.gap_max(),
        });
        let better = better?;

        let round = if better.reason == Reason::SlowDisk { applied + SLOW_ROUNDS } else { applied };
        let at = now + better.reason.must_last();
        let due = self.due.get_or_insert(Due { reason: better.reason, at, round, seen_at: now });
        due.seen_at = now;
        if now < due.at || applied < due.round {
            return None;
        }
        due.at = now + ATTEMPT_PAUSE;
        Some(better)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clearly_better_voter_succeeds() {
        let voter = |(sync_ms, reached_voters)| Condition {
            usual_sync: Duration::from_millis(sync_ms),
            reached_voters,
            ..Condition::default()
        };
        let cases = [
            ("a slow disk", (300, 0b111), vec![(1, 0b111), (2, 0b111)], Some(Reason::SlowDisk)),
            ("a slightly slower disk", (20, 0b111), vec![(1, 0b111), (1, 0b111)], None),
            ("each majority has a slow disk", (300, 0b111), vec![(1, 0b111), (300, 0b111)], None),
            ("a dead voter", (300, 0b011), vec![(1, 0b011)], None),
            ("a broken link", (1, 0b011), vec![(300, 0b111)], Some(Reason::UnreachableVoter)),
            ("only the leader reaches all", (300, 0b111), vec![(1, 0b011), (1, 0b101)], None),
        ];
        for (case, leader, followers, reason) in cases {
            let followers: Vec<_> = followers.into_iter().map(voter).collect();
            let followers = followers.iter().map(|follower| (PeerId::random(), follower)).collect();
            let better = better_voter(&voter(leader), followers, 2, Duration::ZERO);
            assert_eq!(better.map(|better| better.reason), reason, "{case}");
        }
    }

    #[test]
    fn a_reason_must_last_and_attempts_are_rare() {
        let mut succession = Succession::default();
        let began = Instant::now();
        let better = Some(Successor { peer: PeerId::random(), reason: Reason::SlowDisk });

        let hands_over = |second: &u64| {
            let better = if matches!(second, 6..=9 | 20) { None } else { better };
            succession.poll(began + Duration::from_secs(*second), *second, better).is_some()
        };
        assert_eq!(Vec::from_iter((0..60).filter(hands_over)), [25, 55]);

        let mut idle = Succession::default();
        assert!((0..60).all(|second| idle.poll(began + Duration::from_secs(second), 7, better).is_none()));
    }
}
