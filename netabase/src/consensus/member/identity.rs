//! The identity under which this node votes, and the detection of old copies of its data directory: peers remember the
//! progress of each node and report it in their greetings.
//!
//! Invariant: if a node's directory is older than what a peer recorded about it, the node no longer votes in this
//! epoch, because it may have forgotten votes (D9). There are two signs: a start number that the directory does not
//! contain, and a synced round that it has not reached. The leader's heartbeats contain the synced round of every
//! voter, and each voter records them every few seconds.

use std::time::Duration;

use libp2p::PeerId;

use super::parts::IdentityStore;
use crate::collections::HashSet;
use crate::command::VoteLogId;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::log::{LastSeen, LastSeenUpdate, Mirror};
use crate::entropy;
use crate::error::{Error, Result};
use crate::machine::Roster;
use crate::tasks::time::Instant;

/// Interval at which the progress of the other voters is recorded. Each time costs a commit of the log.
const RECORD_INTERVAL: Duration = Duration::from_secs(3);
/// That commit has about four fsyncs, for which writes wait. So on a slow disk, the interval is as long as this many fsyncs.
const RECORD_INTERVAL_SYNCS: u32 = 40;

/// Decides whether this node votes in the current epoch.
pub(super) struct VoteIdentity {
    store: Box<dyn IdentityStore>,
    vote_log: VoteLogId,
    votes: bool,
    /// The start numbers of this node that its directory contains.
    starts: Vec<u64>,
    /// The peers that have recorded the current start of this node.
    start_known_by: HashSet<PeerId>,
    /// Earliest time to record the progress of the other voters again.
    next_progress_record: Instant,
}

impl VoteIdentity {
    pub(super) fn new(
        now: Instant,
        context: &EpochContext,
        store: Box<dyn IdentityStore>,
        vote_log: VoteLogId,
        starts: Vec<u64>,
    ) -> Self {
        let votes =
            context.config.own_incarnations.votes(&context.replica.roster(), context.config.me, vote_log.resets);
        VoteIdentity { store, vote_log, votes, starts, start_known_by: HashSet::default(), next_progress_record: now }
    }

    pub(super) fn store(&self) -> &dyn IdentityStore {
        &*self.store
    }

    pub(super) fn vote_log(&self) -> VoteLogId {
        self.vote_log
    }

    pub(super) fn votes(&self) -> bool {
        self.votes
    }

    /// This node votes in the new epoch if its seal names the current vote log.
    pub(super) fn enter_epoch(&mut self, context: &EpochContext, roster: &Roster) {
        self.votes = context.config.own_incarnations.votes(roster, context.config.me, self.vote_log.resets);
    }

    /// Continues with a new vote log, which votes from the next epoch whose seal names it (D9).
    pub(super) fn give_up_vote(&mut self, reason: &str) -> Result<()> {
        self.votes = false;
        self.vote_log = self.vote_log.next(entropy::bytes());
        self.store.reset_votes(self.vote_log, reason)
    }

    /// Called when a peer has answered a greeting of this process, and so has recorded the current start number.
    pub(super) fn on_start_recorded(&mut self, by: PeerId) {
        self.start_known_by.insert(by);
    }

    /// Records the progress of the other voters in the log.
    pub(super) fn record_progress(&mut self, now: Instant, context: &EpochContext, synced_rounds: &[Round]) {
        if now < self.next_progress_record || synced_rounds.len() != context.config.voters.len() {
            return;
        }
        let sync = context.log.recent_commits().median().unwrap_or_default();
        self.next_progress_record = now + RECORD_INTERVAL.max(RECORD_INTERVAL_SYNCS * sync);
        for (peer, &durable) in context.config.voters.iter().zip(synced_rounds) {
            if context.log.durable(|log| log.seen(peer)).is_some_and(|seen| seen.durable < durable) {
                // If the queue is full, the next call records the progress.
                let _ = context.log.update_last_seen(*peer, LastSeenUpdate::Synced(durable));
            }
        }
    }

    /// Compares a peer's record of this node with its directory. Returns whether the directory is an older copy.
    pub(super) fn is_old_copy(&mut self, context: &EpochContext, by: PeerId, mut seen: LastSeen) -> Result<bool> {
        if context.config.own_incarnations.contains(seen.incarnation) {
            // The peer may have met this directory in an epoch in which it used its other incarnation.
            seen.incarnation = context.config.incarnation;
        }
        if seen.incarnation != context.config.incarnation {
            return Ok(false);
        }
        let is_known = self.starts.contains(&seen.start);
        if !is_known && self.start_known_by.contains(&by) {
            return Err(Error::DataDirectory {
                reason: format!(
                    "another running node uses a copy of it and the same key ({by} sees both): stop that node, then \
                     start this one again. The other machine can join with an empty directory, a key of its own and a \
                     new invite"
                )
                .into(),
            });
        }
        if !is_known {
            self.store.record_start(seen.start)?;
            self.starts.push(seen.start);
            // The peer records the current start now, so any other number that it reports later belongs to another
            // process.
            self.start_known_by.insert(by);
        }
        Ok(!is_known || context.log.durable(Mirror::end) < seen.durable)
    }
}
