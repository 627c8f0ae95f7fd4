//! The failure detector: decides when this node campaigns, follows or leads. It is pure: time and messages are
//! arguments, and it sends nothing itself.
//!
//! ```text
//!           election timeout + jitter                  majority agrees             elected
//! Follower ──────────────────────────▶ PreCandidate ──────────────────▶ Candidate ─────────▶ Leader
//!   ▲ ▲                                     │                               │                  │
//!   │ └─── a voter still has a leader ──────┘                               │                  │
//!   ├───── lost the campaign ───────────────────────────────────────────────┘                  │
//!   └───── greater ballot, no answer from a majority, or stuck disk ───────────────────────────┘
//! ```
//!
//! Invariants:
//! - A node does not campaign while a majority still receives heartbeats from a leader, or because the node itself was
//!   stalled.
//! - Voters that lose their leader together leave the campaign to one of them. Each does so only once, in case that one cannot win.
//! - No voter disturbs a campaign for as long as its candidate reports it, however slow the disks are.
//! - A heartbeat does not count if its ballot is lower than the one that this node promised.
//! - A leader takes no new commands while no majority answers its heartbeats.

mod pre_vote;
mod timing;

use std::time::Duration;

use libp2p::PeerId;

use self::pre_vote::PreVote;
pub(crate) use self::timing::Timing;
use super::id::{Ballot, Voters};
use crate::collections::HashMap;
use crate::tasks::time::Instant;

/// A voter that answers "I promised a greater ballot" makes this leader step down. Further such answers of the same
/// voter are ignored for this long. The pause doubles each time up to the maximum, until the voter follows this node
/// again.
const REJECTION_PAUSE: Duration = Duration::from_secs(1);
const REJECTION_PAUSE_MAX: Duration = Duration::from_secs(10);

/// After this many lost campaigns, the random delay before the next one grows no further.
const LOST_CAMPAIGNS_MAX: u32 = 3;

/// The round trips from a pre-vote to the first heartbeat: the pre-vote, the prepare, a round of the last leader, and the no-op.
const CAMPAIGN_ROUND_TRIPS: u32 = 4;
/// The last leader may have left more rounds. So each request of a campaign gives it this much more time, up to the maximum.
const STEP_ROUND_TRIPS: u32 = 2;
const CAMPAIGN_ROUND_TRIPS_MAX: u32 = 12;

/// How long a heartbeat may wait behind large messages, and how long those may pause meanwhile.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(60);
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(3);

/// The role of this node in its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeadershipRole {
    Follower,
    /// Asks the other voters whether they still have a leader.
    PreCandidate,
    /// Campaigns with a new ballot.
    Candidate,
    Leader {
        ballot: Ballot,
    },
}

/// A message that this node has to send now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeadershipAction {
    /// Send every voter a pre-vote: does it still have a leader?
    RequestPreVotes,
    /// Send a heartbeat to every voter.
    Heartbeat { ballot: Ballot },
}

/// This node has left the campaign to another voter.
#[derive(Clone, Copy, Debug)]
struct Deferral {
    to: PeerId,
    /// Later requests do not prolong it.
    prolonged_until: Instant,
}

/// The failure detector and the role of this node.
#[derive(Debug)]
pub(crate) struct Leadership {
    configured: Timing,
    /// The configured times, adapted to the round trip.
    timing: Timing,
    me: PeerId,
    voters: Voters,
    role: LeadershipRole,
    /// The last leader that sent a heartbeat, and its ballot.
    leader: Option<(Ballot, PeerId)>,
    /// When the last heartbeat arrived. `None` if the connection to the leader has closed since.
    last_heartbeat: Option<Instant>,
    /// Until then, the next heartbeat may be waiting behind large messages.
    excused_until: Instant,
    /// Another voter that reports a running campaign.
    candidate: Option<PeerId>,
    /// When the next pre-vote or heartbeat is due.
    next: Instant,
    /// When each voter last answered a heartbeat of this node.
    answered: HashMap<PeerId, Instant>,
    /// For each voter: until when its rejections are ignored, and how long the next pause is.
    rejections: HashMap<PeerId, (Instant, Duration)>,
    /// The last pre-vote of this node.
    pre_vote: PreVote,
    /// When this node last noticed that it had been stalled.
    stalled_at: Option<Instant>,
    /// Whether a heartbeat may still cancel the campaign, because this node has not sent a prepare yet.
    can_cancel: bool,
    /// Until this time, other voters may not have entered the epoch in which this node campaigns first.
    campaigns_first_until: Option<Instant>,
    /// The campaigns that this node has lost since there was a leader.
    lost_campaigns: u32,
    /// The only one since there was a leader.
    deferral: Option<Deferral>,
    /// Returns a random number from 0 to 1 for each wait.
    jitter: fn() -> f64,
}

