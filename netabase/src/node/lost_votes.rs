//! Detects that a node has lost its vote state: its consensus log no longer holds all of its votes.
//!
//! Invariants:
//! - A node whose log is missing, damaged or older than its store never votes with the old `VoteLogId` again (D9). That
//!   is durable before a new log is created.
//! - A new log starts at the round of the store, so that the next start can compare the two again.

use std::sync::Arc;

use super::assemble::{NodeParts, OpenedDirectory};
use super::damage::DamageReports;
use super::metadata::NodeMetadata;
use super::volume::Volume;
use crate::cluster::{Epoch, Round};
use crate::consensus::{Installation, Log, LogOwner, member_id};
use crate::entropy;
use crate::error::{Error, Result, lost_log_advice};
use crate::machine::Machine;
use crate::storage::{StoreError, StoreKind};

pub(super) fn lost_vote_report(reason: &str) -> String {
    format!("{reason}. This node follows without a vote until the next epoch. Check its disk")
}

impl NodeParts {
    /// Opens the log of a directory that was used before. A node that has lost its vote state gets a new `VoteLogId`.
    pub(super) async fn open_existing(
        &self,
        mut metadata: NodeMetadata,
        owner: LogOwner,
        machine: Machine,
        installing: Option<Installation>,
        damage: &DamageReports,
    ) -> Result<OpenedDirectory> {
        let alone = self.is_only_voter(&machine);
        let (log, votes_reset) = match self.open_log(owner) {
            Ok(log) if is_log_older(&log, machine.applied(), installing) && self.is_durable(self.store) => {
                let reason = "its consensus log is older than its records";
                if let Err(error) = self.reset_votes(&mut metadata, alone, reason, damage) {
                    log.close().await;
                    return Err(error);
                }
                (log, true)
            }
            Ok(log) => (log, false),
            Err(UnusableLog::Gone(reason)) => {
                self.reset_votes(&mut metadata, alone, &reason, damage)?;
                self.volume.rename_unusable_log()?;
                (self.new_log(metadata.log_owner())?, true)
            }
            Err(UnusableLog::Failed(error)) => return Err(error),
        };
        Ok(OpenedDirectory { metadata, log, machine, installing, votes_reset, is_new: false, admitted: 0 })
    }

    /// Records that the node must fetch all records again. Until it has, it does not start with its own ones.
    pub(super) fn mark_for_rebuild(
        &self,
        metadata: NodeMetadata,
        round: u64,
        machine: &Machine,
    ) -> Result<NodeMetadata> {
        let refused = |reason: &str| Err(Error::Configuration { option: "rebuild", reason: reason.into() });
        if self.is_only_voter(machine) {
            return refused(
                "this node is the only voter of its cluster, so no other node has the records: restore a backup \
                 instead",
            );
        }
        let round = metadata.quarantine.map_or(round, |quarantine| quarantine.max(round));
        let metadata = NodeMetadata { quarantine: Some(round), ..metadata };
        metadata.write(&*self.volume)?;
        Ok(metadata)
    }

    fn is_only_voter(&self, machine: &Machine) -> bool {
        matches!(&machine.roster().voters[..], [only] if only.id == member_id(&self.identity.peer_id()))
    }

    pub(super) fn new_log(&self, owner: LogOwner) -> Result<Log> {
        Ok(Log::open_or_create(self.volume.open_log().map_err(StoreError::into_error)?, owner)?
            .reopened_with(Box::new(Arc::clone(&self.volume))))
    }

    /// Opens the log of a directory that must have one.
    fn open_log(&self, owner: LogOwner) -> Result<Log, UnusableLog> {
        Ok(open_log(&*self.volume, owner)?.reopened_with(Box::new(Arc::clone(&self.volume))))
    }

    pub(super) fn is_durable(&self, kind: StoreKind) -> bool {
        kind != StoreKind::Memory
    }

    /// Records that this node has lost its vote state, before it sends anything (D9). Fails for a sole voter, which has
    /// no other node to follow.
    fn reset_votes(
        &self,
        metadata: &mut NodeMetadata,
        alone: bool,
        reason: &str,
        damage: &DamageReports,
    ) -> Result<()> {
        if alone {
            return Err(Error::DataDirectory {
                reason: format!(
                    "{reason}, and its store names no other voter. {}",
                    lost_log_advice(metadata.cluster())
                )
                .into(),
            });
        }
        damage.report(lost_vote_report(reason));
        *metadata = metadata.clone().votes_reset(metadata.vote_log().next(entropy::bytes()), reason);
        metadata.write(&*self.volume)
    }
}

/// Starts the log at the round of the store: after a snapshot was installed, or the vote state was lost.
pub(super) async fn start_log_at_store(log: &Log, machine: &Machine, round: Round) -> Result<()> {
    let written = log.install(Epoch(machine.roster().epoch), round).await;
    written.map_err(|_| Error::Storage {
        reason: "the consensus log cannot be written: check the disk, then start this node again".into(),
        source: None,
    })
}

/// Creates and closes the log of a new cluster whose store is at `round`. `failure` is the error's text if it cannot
/// be written.
pub(super) async fn create_log(volume: &dyn Volume, owner: LogOwner, round: Round, failure: &str) -> Result<()> {
    let log = Log::open_or_create(volume.open_log().map_err(StoreError::into_error)?, owner)?;
    let written = log.install(Epoch(0), round).await;
    log.close().await;
    written.map_err(|_| Error::Storage { reason: failure.into(), source: None })
}

/// Opens the log of a directory that must have one.
pub(super) fn open_log(volume: &dyn Volume, owner: LogOwner) -> Result<Log, UnusableLog> {
    if !volume.has_log() {
        return Err(UnusableLog::Gone("its consensus log is missing".into()));
    }
    let files = volume.open_log().map_err(|error| match error {
        StoreError::Damaged(what) | StoreError::Foreign(what) => {
            UnusableLog::Gone(format!("its consensus log is damaged ({what})"))
        }
        other => UnusableLog::Failed(other.into_error()),
    })?;
    Log::open(files, owner).map_err(|error| match error {
        Error::DataDirectory { reason } => UnusableLog::Gone(reason.into()),
        other => UnusableLog::Failed(other),
    })
}

/// Returns whether the log is older than the records (D9). During an installation the log need not reach the round of
/// the snapshot, but it must still hold what it held when the installation began.
pub(super) fn is_log_older(log: &Log, applied: Round, installing: Option<Installation>) -> bool {
    let (epoch, chosen, ballot) = log.durable(|log| (log.epoch(), log.chosen(), log.ballot()));
    match installing {
        // In a later epoch, the log has already recorded the snapshot, and its ballots belong to that epoch.
        Some(before) if epoch == before.epoch => chosen < before.chosen || ballot < before.ballot,
        Some(before) => epoch < before.epoch,
        None => chosen < applied,
    }
}

/// Why a log cannot be used.
pub(super) enum UnusableLog {
    /// The log is missing, damaged or belongs to another directory, so the votes of this node are lost (D9).
    Gone(String),
    /// The log may be intact, but cannot be read now.
    Failed(Error),
}
