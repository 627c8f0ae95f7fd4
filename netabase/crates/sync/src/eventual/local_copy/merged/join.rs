//! The contributions that count for a record, joined in memory.
//!
//! A join that was read from a fold (`folds.rs`) has only the sum of the contributions in it. It must get them back before one
//! of them is replaced, and when a text needs its tree.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::contributions::Contributions;
use super::verdict::Verdict;
use crate::error::Result;
use crate::eventual::local_copy::stored::contributions_to;
use crate::eventual::row::{Contribution, Generation, WriterId};
use crate::schema::RecordId;
use crate::schema::merge::{JoinedFields, NewMergedFields};
use crate::storage::Rows;

/// The approximate memory of a join, of each of its contributions, and of each byte in one.
const JOIN_BYTES: usize = 2 << 10;
const CONTRIBUTION_BYTES: usize = 256;
const MEMORY_PER_BYTE: usize = 6;

pub(crate) struct Join {
    /// That of the plain fields.
    pub(crate) generation: Generation,
    pub(crate) verdict: Verdict,
    pub(crate) fields: JoinedFields,
    /// The writers whose contributions are folded, in ascending order.
    folded: Vec<u64>,
    /// The memory of the contribution of each other writer.
    sizes: BTreeMap<WriterId, usize>,
    contribution_bytes: usize,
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
            folded: Vec::new(),
            sizes: BTreeMap::new(),
            contribution_bytes: 0,
            has_invalid: false,
            is_stored: false,
        }
    }

    /// Returns `None` if this program cannot read the fold.
    pub(crate) fn of_fold(fields: NewMergedFields, fold: Fold) -> Option<Self> {
        let mut join = Join { folded: fold.writers, is_stored: true, ..Join::new(fields, fold.generation) };
        join.contribution_bytes = MEMORY_PER_BYTE * fold.fields.iter().map(Bytes::len).sum::<usize>();
        join.fields.read_fold(&fold.fields).ok().map(|()| join)
    }

    /// Returns whether the contribution counts, and is valid.
    pub(crate) fn receive(&mut self, writer: WriterId, sequence: u64, contribution: &Contribution) -> bool {
        if sequence < self.verdict.stand_in(writer) {
            return false;
        }

        self.note_change(writer, contribution.changes.len());
        if !self.verdict.counts(self.generation, contribution.generation, writer) {
            let is_ended = self.verdict.ended_at(contribution.generation, writer).is_some();
            self.fields.exclude(writer.0, if is_ended { u64::MAX } else { sequence });
            return false;
        }
        let is_valid = self.fields.receive(writer.0, &contribution.changes);
        self.has_invalid |= !is_valid;
        is_valid
    }

    /// Records that a writer has a new contribution of this size.
    pub(crate) fn note_change(&mut self, writer: WriterId, bytes: usize) {
        let bytes = CONTRIBUTION_BYTES + MEMORY_PER_BYTE * bytes;
        self.contribution_bytes += bytes;
        self.contribution_bytes -= self.sizes.insert(writer, bytes).unwrap_or(0);
        self.is_stored = false;
    }

    /// Returns whether the join needs the folded contributions for its value, or for the next change by this writer.
    fn must_unfold(&self, writer: WriterId) -> bool {
        self.is_folded() && (self.folded.binary_search(&writer.0).is_ok() || self.fields.must_unfold())
    }

    pub(crate) fn is_folded(&self) -> bool {
        !self.folded.is_empty()
    }

    /// Replaces the fold by its contributions, which are among these.
    pub(crate) fn unfold(&mut self, contributions: &[(WriterId, u64, Contribution)]) {
        let folded = std::mem::take(&mut self.folded);
        self.fields.forget_fold();
        for (writer, sequence, contribution) in contributions {
            if folded.binary_search(&writer.0).is_ok() {
                self.receive(*writer, *sequence, contribution);
            }
        }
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

    pub(crate) fn bytes(&self) -> usize {
        JOIN_BYTES + self.contribution_bytes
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
        let mut join = Join { verdict: contributions.verdict(), ..Join::new(fields, generation) };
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