impl Leadership {
    pub(crate) fn new(timing: Timing, me: PeerId, voters: Voters, now: Instant, jitter: fn() -> f64) -> Self {
        let mut leadership = Leadership {
            configured: timing,
            timing,
            me,
            voters,
            role: LeadershipRole::Follower,
            leader: None,
            last_heartbeat: None,
            excused_until: now,
            candidate: None,
            next: now,
            answered: HashMap::default(),
            rejections: HashMap::default(),
            pre_vote: PreVote::default(),
            stalled_at: None,
            can_cancel: false,
            campaigns_first_until: None,
            lost_campaigns: 0,
            deferral: None,
            jitter,
        };
        if leadership.voters.len() > 1 {
            leadership.wait(now, Duration::ZERO);
        }
        leadership
    }

    pub(crate) fn role(&self) -> LeadershipRole {
        self.role
    }

    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    pub(crate) fn set_round_trip(&mut self, round_trip: Duration) {
        self.timing = self.configured.for_round_trip(round_trip);
    }

    pub(crate) fn set_candidate(&mut self, candidate: Option<PeerId>) {
        self.candidate = candidate;
    }

    /// Returns the ballot of the last leader, even if it is silent.
    pub(crate) fn last_ballot(&self) -> Option<Ballot> {
        self.leader.map(|(ballot, _)| ballot)
    }

    /// Records when parts of a large message have last crossed the link to a voter. Heartbeats and their answers wait behind those.
    pub(crate) fn on_bytes_moved(&mut self, peer: PeerId, at: Instant) {
        if let Some(answered) = self.answered.get_mut(&peer)
            && !self.rejections.contains_key(&peer)
        {
            *answered = at.max(*answered);
        }

        let is_leader = self.leader.is_some_and(|(_, leader)| leader == peer);
        let delay = self.last_heartbeat.map_or(Duration::ZERO, |last| at.saturating_duration_since(last));
        // On a fast link, heartbeats arrive between the parts, and the failover stays as fast as without load.
        if is_leader && (2 * self.timing.heartbeat..HEARTBEAT_DELAY_MAX).contains(&delay) {
            let until = at + self.timing.election_timeout + (4 * delay).min(TRANSFER_PAUSE_MAX);
            self.excused_until = self.excused_until.max(until);
        }
    }

    /// Returns the current leader, if this node has one.
    pub(crate) fn leader(&self, now: Instant) -> Option<PeerId> {
        match self.role {
            LeadershipRole::Leader { .. } => Some(self.me),
            _ if self.suspects_leader(now) => None,
            _ => self.leader.map(|(_, leader)| leader),
        }
    }

    /// Starts a new epoch, in which the voter `first` campaigns first.
    pub(crate) fn begin_epoch(&mut self, now: Instant, first: PeerId) {
        if first == self.me {
            self.role = LeadershipRole::Candidate;
            self.campaigns_first_until = Some(now + 2 * self.timing.election_timeout);
        } else {
            // Treat this as a heartbeat, so that no other voter campaigns meanwhile.
            self.last_heartbeat = Some(now);
            self.wait(now, self.timing.election_timeout);
        }
    }

    /// Returns whether a campaign of this node may fail only because the other voters have not entered the epoch yet.
    pub(crate) fn awaits_epoch(&self, now: Instant) -> bool {
        self.role == LeadershipRole::Candidate && self.campaigns_first_until.is_some_and(|until| now < until)
    }

