//! Detects old copies of a data directory: peers remember the progress of each node and report it in their greetings.
//!
//! Invariant: if a node's directory is older than what a peer recorded about it, the node no longer votes in this
//! epoch, because it may have forgotten votes (D9). There are two signs: a start number that the directory does not
//! contain, and a synced round that it has not reached. The leader's heartbeats contain the synced round of every
//! voter, and each voter records them about once a second.

use std::time::Duration;

use libp2p::PeerId;

use super::ConsensusTask;
use crate::consensus::id::Round;
use crate::consensus::log::{LastSeen, LastSeenUpdate, Mirror};
use crate::error::{Error, Result};
use crate::tasks::time::Instant;

/// Interval at which the progress of the other voters is recorded.
const NOTE_EVERY: Duration = Duration::from_secs(1);

impl ConsensusTask {
    /// The synced round of each voter's store, as far as this leader knows, in the order of the voters.
    pub(super) fn stores(&self) -> Vec<Round> {
        let durable = |peer: &PeerId| {
            if *peer == self.context.config.me {
                self.durable_round()
            } else {
                self.progress.get(peer).map_or(0, |progress| progress.durable)
            }
        };
        self.context.config.voters.iter().map(durable).collect()
    }

    /// Records the progress of the other voters in the log.
    pub(super) fn note_stores(&mut self, now: Instant, stores: &[Round]) {
        if now < self.note_after || stores.len() != self.context.config.voters.len() {
            return;
        }
        self.note_after = now + NOTE_EVERY;
        for (peer, &durable) in self.context.config.voters.iter().zip(stores) {
            if self.context.log.durable(|log| log.seen(peer)).is_some_and(|seen| seen.durable < durable) {
                // If the queue is full, the next call records the progress.
                let _ = self.context.log.update_last_seen(*peer, LastSeenUpdate::Synced(durable));
            }
        }
    }

    /// Compares a peer's record of this node with its directory.
    pub(super) fn on_seen(&mut self, by: PeerId, mut seen: LastSeen) -> Result<()> {
        if self.context.config.own_incarnations.contains(seen.incarnation) {
            // The peer may have met this directory in an epoch in which it used its other incarnation.
            seen.incarnation = self.context.config.incarnation;
        }
        if seen.incarnation != self.context.config.incarnation {
            return Ok(());
        }
        let is_known = self.starts.contains(&seen.start);
        if !is_known && self.start_known_by.contains(&by) {
            return Err(Error::DataDirectory {
                reason: format!(
                    "another running node uses a copy of it and the same key ({by} sees both): stop that node, then \
                     start this one again. The other machine can join with an empty directory, a key of its own and a \
                     new invite"
                ),
            });
        }
        if !is_known {
            self.identity_store.record_start(seen.start)?;
            self.starts.push(seen.start);
            // The peer records the current start now, so any other number that it reports later belongs to another
            // process.
            self.start_known_by.insert(by);
        } else if self.context.log.durable(Mirror::end) >= seen.durable {
            return Ok(());
        }
        if self.votes {
            self.give_up_vote(&format!(
                "its directory is an older copy: {by} has recorded later progress of this node"
            ))?;
        }
        Ok(())
    }
}
