//! Finds a mistaken removal in the history of a node, and undoes it.

use std::ops::RangeInclusive;

use libp2p::PeerId;
use serde_json::Value;

use super::Inspector;
use super::survey::Survey;
use crate::cluster::rpc::Rpc;
use crate::cluster::tool_message::{ListRemovals, RemovedRecords, UndoRemoval};
use crate::error::{Error, Result};
use crate::machine::{RemovalRounds, UndoReport};
use crate::schema::RecordId;

/// The answers of healthy nodes to one survey rarely differ by more rounds.
const LAG_ROUNDS_MAX: u64 = 16;

/// The removals of one record type in the history of one node. Returned by [`Inspector::removals`]. The
/// [guide](crate::docs::recovery#undo-a-removal) shows the commands.
#[derive(Clone, Debug)]
pub struct Removals {
    inspector: Inspector,
    removed: RemovedRecords,
    node: PeerId,
    history_start: u64,
    /// Whether the caller may have taken its rounds from a node that numbers them in another way.
    needs_named_node: bool,
    accepts_part: bool,
}

impl Inspector {
    /// Returns the removals of a record type, or with a key those of one record. Without `node`, it uses the node with the longest
    /// history. Each node has its own rounds for eventually consistent records, so their undo needs the node that has listed them.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if there is no such record type. Otherwise as for
    /// [`invite`](Self::invite).
    pub async fn removals(&self, record_type: &str, key: Option<&Value>, node: Option<PeerId>) -> Result<Removals> {
        let is_eventual = self.records.describe(record_type)?.eventual;
        let key = key.map(|key| self.records.encoded_key(record_type, key)).transpose()?;
        let removed = RemovedRecords { record: RecordId::named(record_type), key };

        let client = self.client("removals")?;
        let survey = Survey::of_client(client, self.connect_by).await?;
        let needs_named_node = is_eventual && node.is_none() && survey.nodes.len() > 1;

        let newest_round = survey.answers().map(|(_, health)| health.applied).max().unwrap_or(0);
        let mut candidates = Vec::new();
        for (other, health) in survey.answers().filter(|(other, _)| node.is_none_or(|named| named == other.peer)) {
            let Ok(history_start) = client.history_start_at(other.peer, removed.record).await else { continue };
            // A node that is far behind often has the oldest history, but lacks the removal.
            let is_behind = newest_round - health.applied > LAG_ROUNDS_MAX;
            let is_unfit = is_behind || !health.has_leader || health.is_disk_full;
            candidates.push((is_unfit, history_start, other.peer));
        }
        let Some((_, history_start, node)) = candidates.into_iter().min() else {
            let is_down = |node| Error::Network {
                reason: format!("the node {node} does not answer: start it, or use another one").into(),
            };
            return Err(node.map_or(Error::NoQuorum, is_down));
        };
        Ok(Removals { inspector: self.clone(), removed, node, history_start, needs_named_node, accepts_part: false })
    }
}

impl Removals {
    /// Returns the node whose history is used.
    #[must_use]
    pub fn node(&self) -> PeerId {
        self.node
    }

    /// Returns the round at which that history begins: 1 unless it was cut.
    #[must_use]
    pub fn history_start(&self) -> u64 {
        self.history_start
    }

    /// Accepts a history that may lack a part of the removal, like `--partial`.
    #[must_use]
    pub fn partial(self) -> Self {
        Removals { accepts_part: true, ..self }
    }

    /// Returns the rounds of the last removals, the newest first: at most `limit` entries, and at most 1,000.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] during a large removal. Otherwise as for [`Inspector::invite`].
    pub async fn list(&self, limit: u32) -> Result<Vec<RemovalRounds>> {
        self.ask(ListRemovals { removed: self.removed.clone(), limit }).await
    }

    /// Returns what [`undo`](Self::undo) would do now, and changes nothing.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records.
    ///
    /// # Errors
    /// Those of [`undo`](Self::undo).
    pub async fn plan(&self, rounds: RangeInclusive<u64>) -> Result<UndoReport> {
        self.ask(UndoRemoval { is_plan: true, ..self.request(rounds)? }).await
    }

    /// Restores the records that were removed in these rounds, with the cascades and the cleared references in these rounds. Records
    /// that were written since stay as they are. Check the report for records that were [refused](super::UndoOutcome::Refused).
    ///
    /// | The record | Result |
    /// | --- | --- |
    /// | was written or removed since, also after the plan | It stays as it is, and gets no reference back. Restored records may refer to it |
    /// | has only lost or regained references through other removals and their undo | It gets its references back |
    /// | had lost references, and another removal has taken it since | It stays away. If you undo that removal, too, repeat this call |
    /// | has expired | It stays away |
    /// | has an earlier version | It is converted, or refused if the program has dropped that version |
    /// | has a reference with `clear` to a missing record | It returns without that reference. Repeat the call after you have restored the other record |
    /// | has another reference to a missing record, or a unique value that was taken since | It is refused. Restore or change the other record |
    /// | is in a cycle of two or more records whose references lack `clear` | It is refused. Take one of them from `netabase history TYPE KEY --json`, and `put` it without its references to missing records. Undo again, and then `put` it with them |
    ///
    /// One node holds all the old values in memory, and writes them in batches, so readers see them return gradually.
    ///
    /// The history must have all these rounds. If it begins less than 256 rounds before the removal, it must also show that the
    /// removal is whole.
    ///
    /// # Cancel safety
    /// If you drop the future, the node may still continue. It is safe to repeat the call.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the history may lack a part of the removal, or has none in these rounds. Nothing has changed then.
    /// After other errors, some records may be restored: repeat the call.
    pub async fn undo(&self, rounds: RangeInclusive<u64>) -> Result<UndoReport> {
        self.ask(self.request(rounds)?).await
    }

    fn request(&self, rounds: RangeInclusive<u64>) -> Result<UndoRemoval> {
        if self.needs_named_node {
            let reason = "each node has its own rounds for this record type: list the removals, and name their node with `--node`";
            return Err(Error::InvalidCall { call: "undo", reason: reason.into() });
        }
        Ok(UndoRemoval { removed: self.removed.clone(), rounds, accepts_part: self.accepts_part, is_plan: false })
    }

    async fn ask<R: Rpc>(&self, request: R) -> Result<R::Reply> {
        self.inspector.client("undo")?.ask_as_admin(self.node, request).await
    }
}