    /// Records that this node was stalled. It must read the messages that arrived meanwhile before it suspects anyone.
    pub(crate) fn on_stall(&mut self, now: Instant) {
        self.stalled_at = Some(now);
    }

    /// Returns whether this node resumed from a stall so recently that it may not have read all messages. Even if
    /// stalls repeat, this excuses a peer only for a limited time after its last message.
    fn is_recovering_from_stall(&self, now: Instant, last_heartbeat: Instant) -> bool {
        let stalled_at =
            self.stalled_at.is_some_and(|stalled_at| now.saturating_duration_since(stalled_at) < self.timing.heartbeat);
        stalled_at && now.saturating_duration_since(last_heartbeat) < 4 * self.timing.election_timeout
    }

    /// Returns when [`Leadership::act`] has something to do next.
    pub(crate) fn next(&self) -> Option<Instant> {
        match self.role {
            LeadershipRole::Follower | LeadershipRole::Leader { .. } => Some(self.next),
            LeadershipRole::PreCandidate | LeadershipRole::Candidate => None,
        }
    }

    /// Returns the message that is due, if any.
    pub(crate) fn act(&mut self, now: Instant) -> Option<LeadershipAction> {
        if now < self.next {
            return None;
        }
        match self.role {
            LeadershipRole::Follower
                if self
                    .last_heartbeat
                    .is_some_and(|last_heartbeat| self.is_recovering_from_stall(now, last_heartbeat)) =>
            {
                self.next = now + self.timing.heartbeat;
                None
            }
            LeadershipRole::Follower if self.candidate.is_some() || !self.suspects_leader(now) => {
                self.wait(now, self.timing.heartbeat);
                None
            }
            LeadershipRole::Follower => {
                self.role = LeadershipRole::PreCandidate;
                self.pre_vote = PreVote::default();
                Some(LeadershipAction::RequestPreVotes)
            }
            LeadershipRole::Leader { ballot } => {
                self.next = now + self.timing.heartbeat;
                Some(LeadershipAction::Heartbeat { ballot })
            }
            LeadershipRole::PreCandidate | LeadershipRole::Candidate => None,
        }
    }

    /// Another voter asks whether this node has no leader either. Returns the answer.
    ///
    /// Of two campaigns that overlap, the one with the greater ballot deposes the winner even if it loses: its promises outlast it. So
    /// this node gives the other voter time. If their pre-votes have crossed, the voter with the smaller id continues,
    /// unless the answer of the other one shows that it campaigns already.
    pub(crate) fn on_pre_vote_request(&mut self, now: Instant, from: PeerId) -> bool {
        let has_rival = self.role == LeadershipRole::Candidate || self.candidate.is_some_and(|other| other != from);
        let agrees = self.suspects_leader(now) && !has_rival;
        if agrees && self.deferral.is_none() && self.voters.position(&from).is_some() {
            match self.role {
                LeadershipRole::PreCandidate if from > self.me => self.pre_vote.on_crossed(from),
                LeadershipRole::PreCandidate | LeadershipRole::Follower => self.defer(now, from),
                LeadershipRole::Candidate | LeadershipRole::Leader { .. } => {}
            }
        }
        agrees
    }

    /// Another voter has sent a request of Paxos. If this node has left the campaign to others, that one still advances.
    pub(crate) fn on_campaign_request(&mut self, now: Instant) {
        if self.role == LeadershipRole::Follower && self.deferral.is_some_and(|it| now < it.prolonged_until) {
            let planned = self.next;
            self.wait(now, STEP_ROUND_TRIPS * self.timing.answer_timeout());
            self.next = self.next.max(planned);
        }
    }

    /// Another voter has no leader either. Returns `true` if a majority agrees and this node now campaigns.
    pub(crate) fn on_pre_vote_granted(&mut self, peer: PeerId) -> bool {
        if self.role != LeadershipRole::PreCandidate {
            return false;
        }
        self.pre_vote.on_granted(peer);
        self.campaign_if_agreed()
    }

