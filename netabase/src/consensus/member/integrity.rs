//! Detects whether this node's records differ from those of the other voters, and quarantines the node if they do.
//!
//! ```text
//! followers ─ heartbeat answers: checksums ─▶ leader compares ─ heartbeats: the result ─▶ followers check their own
//! ```
//!
//! Invariants:
//! - A node whose checksum differs from that of a majority of the voters records this durably and stops, even if it
//!   leads.
//! - Less than a majority never stops a node.
//! - A node that is rebuilding its records reports no checksums, serves no rows and runs no Paxos instance until it has
//!   finished.

use libp2p::PeerId;

use super::ConsensusTask;
use crate::collections::{HashMap, SortedMap};
use crate::consensus::checkpoint::{CHECKPOINTS_MAX, Checkpoint, CheckpointComparison, compare};
use crate::consensus::id::Round;
use crate::error::{Error, Result};
use crate::machine::Sum;

/// The checksums of the voters, and what follows from them.
#[derive(Debug, Default)]
pub(super) struct Integrity {
    /// The last checksums that each voter sent to this leader.
    reported: HashMap<PeerId, Vec<Checkpoint>>,
    /// The result of the comparison, which this leader sends with its heartbeats.
    comparison: Option<CheckpointComparison>,
    /// The checksums on which a majority of the voters agreed, also for rounds that this node has not reached yet.
    agreed: SortedMap<Round, Sum>,
    /// The round at which the voters differ without a majority; `None` if they do not.
    differs: Option<Round>,
    /// Whether this node is replacing all its records.
    rebuilding: bool,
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

    fn record_result(&mut self, comparison: CheckpointComparison) {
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
    fn contradicted(&self, own: &[Checkpoint]) -> Option<Round> {
        own.iter().find(|own| self.agreed.get(&own.round).is_some_and(|sum| *sum != own.sum)).map(|own| own.round)
    }
}

impl ConsensusTask {
    /// The checksums that this node reports.
    pub(super) fn checkpoints(&self) -> Vec<Checkpoint> {
        if self.integrity.rebuilding { Vec::new() } else { self.context.replica.checkpoints() }
    }

    /// Stores the checksums of a peer and compares those of all voters.
    pub(super) fn on_checkpoints(&mut self, peer: PeerId, mut reported: Vec<Checkpoint>) -> Result<()> {
        let voters = &self.context.config.voters;
        self.integrity.reported.retain(|peer, _| voters.position(peer).is_some());
        if voters.position(&peer).is_none() {
            return Ok(());
        }
        reported.truncate(CHECKPOINTS_MAX);
        self.integrity.reported.insert(peer, reported);
        let (me, own) = (self.context.config.me, self.checkpoints());
        let others = self.integrity.reported.iter().filter(|(peer, _)| **peer != me);
        let mut all: Vec<(PeerId, &[Checkpoint])> = others.map(|(peer, reported)| (*peer, &reported[..])).collect();
        all.push((me, &own));
        self.integrity.comparison = compare(voters, &all, |voter| *voter == me || self.peers.contains_key(voter));
        self.on_comparison(self.integrity.comparison)
    }

    /// Handles the result of a comparison.
    pub(super) fn on_comparison(&mut self, comparison: Option<CheckpointComparison>) -> Result<()> {
        if let Some(comparison) = comparison {
            self.integrity.record_result(comparison);
        }
        self.check_integrity()
    }

    /// Stops this node if a majority of the voters holds other records.
    pub(super) fn check_integrity(&mut self) -> Result<()> {
        let Some(round) = self.integrity.contradicted(&self.checkpoints()) else { return Ok(()) };
        tracing::error!(round, "this node holds other records than a majority of the voters: it stops");
        self.context.stop_voting();
        self.stop_instance();
        if let Err(error) = self.identity_store.quarantine(round) {
            tracing::error!(%error, "cannot record the quarantine: do not start this node again without `rebuild`");
        }
        Err(Error::Quarantined { round })
    }

    /// Fetches a snapshot, whatever this node's log and store contain.
    pub(super) fn fetch_rebuild_snapshot(&mut self) {
        if let Some(peer) = self.peers_to_ask().first() {
            self.fetch_snapshot(*peer);
        }
    }

    /// Ends the rebuild: the records were replaced, so this node becomes a normal member again.
    pub(super) fn end_rebuilding(&mut self) -> Result<()> {
        if !self.integrity.rebuilding {
            return Ok(());
        }
        self.identity_store.release()?;
        self.integrity = Integrity::default();
        tracing::info!(round = self.context.replica.applied(), "this node has rebuilt its records");
        Ok(())
    }
}
