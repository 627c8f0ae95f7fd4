//! Detects that the records of a stopped node may lack acknowledged writes.
//!
//! Invariant: an error advises an incomplete backup only if the log has no further write that can be applied.

use super::StoppedNode;
use crate::cluster::Epoch;
use crate::command::{Action, Batch, Command, Entry, RequestsStep};
use crate::consensus::{SalvagedLog, member_id};
use crate::error::{Error, Result};
use crate::node::eventual_starts::EVENTUAL_IS_OLDER;
use crate::node::recover_alone::OldLogs;
use crate::schema::RecordId;

const ACCEPT_LOSS: &str = "Back up another node, or put the right files back. If you can do neither, save the remaining \
    records: in Rust, call `allow_incomplete_backup` on this inspector; on the command line, add `--stale`";

impl StoppedNode {
    /// How to get the writes that only the log has.
    pub(crate) const APPLY_LOG: &str = "Start the node, and it applies the rest. Then use the running node, or stop the \
        writes and call its `shutdown`. If it cannot start, as without its key or a majority, write a backup in a program \
        with your record types and the cargo feature `tools`: \
        `netabase::tools::Inspector::open_as::<YourSchema>(dir).await?.backup(file, |_| ()).await?`";

    /// Fails if the log continues the records with further writes.
    pub(crate) fn check_log_is_applied(&self) -> Result<()> {
        // Without later rounds, the roster is not read. A damaged page of it must not prevent an export.
        let has_later_rounds = self.all_logs().any(|log| log.rounds_after(self.applied()).next().is_some());
        if has_later_rounds && self.has_next_round()? && self.has_later_writes()? {
            let applied = self.applied();
            let reason = format!("the writes after round {applied} are only in its log. {}", Self::APPLY_LOG);
            return Err(Error::DataDirectory { reason: reason.into() });
        }
        Ok(())
    }

    /// Fails if a backup may lack an acknowledged write that this node had stored.
    pub(crate) fn check_backup_is_complete(&self) -> Result<()> {
        self.check_log_is_applied()?;

        // All causes, since the caller can only accept them together.
        let mut causes = Vec::from_iter(self.loss_in_log()?);
        causes.extend(self.journal_damage.clone());
        if self.has_older_eventual_store() {
            causes.push(EVENTUAL_IS_OLDER.to_owned());
        }
        if let Some(round) = self.metadata.as_ref().and_then(|metadata| metadata.quarantine) {
            causes.push(format!("its records were damaged or differed from a majority at round {round}"));
        }
        if causes.is_empty() {
            return Ok(());
        }

        let reason = format!("a backup may lack acknowledged writes: {}. {ACCEPT_LOSS}", causes.join("; "));
        Err(Error::DataDirectory { reason: reason.into() })
    }

    /// Returns why later writes cannot be applied, if there may be any.
    fn loss_in_log(&self) -> Result<Option<String>> {
        let Some(metadata) = &self.metadata else { return Ok(None) };
        let Some(mirror) = self.log().and_then(SalvagedLog::mirror) else {
            let damage = self.log().and_then(SalvagedLog::damage);
            return Ok(Some(damage.map_or("its consensus log cannot be read", |reason| reason.as_str()).to_owned()));
        };
        if self.has_next_round()? {
            return Ok(None);
        }

        let next = self.applied() + 1;
        let is_pruned = mirror.chosen() >= next;
        // The only voter has acknowledged nothing after a round that it had not stored.
        let is_only_voter = matches!(&self.roster()?.voters[..], [only] if only.id == member_id(&metadata.peer));
        let has_gap = is_pruned || (!is_only_voter && self.has_later_writes()?);
        Ok(has_gap.then(|| format!("its log lacks round {next}, so the later rounds cannot be applied")))
    }

    fn has_next_round(&self) -> Result<bool> {
        let epoch = Epoch(self.roster()?.epoch);
        Ok(self.all_logs().any(|log| log.entry(epoch, self.applied() + 1).is_some()))
    }

    fn has_later_writes(&self) -> Result<bool> {
        let current_epoch = Epoch(self.roster()?.epoch);
        let mut entries = self.all_logs().flat_map(|log| log.entries_after(self.applied()));
        // After a seal, the later entries of its epoch are void.
        Ok(entries.any(|(epoch, _, found)| epoch >= current_epoch && has_writes(&found.entry)))
    }

    fn all_logs(&self) -> impl Iterator<Item = &SalvagedLog> {
        self.logs.iter().flat_map(OldLogs::both)
    }
}

/// Returns whether a backup needs this entry. It has no sessions or members, and a restored node removes expired records and
/// results, and raises its protocol level by itself.
fn has_writes(entry: &Entry) -> bool {
    let is_write = |command: &Command| match command {
        Command::Execute { action: Action::Upgrade(record), .. } => *record != RecordId::LEVEL,
        Command::Execute { action: Action::Requests(step), .. } => !matches!(**step, RequestsStep::Age { .. }),
        Command::Execute { action, .. } => !matches!(action, Action::MembershipChange(_) | Action::Expire { .. }),
        Command::Open { .. } | Command::OpenSecret { .. } | Command::Close { .. } | Command::Seal(_) => false,
    };
    // An entry that cannot be decoded may have the commands of a later release.
    let Ok(batch) = Batch::decode(&entry.body) else { return !entry.body.is_empty() };
    batch.commands.iter().any(is_write)
}
