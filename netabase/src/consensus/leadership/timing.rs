//! The times of the failure detector.

use std::time::Duration;

/// A busy node may need this long for an answer, even on the fastest network.
const ANSWER_TIMEOUT_MIN: Duration = Duration::from_millis(200);

/// The settings of the failure detector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timing {
    /// The time between two heartbeats of a leader.
    pub(crate) heartbeat: Duration,
    /// How long a follower waits for a heartbeat before it suspects the leader.
    pub(crate) election_timeout: Duration,
    /// The maximum random delay after the election timeout, so that followers do not campaign at the same time.
    pub(crate) jitter: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            heartbeat: Duration::from_millis(50),
            election_timeout: Duration::from_millis(250),
            jitter: Duration::from_millis(100),
        }
    }
}

impl Timing {
    /// Returns the times for links with this round trip. Heartbeats do not wait for each other, but after a lost packet, TCP
    /// holds them back for more than a round trip.
    pub(super) fn for_round_trip(self, round_trip: Duration) -> Timing {
        Timing { election_timeout: self.election_timeout.max(2 * round_trip), ..self }
    }

    /// Returns the time after which the answer to a heartbeat or a read confirmation is late.
    pub(crate) fn answer_timeout(self) -> Duration {
        (self.election_timeout * 4 / 5).max(ANSWER_TIMEOUT_MIN)
    }

    /// Returns the timeout of a pre-vote. It is longer: a leader survives if some answers are late, but a pre-vote that fails
    /// makes the other voters wait for a campaign that never begins.
    pub(crate) fn pre_vote_timeout(self) -> Duration {
        self.answer_timeout() * 5 / 4
    }
}
