//! The contributions that count for a record, joined in memory.
//!
//! A join that was read from a fold (`folds.rs`) has only the sum of the contributions in it. It must get them back before one
//! of them is replaced, and when a text needs its tree.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::contributions::Contributions;
use super::fate::{Verdict, mark_of};
use crate::error::Result;
use crate::eventual::local_copy::stored::contributions_to;
use crate::eventual::row::{Contribution, Generation, WriterId};
use crate::schema::RecordId;
use crate::schema::merge::{JoinedFields, Mark, NewMergedFields, Stamp};
use crate::storage::Rows;

/// The approximate memory of a join, of each of its contributions, and of each byte in one.
const JOIN_BYTES: usize = 2 << 10;
const CONTRIBUTION_BYTES: usize = 256;
const MEMORY_PER_BYTE: usize = 6;
/// The approximate memory of one change in the history of a text, and of the longest history.
const CHANGE_BYTES: usize = 128;
const HISTORY_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Join {
    /// That of the plain fields.
    pub(crate) generation: Generation,
    pub(crate) verdict: Verdict,
    pub(crate) fields: JoinedFields,
    /// The last contributions that count.
    stamp: Stamp,
    /// The writers whose contributions are folded, in ascending order.
    folded: Vec<u64>,
    /// The memory of the contribution of each other writer.
    sizes: BTreeMap<WriterId, usize>,
    contribution_bytes: usize,
    history_bytes: usize,
    /// Another program may be able to read an invalid contribution, so no fold may leave it out.
    has_invalid: bool,
    /// Whether the stored fold has all contributions.
    is_stored: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Fold {
    pub(crate) generation: Generation,
    writers: Vec<u64>,
    fields: Vec<Bytes>,
}

impl Join {
    fn new(fields: NewMergedFields, generation: Generation) -> Self {
        Join {
            generation,
            verdict: Verdict::default(),
            fields: JoinedFields::new(fields),
            stamp: Stamp::default(),
            folded: Vec::new(),
            sizes: BTreeMap::new(),
            contribution_bytes: 0,
            history_bytes: 0,
            has_invalid: false,
            is_stored: false,
        }
    }

    /// Returns `None` if this program cannot read the fold. That lacks the sequences, so this takes the stored stamp.
    pub(crate) fn of_fold(fields: NewMergedFields, fold: Fold, stamp: Stamp) -> Option<Self> {
        let mut join = Join { stamp, folded: fold.writers, is_stored: true, ..Join::new(fields, fold.generation) };
        join.contribution_bytes = MEMORY_PER_BYTE * fold.fields.iter().map(Bytes::len).sum::<usize>();
        join.fields.read_fold(&fold.fields).ok().map(|()| join)
    }

    /// Returns whether the contribution counts, and is valid.
    pub(crate) fn receive(&mut self, writer: WriterId, sequence: u64, contribution: &Contribution) -> bool {
        if sequence < self.verdict.stand_in(writer) {
            return false;
        }

        self.note_change(writer, contribution.changes.len());
        // The replaced contribution of this writer may have had another generation.
        self.stamp.remove(mark_of((self.generation.time, writer), 0));
        if !self.verdict.counts(self.generation, contribution.generation, writer) {
            let is_ended = self.verdict.ended_at(contribution.generation, writer).is_some();
            self.fields.exclude(writer.0, if is_ended { u64::MAX } else { sequence });
            return false;
        }
        self.stamp.add(mark_of((contribution.generation.time, writer), sequence));
        let is_valid = self.fields.receive(writer.0, &contribution.changes);
        self.has_invalid |= !is_valid;
        is_valid
    }

    /// Adds a write of this copy to the stamp.
    pub(crate) fn mark_own(&mut self, writer: WriterId, sequence: u64) {
        self.stamp.add(mark_of((self.generation.time, writer), sequence));
    }

    pub(crate) fn stamp(&self) -> Stamp {
        let mut stamp = self.stamp.clone();
        // The fold of 0.1.4 comes without a stamp.
        if stamp.last().is_none() && !self.is_folded() {
            stamp.add(Mark::of_empty_record(self.generation.time.0));
        }
        stamp
    }

    /// Returns the value to store for the record with these plain fields.
    pub(crate) fn stamped_value(&mut self, plain: &[u8]) -> Result<Bytes, String> {
        Ok(self.stamp().attach(&self.fields.value(plain)?))
    }

    /// Records that a writer has a new contribution of this size.
    pub(crate) fn note_change(&mut self, writer: WriterId, bytes: usize) {
        let bytes = CONTRIBUTION_BYTES + MEMORY_PER_BYTE * bytes;
        self.contribution_bytes += bytes;
        self.contribution_bytes -= self.sizes.insert(writer, bytes).unwrap_or(0);
        self.history_bytes = HISTORY_BYTES_MAX.min(self.history_bytes + CHANGE_BYTES);
        self.is_stored = false;
    }

    /// Returns whether the join needs the folded contributions for its value, or for the next change by this writer.
    fn must_unfold(&self, writer: WriterId) -> bool {
        self.is_folded() && (self.folded.binary_search(&writer.0).is_ok() || self.fields.must_unfold())
    }

    pub(crate) fn is_key_reused(&self) -> bool {
        self.verdict.ended_authors().next().is_some() || self.generation != Generation::default()
    }

    pub(crate) fn is_folded(&self) -> bool {
        !self.folded.is_empty()
    }

    /// Replaces the fold by its contributions, which are among these.
    pub(crate) fn unfold(&mut self, contributions: &[(WriterId, u64, Contribution)]) {
        let folded = std::mem::take(&mut self.folded);
        let recent = self.stamp.clone();
        self.fields.forget_fold();
        for (writer, sequence, contribution) in contributions {
            if folded.binary_search(&writer.0).is_ok() {
                self.receive(*writer, *sequence, contribution);
            }
        }
        recent.contributions().for_each(|mark| self.stamp.add(mark));
    }

    /// Returns the number of writers that a new fold would have. Zero if there is no need for one.
    pub(crate) fn writers_to_fold(&self) -> usize {
        // A fold has no room for fates.
        let has_fate = self.verdict != Verdict::default();
        if self.is_stored || self.has_invalid || has_fate { 0 } else { self.folded.len() + self.sizes.len() }
    }

    /// Returns the fold of all contributions. The caller must store it.
    pub(crate) fn fold(&mut self) -> Option<Fold> {
        let mut writers: Vec<u64> = self.folded.iter().copied().chain(self.sizes.keys().map(|it| it.0)).collect();
        writers.sort();
        self.is_stored = true;
        Some(Fold { generation: self.generation, fields: self.fields.fold(&writers).ok()?, writers })
    }

    /// Takes over the histories of the texts from an earlier join of the same record.
    pub(crate) fn after(mut self, earlier: Join) -> Join {
        self.fields.continue_history(earlier.fields);
        self.history_bytes = earlier.history_bytes;
        self
    }

    pub(crate) fn bytes(&self) -> usize {
        JOIN_BYTES + self.contribution_bytes + self.history_bytes
    }

    /// Joins the stored contributions to a record.
    pub(crate) fn load(
        rows: &dyn Rows,
        fields: NewMergedFields,
        record: RecordId,
        key: &[u8],
        generation: Generation,
    ) -> Result<Join> {
        Ok(Join::of(&Contributions::load(rows, record, key)?, fields, generation))
    }

    pub(crate) fn of(contributions: &Contributions, fields: NewMergedFields, generation: Generation) -> Join {
        let mut join = Join { verdict: contributions.fate().verdict(), ..Join::new(fields, generation) };
        // The text next to their characters must not wait for them, whether or not this copy has dropped their contributions.
        join.verdict.ended_authors().for_each(|author| join.fields.exclude(author.0, u64::MAX));
        for (author, sequence, contribution) in contributions.iter() {
            join.receive(author, sequence, contribution);
        }
        join
    }

    /// Changes the contribution of a writer. Reads the folded contributions to the record if that needs them.
    pub(crate) fn change<T>(
        &mut self,
        rows: &dyn Rows,
        record: RecordId,
        key: &[u8],
        writer: WriterId,
        change: impl FnOnce(&mut Join) -> T,
    ) -> Result<T> {
        let unfold = |join: &mut Join| -> Result<()> {
            if join.must_unfold(writer) {
                join.unfold(&contributions_to(rows, record, key)?);
            }
            Ok(())
        };

        unfold(self)?;
        let changed = change(self);
        unfold(self)?;
        Ok(changed)
    }
}
