//! Publishes the events of a member, by comparing its current status with the previous one.
//!
//! Invariants:
//! - Events cost the member nothing but a status update, and a slow reader cannot block it.
//! - A change that is undone before the next comparison is not reported. A lasting change always is.
//!
//! Runs on the node's thread, next to the member.

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p::PeerId;
use tokio::sync::watch;

use crate::cluster::Event;
use crate::consensus::LocalStatus;
use crate::event::EventBus;

/// A node that misses more rounds than this lags, until it misses at most `CAUGHT_UP_ROUNDS`.
const LAG_ROUNDS: u64 = 1_024;
const CAUGHT_UP_ROUNDS: u64 = 64;

/// Publishes the changes of the status until the member ends.
pub(in crate::node) async fn publish_events(
    mut local_status: watch::Receiver<LocalStatus>,
    event_bus: Arc<EventBus<Event>>,
) {
    let mut before = ReportedStatus::of(&local_status.borrow_and_update());
    while local_status.changed().await.is_ok() {
        let now = local_status.borrow_and_update().clone();
        before.take_events(&now).iter().for_each(|event| event_bus.publish(event));
    }
}

/// The status as of the last published events.
#[derive(Debug)]
struct ReportedStatus {
    leads: bool,
    votes: bool,
    leader: Option<PeerId>,
    epoch: u64,
    /// The connected nodes, as in `LocalStatus::peers`.
    connected: Arc<BTreeMap<PeerId, Option<u64>>>,
    lags: bool,
    full: bool,
    differs: bool,
}

impl ReportedStatus {
    fn of(local_status: &LocalStatus) -> Self {
        let LocalStatus { leads, votes, leader, epoch, full, differs, .. } = *local_status;
        let connected = Arc::clone(&local_status.peers);
        ReportedStatus {
            leads,
            votes,
            leader,
            epoch: epoch.0,
            connected,
            lags: false,
            full,
            differs: differs.is_some(),
        }
    }

    /// Returns the events since the last status, connections before leadership.
    fn take_events(&mut self, now: &LocalStatus) -> Vec<Event> {
        let was = std::mem::replace(self, ReportedStatus { lags: self.lags, ..ReportedStatus::of(now) });
        let mut events = Vec::new();
        let connected = self.connected.keys().filter(|peer| !was.connected.contains_key(*peer));
        events.extend(connected.map(|&peer| Event::Connected { peer }));
        let disconnected = was.connected.keys().filter(|peer| !self.connected.contains_key(*peer));
        events.extend(disconnected.map(|&peer| Event::Disconnected { peer }));
        if was.epoch != self.epoch {
            events.push(Event::MembersChanged { epoch: self.epoch, voters: now.voters.iter().copied().collect() });
        }
        match (was.votes, self.votes) {
            (true, false) => events.push(Event::LostVote),
            (false, true) => events.push(Event::GainedVote),
            _ => {}
        }
        if was.leader != self.leader {
            events.push(Event::LeaderChanged { leader: self.leader });
        }
        match (was.leads, self.leads) {
            (false, true) => events.push(Event::BecameLeader),
            (true, false) => events.push(Event::LostLeadership),
            _ => {}
        }
        match (was.full, self.full) {
            (false, true) => events.push(Event::DiskFull),
            (true, false) => events.push(Event::DiskWritable),
            _ => {}
        }
        if let Some(round) = now.differs.filter(|_| !was.differs) {
            events.push(Event::StatesDiffer { round });
        }
        let rounds = now.known.saturating_sub(now.applied);
        if !was.lags && rounds > LAG_ROUNDS {
            self.lags = true;
            events.push(Event::FellBehind { rounds });
        } else if was.lags && rounds <= CAUGHT_UP_ROUNDS {
            self.lags = false;
            events.push(Event::CaughtUp { round: now.applied });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Epoch, Voters};

    fn local_status(voters: &[PeerId]) -> LocalStatus {
        LocalStatus { voters: Voters::new(voters.to_vec()), ..LocalStatus::default() }
    }

    #[test]
    fn changes_are_reported_once_and_in_order() {
        let (a, b) = (PeerId::random(), PeerId::random());
        let quiet = local_status(&[a]);
        let mut reported = ReportedStatus::of(&quiet);
        let lively = LocalStatus {
            leads: true,
            votes: true,
            leader: Some(a),
            epoch: Epoch(1),
            voters: Voters::new(vec![a, b]),
            peers: Arc::new([(b, None)].into()),
            ..quiet.clone()
        };
        let voters = lively.voters.iter().copied().collect();
        assert_eq!(
            reported.take_events(&lively),
            [
                Event::Connected { peer: b },
                Event::MembersChanged { epoch: 1, voters },
                Event::GainedVote,
                Event::LeaderChanged { leader: Some(a) },
                Event::BecameLeader,
            ]
        );
        assert_eq!(reported.take_events(&lively), []);
        // Applied rounds cause no event.
        let busy = LocalStatus { applied: 7, durable: 5, peers: Arc::new([(b, Some(6))].into()), ..lively.clone() };
        assert_eq!(reported.take_events(&busy), []);
        let lonely = LocalStatus { epoch: lively.epoch, votes: true, ..quiet };
        assert_eq!(
            reported.take_events(&lonely),
            [Event::Disconnected { peer: b }, Event::LeaderChanged { leader: None }, Event::LostLeadership]
        );
    }

    #[test]
    fn a_node_lags_until_it_has_caught_up() {
        let at = |known, applied| LocalStatus { known, applied, ..LocalStatus::default() };
        let mut reported = ReportedStatus::of(&at(0, 0));
        assert_eq!(reported.take_events(&at(LAG_ROUNDS, 0)), []);
        assert_eq!(reported.take_events(&at(LAG_ROUNDS + 1, 0)), [Event::FellBehind { rounds: LAG_ROUNDS + 1 }]);
        assert_eq!(reported.take_events(&at(LAG_ROUNDS + 2, LAG_ROUNDS)), [Event::CaughtUp { round: LAG_ROUNDS }]);
        assert_eq!(
            reported.take_events(&at(3 * LAG_ROUNDS, LAG_ROUNDS)),
            [Event::FellBehind { rounds: 2 * LAG_ROUNDS }]
        );
        assert_eq!(reported.take_events(&at(3 * LAG_ROUNDS, 2 * LAG_ROUNDS)), [], "somewhat better is not well");
    }
}
