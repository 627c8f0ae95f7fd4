//! Each node probes the voters once a second. That measures the links without heartbeats, and spreads the condition of each node.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

use crate::cluster::Stall;
use crate::command::VOTERS_MAX;
use crate::consensus::context::EpochContext;
use crate::consensus::message::{Activity, Condition};
use crate::network::LinkEstimate;
use crate::tasks::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// A node no longer answers after this time and so many of its steps. It answers nothing during the fsyncs of a new epoch.
const SILENCE_TIME: Duration = Duration::from_secs(2);
const SILENCE_STEPS: u32 = 4;
/// After a longer pause between two ticks, this node was stalled itself, and may have unread answers.
const TICK_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Bounds for the claims of a peer.
const SYNC_MAX: Duration = Duration::from_secs(5);
const STALLS_MAX: usize = 2 * VOTERS_MAX;

/// How fast the voters are, as far as this node can tell.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace {
    /// The round trip to the nearest majority, or to the leader if that is longer.
    pub(super) round_trip: Duration,
    /// How much longer such a round trip has recently taken.
    pub(super) extra_delay: Duration,
    /// The round trip, and the longest recent fsync of a voter.
    pub(super) step: Duration,
    /// The rate of the links to the fastest majority.
    pub(super) bytes_per_second: Option<u64>,
    pub(super) majority_answers: bool,
}

pub(super) struct Probes {
    own: Condition,
    reports: BTreeMap<PeerId, Reported>,
    due: Instant,
    ticked_at: Instant,
    resumed_at: Instant,
}

struct Reported {
    condition: Condition,
    at: Instant,
}

impl Probes {
    pub(super) fn new(now: Instant) -> Self {
        Probes { own: Condition::default(), reports: BTreeMap::new(), due: now, ticked_at: now, resumed_at: now }
    }

    /// Drops the reports of nodes that are gone or silent.
    pub(super) fn tick(&mut self, now: Instant, context: &EpochContext) {
        if now > self.ticked_at + TICK_PAUSE_MAX {
            self.resumed_at = now;
        }
        self.ticked_at = now;

        let is_gone = |peer: PeerId, reported: &Reported| {
            let next_due = Some(reported.at + INTERVAL).max(context.network.moved_at(peer));
            !self.answers(now, context, peer) || self.is_silent(now, context, peer, next_due)
        };
        let gone = self.reports.iter().filter(|(peer, reported)| is_gone(**peer, reported));
        for peer in Vec::from_iter(gone.map(|(peer, _)| *peer)) {
            self.reports.remove(&peer);
        }
    }

    pub(super) fn own(&self) -> &Condition {
        &self.own
    }

    /// Returns whether to send it now. A candidate sends no heartbeats, so it probes at each call.
    pub(super) fn set_own(&mut self, now: Instant, own: Condition) -> bool {
        let is_due = now >= self.due || own.activity == Activity::Campaigning || own.activity != self.own.activity;
        if is_due {
            self.due = now + INTERVAL;
        }
        self.own = own;
        is_due
    }

    pub(super) fn on_condition(&mut self, now: Instant, peer: PeerId, mut condition: Condition) {
        condition.usual_sync = condition.usual_sync.min(SYNC_MAX);
        condition.longest_sync = condition.longest_sync.min(SYNC_MAX);
        condition.stalls.truncate(STALLS_MAX);
        self.reports.insert(peer, Reported { condition, at: now });
    }

    /// `None` if the node does not answer.
    pub(super) fn condition(&self, peer: PeerId) -> Option<&Condition> {
        self.reports.get(&peer).map(|reported| &reported.condition)
    }

    pub(super) fn answers(&self, now: Instant, context: &EpochContext, peer: PeerId) -> bool {
        context.network.is_connected(peer) && !self.is_silent(now, context, peer, context.network.silent_since(peer))
    }

    fn is_silent(&self, now: Instant, context: &EpochContext, peer: PeerId, since: Option<Instant>) -> bool {
        let sync = self.condition(peer).unwrap_or(&self.own).longest_sync;
        let step = context.network.link(peer).round_trips(1) + sync;
        since.is_some_and(|since| now > since.max(self.resumed_at) + SILENCE_TIME + SILENCE_STEPS * step)
    }

    /// Returns the value for [`Condition::reached_voters`].
    pub(super) fn reached_voters(&self, context: &EpochContext) -> u32 {
        let is_reached = |voter: &PeerId| *voter == context.config.me || self.reports.contains_key(voter);
        let bits = (0..u32::BITS).map(|position| 1 << position);
        bits.zip(context.config.voters.iter()).filter(|(_, voter)| is_reached(voter)).map(|(bit, _)| bit).sum()
    }

    /// Returns another voter that campaigns, unless it has been silent for `silence_max`.
    pub(super) fn candidate(&self, now: Instant, context: &EpochContext, silence_max: Duration) -> Option<PeerId> {
        context.other_voters().find(|voter| {
            let Some(Reported { condition, at }) = self.reports.get(voter) else { return false };
            condition.activity == Activity::Campaigning
                && (now < *at + silence_max || context.network.has_moved_within(*voter, silence_max))
        })
    }

    pub(super) fn pace(&self, now: Instant, context: &EpochContext, leader: Option<PeerId>) -> Pace {
        let voters = &context.config.voters;
        let needed = voters.majority() - usize::from(voters.position(&context.config.me).is_some());
        let answering = Vec::from_iter(context.other_voters().filter(|voter| self.answers(now, context, *voter)));
        let links = Vec::from_iter(answering.iter().map(|voter| context.network.link(*voter)));

        let mut round_trips = Vec::from_iter(links.iter().filter_map(|link| link.round_trip));
        round_trips.sort_unstable();
        let to_majority = round_trips.into_iter().take(needed).max();
        let to_leader = leader.and_then(|leader| context.network.round_trip(leader));
        let round_trip = to_majority.max(to_leader).unwrap_or_default();

        let mut rates = Vec::from_iter(links.iter().filter_map(|link| link.bytes_per_second));
        rates.sort_unstable();

        let syncs = answering.iter().filter_map(|voter| self.condition(*voter)).map(|voter| voter.longest_sync);
        let is_near = |link: &&LinkEstimate| link.round_trips(1) <= 2 * round_trip;
        Pace {
            round_trip,
            extra_delay: links.iter().filter(is_near).map(|link| link.extra_delay).max().unwrap_or_default(),
            step: round_trip + syncs.fold(self.own.longest_sync, Duration::max),
            bytes_per_second: rates.into_iter().rev().take(needed).min(),
            majority_answers: answering.len() >= needed,
        }
    }

    /// Returns the first cause for each stalled node. The others follow from it.
    pub(super) fn stalls(&self) -> Vec<Stall> {
        let conditions = self.reports.values().map(|reported| &reported.condition).chain([&self.own]);
        let mut stalls = Vec::from_iter(conditions.flat_map(|condition| &condition.stalls).copied());
        stalls.sort_unstable();
        stalls.dedup_by_key(|stall| stall.node);
        stalls
    }
}