    /// Returns `true` if a majority agrees and this node now campaigns. A single voter needs no other.
    pub(crate) fn campaign_if_agreed(&mut self) -> bool {
        let agreed = self.role == LeadershipRole::PreCandidate && self.pre_vote.is_won(self.voters.majority());
        if agreed {
            self.role = LeadershipRole::Candidate;
            self.can_cancel = true;
        }
        agreed
    }

    /// Another voter still has a leader, or campaigns. If the voter is that leader itself, its answer counts as a heartbeat.
    pub(crate) fn on_pre_vote_denied(&mut self, now: Instant, peer: PeerId) {
        if self.role != LeadershipRole::PreCandidate {
            return;
        }
        if self.pre_vote.is_rival(peer) && self.deferral.is_none() {
            self.defer(now, peer);
        } else if self.leader.is_some_and(|(_, leader)| leader == peer) {
            self.role = LeadershipRole::Follower;
            self.last_heartbeat = Some(now);
            self.wait(now, self.timing.election_timeout);
        }
    }

    /// Records that a prepare may have been sent: a heartbeat no longer cancels the campaign.
    pub(crate) fn on_campaign_begun(&mut self) {
        self.can_cancel = false;
    }

    /// The leader transfers its leadership to this node. Returns `true` if this node now campaigns. It
    /// only does so if it follows that leader under this ballot and has not promised a greater one.
    pub(crate) fn on_leadership_transfer(
        &mut self,
        now: Instant,
        from: PeerId,
        ballot: Ballot,
        promised: Ballot,
    ) -> bool {
        let follows =
            self.role == LeadershipRole::Follower && self.leader == Some((ballot, from)) && !self.suspects_leader(now);
        if follows && promised <= ballot {
            (self.role, self.can_cancel) = (LeadershipRole::Candidate, false);
            return true;
        }
        false
    }

    /// All answers to the pre-vote have arrived or timed out.
    pub(crate) fn on_pre_vote_over(&mut self, now: Instant) {
        if self.role == LeadershipRole::PreCandidate {
            self.role = LeadershipRole::Follower;
            self.wait(now, self.timing.heartbeat);
        }
    }

    /// This node won its campaign, and its first heartbeat is due immediately. Returns `false` if it already follows a
    /// leader with a greater ballot.
    pub(crate) fn on_elected(&mut self, now: Instant, ballot: Ballot) -> bool {
        if self.role == LeadershipRole::Follower && self.leader.is_some_and(|(known, _)| known > ballot) {
            return false;
        }
        self.role = LeadershipRole::Leader { ballot };
        self.leader = Some((ballot, self.me));
        self.lost_campaigns = 0;
        self.deferral = None;
        self.next = now;
        self.answered = self.voters.iter().map(|voter| (*voter, now)).collect();
        true
    }

    /// This node lost its campaign or its leadership.
    pub(crate) fn on_lost(&mut self, now: Instant) {
        if self.role == LeadershipRole::Candidate {
            self.lost_campaigns = LOST_CAMPAIGNS_MAX.min(self.lost_campaigns + 1);
        }
        self.role = LeadershipRole::Follower;
        if self.leader.is_some_and(|(_, leader)| leader == self.me) {
            self.leader = None;
            self.last_heartbeat = None;
        }
        // Give the winner time to send its first heartbeat.
        self.wait(now, self.timing.election_timeout);
        // A campaign needs a few round trips in which no other one begins. So the more voters compete, the wider they spread.
        let spread = self.timing.jitter * self.lost_campaigns * self.voters.len().saturating_sub(1) as u32;
        self.next += spread.mul_f64((self.jitter)().clamp(0.0, 1.0));
    }

