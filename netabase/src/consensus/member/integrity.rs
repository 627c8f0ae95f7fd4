//! Detects whether this node's records differ from those of the other voters, and quarantines the node if they do.
//!
//! ```text
//! followers ─ heartbeat answers: checksums ─▶ leader compares ─ heartbeats: the result ─▶ followers check their own
//! ```
//!
//! Invariants:
//! - A node whose checksum differs from that of a majority of the voters records this durably and stops, even if it
//!   leads.
//! - So does a node whose rows do not match its own checksum, as soon as a majority runs without it.
//! - Less than a majority never stops a node.
//! - A node that is rebuilding its records reports no checksums, serves no rows and runs no Paxos instance until it has
//!   finished.

use std::collections::BTreeMap;

use libp2p::PeerId;

use super::peers::Peers;
use crate::collections::HashMap;
use crate::consensus::checkpoint::{CHECKPOINTS_MAX, Checkpoint, CheckpointComparison, compare};
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::machine::Sum;

/// The checksums of the voters, and what follows from them.
#[derive(Debug, Default)]
pub(super) struct Integrity {
    /// The last checksums that each voter sent to this leader.
    reported: HashMap<PeerId, Vec<Checkpoint>>,
    /// The result of the comparison, which this leader sends with its heartbeats.
    comparison: Option<CheckpointComparison>,
    /// The checksums on which a majority of the voters agreed, also for rounds that this node has not reached yet.
    agreed: BTreeMap<Round, Sum>,
    /// The round at which the voters differ without a majority; `None` if they do not.
    differs: Option<Round>,
    /// Whether this node is replacing all its records.
    rebuilding: bool,
    /// Whether the stored rows do not match their checksum.
    is_store_damaged: bool,
}

impl Integrity {
    pub(super) fn new(rebuilding: bool) -> Self {
        Integrity { rebuilding, ..Integrity::default() }
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.rebuilding
    }

    pub(super) fn differs(&self) -> Option<Round> {
        self.differs
    }

    /// The result of the last comparison, for heartbeats.
    pub(super) fn comparison(&self) -> Option<CheckpointComparison> {
        self.comparison
    }

    /// Records the result of a comparison, of this leader or from a heartbeat.
    pub(super) fn on_comparison(&mut self, comparison: Option<CheckpointComparison>) {
        let Some(comparison) = comparison else { return };
        match comparison {
            CheckpointComparison::Agreed(Checkpoint { round, sum }) => {
                self.differs = self.differs.filter(|differs| *differs > round);
                self.agreed.insert(round, sum);
                while self.agreed.len() > CHECKPOINTS_MAX {
                    self.agreed.pop_first();
                }
            }
            // Differences at earlier rounds are outdated.
            CheckpointComparison::Differ(round)
                if self.differs.max(self.agreed.keys().next_back().copied()) < Some(round) =>
            {
                if self.differs.is_none() {
                    tracing::error!(
                        round,
                        "the voters hold different records, and no majority agrees: find out which node is right"
                    );
                }
                self.differs = Some(round);
            }
            CheckpointComparison::Differ(_) => {}
        }
    }

    /// Returns a round at which the checksum of a majority differs from this node's own.
    pub(super) fn contradicted_round(&self, context: &EpochContext) -> Option<Round> {
        let differs = |mine: &Checkpoint| self.agreed.get(&mine.round).is_some_and(|sum| *sum != mine.sum);
        self.checkpoints(context).into_iter().find(differs).map(|mine| mine.round)
    }

    pub(super) fn on_store_damaged(&mut self) {
        self.is_store_damaged = !self.rebuilding;
    }

    /// Returns the current round if the store is damaged, and a majority of the voters runs without this node. Otherwise, stopping
    /// would turn one wrong record into an outage.
    pub(super) fn damaged_round(&self, context: &EpochContext, peers: &Peers) -> Option<Round> {
        let voters = &context.config.voters;
        let others = voters.iter().filter(|voter| peers.connected().contains_key(voter));
        (self.is_store_damaged && others.count() >= voters.majority()).then(|| context.replica.applied())
    }

    /// The checksums that this node reports.
    pub(super) fn checkpoints(&self, context: &EpochContext) -> Vec<Checkpoint> {
        if self.rebuilding { Vec::new() } else { context.replica.checkpoints() }
    }

    /// Stores the checksums of a voter and compares those of all voters. Returns `false` if the peer is no voter.
    pub(super) fn on_checkpoints(
        &mut self,
        context: &EpochContext,
        peers: &Peers,
        peer: PeerId,
        mut reported: Vec<Checkpoint>,
    ) -> bool {
        let voters = &context.config.voters;
        self.reported.retain(|peer, _| voters.position(peer).is_some());
        if voters.position(&peer).is_none() {
            return false;
        }
        reported.truncate(CHECKPOINTS_MAX);
        self.reported.insert(peer, reported);
        let (me, mine) = (context.config.me, self.checkpoints(context));
        let others = self.reported.iter().filter(|(peer, _)| **peer != me);
        let mut all: Vec<(PeerId, &[Checkpoint])> = others.map(|(peer, reported)| (*peer, &reported[..])).collect();
        all.push((me, &mine));
        self.comparison = compare(voters, &all, |voter| *voter == me || peers.connected().contains_key(voter));
        self.on_comparison(self.comparison);
        true
    }
}
