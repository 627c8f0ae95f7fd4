//! Starts, stops and restarts the Paxos instance of this node.
//!
//! Invariants:
//! - A node that must not vote runs no instance (D9).
//! - Results of a stopped instance are ignored.

use std::time::Duration;

use super::{ConsensusTask, copy_error};
use crate::consensus::instance::{InstanceError, PaxosInstance};
use crate::consensus::leadership::LeadershipRole;
use crate::entropy;
use crate::error::{Error, Result, repair_advice};
use crate::tasks::time::Instant;

/// Pause before a failed Paxos instance is restarted.
const RESTART_PAUSE: Duration = Duration::from_millis(50);

impl ConsensusTask {
    /// Starts the Paxos instance from the log, if this node may vote.
    pub(super) async fn start_instance(&mut self) -> Result<()> {
        if !self.votes || self.integrity.is_rebuilding() {
            return Ok(());
        }
        match PaxosInstance::start(&self.context).await {
            Ok(instance) => {
                self.instance = Some(instance);
                Ok(())
            }
            // The log is paused because the disk is full: the instance starts once there is room.
            Err(_) if self.context.log.is_paused() => Ok(()),
            Err(cause) => Err(error_of(cause)),
        }
    }

    /// Drops the Paxos instance with its appends and its campaign. Late reports about it carry an old instance number.
    pub(super) fn stop_instance(&mut self) {
        self.instance = None;
        self.instance_number += 1;
        self.campaign_in_flight = false;
        self.proposer.reset();
    }

    /// Restarts the Paxos instance after it ended, unless the log or the store failed.
    pub(super) async fn on_instance_ended(&mut self, cause: InstanceError) -> Result<()> {
        self.stop_instance();
        if let LeadershipRole::Leader { .. } | LeadershipRole::Candidate | LeadershipRole::PreCandidate =
            self.leadership.role()
        {
            self.leadership.on_lost(Instant::now());
        }
        if let InstanceError::Failed(failed) = cause {
            return Err(error_of(InstanceError::Failed(failed)));
        }
        self.context.open_gate();
        self.local_status.send_modify(|local_status| local_status.instance_restarts += 1);
        tokio::time::sleep(RESTART_PAUSE).await;
        self.start_instance().await
    }

    /// Gives up this node's vote in the current epoch (D9). It continues with a new vote log, which votes again from
    /// the next epoch whose seal names it.
    pub(super) fn give_up_vote(&mut self, reason: &str) -> Result<()> {
        tracing::error!(reason, "this node no longer votes in this epoch; it only follows");
        self.context.stop_voting();
        self.stop_instance();
        self.votes = false;
        self.leadership.on_lost(Instant::now());
        self.own = self.own.next(entropy::bytes());
        self.identity_store.reset_votes(self.own, reason)
    }

    /// Gives up the vote after a failed sync (D13). The operating system may have dropped the unsynced pages, and no
    /// later sync would report that, so a restarted node could forget votes. A single voter keeps its vote, because
    /// there is no other node to follow. A disk that was only full has lost nothing.
    pub(super) fn give_up_vote_if_log_failed(&mut self) {
        let failed = self.context.log.failure().is_some() && !self.context.log.is_full();
        if !failed || !self.votes || self.context.config.voters.len() == 1 {
            return;
        }
        if let Err(error) = self.give_up_vote("its consensus log could not be synced") {
            tracing::error!(%error, "cannot record that this node must not vote: remove its `log.redb`");
        }
    }
}

pub(super) fn error_of(cause: InstanceError) -> Error {
    match cause {
        InstanceError::Failed(failed) => copy_error(&failed.0),
        InstanceError::Panicked => {
            Error::Storage { reason: format!("the consensus log cannot be read. {}", repair_advice()), source: None }
        }
    }
}