    /// Handles a heartbeat. Returns `true` if this node accepts the sender as leader. `promised` is the greatest ballot
    /// that this node promised.
    pub(crate) fn on_heartbeat(&mut self, now: Instant, from: PeerId, ballot: Ballot, promised: Ballot) -> bool {
        // The ballot of a silent leader does not count: that leader may never have been elected.
        let known = self.leader.filter(|_| !self.suspects_leader(now)).map_or(0, |(ballot, _)| ballot);
        if ballot < promised.max(known) {
            return false;
        }
        match self.role {
            LeadershipRole::PreCandidate => self.role = LeadershipRole::Follower,
            // Two nodes campaigned, and the other one won. Give up now: the campaign of this node could wait until its
            // requests to the old leader time out, and delay writes meanwhile.
            LeadershipRole::Candidate if self.can_cancel || self.leader.is_none_or(|(known, _)| ballot > known) => {
                self.role = LeadershipRole::Follower;
            }
            // The suspected leader is back, but other voters may already have promised this node their votes. If this
            // node leads, its own appends tell whether it lost.
            LeadershipRole::Candidate | LeadershipRole::Leader { .. } => return true,
            LeadershipRole::Follower => {}
        }
        self.leader = Some((ballot, from));
        self.lost_campaigns = 0;
        self.deferral = None;
        self.last_heartbeat = Some(now);
        self.wait(now, self.timing.election_timeout);
        true
    }

    /// Handles a voter's answer to a heartbeat of this leader. Returns `true` if this leader must step down, because
    /// the voter promised a greater ballot and its rejections are not ignored at the moment.
    pub(crate) fn on_heartbeat_answer(&mut self, now: Instant, from: PeerId, promised: Ballot) -> bool {
        let LeadershipRole::Leader { ballot } = self.role else { return false };
        if promised > ballot {
            // A single voter must not be able to depose the leader again and again.
            let (after, pause) = self.rejections.get(&from).copied().unwrap_or((now, REJECTION_PAUSE));
            if now < after {
                return false;
            }
            self.rejections.insert(from, (now + pause, (2 * pause).min(REJECTION_PAUSE_MAX)));
            return true;
        }
        self.rejections.remove(&from);
        self.answered.insert(from, now);
        false
    }

    /// Handles a closed connection to a peer.
    pub(crate) fn on_disconnected(&mut self, now: Instant, peer: PeerId) {
        self.candidate.take_if(|candidate| *candidate == peer);
        let was_leader = self.leader.is_some_and(|(_, leader)| leader == peer);
        if was_leader {
            self.last_heartbeat = None;
        }
        if self.role == LeadershipRole::Follower && self.deferral.map_or(was_leader, |it| it.to == peer) {
            self.wait(now, Duration::ZERO);
        }
    }

    /// Returns whether this node has no leader.
    pub(crate) fn suspects_leader(&self, now: Instant) -> bool {
        match self.role {
            LeadershipRole::Leader { .. } => !self.has_quorum(now),
            _ => self.last_heartbeat.is_none_or(|last_heartbeat| {
                now.duration_since(last_heartbeat) >= self.timing.election_timeout
                    && now >= self.excused_until
                    && !self.is_recovering_from_stall(now, last_heartbeat)
            }),
        }
    }

    /// Returns whether a majority recently answered the heartbeats of this leader.
    pub(crate) fn has_quorum(&self, now: Instant) -> bool {
        let lately = |answered: &Instant| {
            now.saturating_duration_since(*answered) < 2 * self.timing.election_timeout
                || self.is_recovering_from_stall(now, *answered)
        };
        let others = self.answered.iter().filter(|(peer, answered)| **peer != self.me && lately(answered)).count();
        others + 1 >= self.voters.majority()
    }

    /// Leaves the campaign to another voter.
    fn defer(&mut self, now: Instant, to: PeerId) {
        let round_trip = self.timing.answer_timeout();
        self.role = LeadershipRole::Follower;
        self.deferral = Some(Deferral { to, prolonged_until: now + CAMPAIGN_ROUND_TRIPS_MAX * round_trip });
        self.wait(now, CAMPAIGN_ROUND_TRIPS * round_trip);
    }

    fn wait(&mut self, now: Instant, at_least: Duration) {
        self.next = now + at_least + self.timing.jitter.mul_f64((self.jitter)().clamp(0.0, 1.0));
    }
}

#[cfg(test)]
mod tests;
