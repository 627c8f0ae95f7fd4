//! The rows of a large removal: its progress, and a mark on each record that it concerns. `machine::removal` writes them.
//!
//! ```text
//!            decided              all cleared            no mark left
//! Marking ───────────▶ Clearing ──────────────▶ Sweeping ───────────▶ no removal
//!    └─ given up ─▶ Unmarking ─────────────────────────────────────────────┘
//! ```
//! Invariants:
//! - At most one such removal is pending. Without one, there is no mark.
//! - During `Sweeping`, the records with [`Mark::Remove`] are *doomed*: they are stored, but count as missing. So all of them
//!   disappear in one round.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::draft::WriteSet;
use super::engine::StoreError;
use super::inline_key::InlineKey;
use super::layout;
use super::view::Rows;
use crate::Error;
use crate::schema::{RecordId, codec};

/// Identifies a large removal. It is random, and only the caller learns it, since it is all that the decision needs.
pub type Ticket = [u8; 16];

/// What a removal does to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mark {
    Remove = 1,
    /// The record stays, without its references to the removed ones.
    Clear = 2,
}

impl Mark {
    pub(crate) fn row_key(self, record: RecordId, key: &[u8]) -> InlineKey {
        InlineKey::joined([&layout::mark_prefix(record, self as u8), key])
    }

    pub fn is_on(self, rows: &(impl Rows + ?Sized), record: RecordId, key: &[u8]) -> Result<bool, Error> {
        Ok(rows.get(&self.row_key(record, key))?.is_some())
    }

    /// Returns the keys of the records of a type that have this mark.
    pub fn keys(self, rows: &dyn Rows, record: RecordId) -> Result<impl Iterator<Item = Result<Bytes, Error>>, Error> {
        let prefix = self.row_key(record, &[]);
        Ok(rows.scan_prefix(&prefix)?.map(move |row| Ok(row?.0.slice(prefix.len()..))))
    }

    /// Returns the row that puts this mark on a record, or takes it away.
    pub fn row(self, rows: &dyn Rows, (record, key): &(RecordId, Bytes), is_on: bool) -> Result<WriteSet, Error> {
        WriteSet::of_row(rows, self.row_key(*record, key), is_on.then(Bytes::new))
    }
}

/// The marked records that one step handles, from the last one to the first. Some may have lost their mark since.
pub(crate) type MarkBatch = Vec<(RecordId, Bytes)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalPhase {
    Marking,
    Clearing,
    Sweeping,
    Unmarking,
}

/// The progress of the large removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRemoval {
    pub ticket: Ticket,
    pub phase: RemovalPhase,
    /// The round of its last step.
    pub round: u64,
    /// Each kind of mark has a stack of batches. These are their heights.
    batches_to_remove: u64,
    batches_to_clear: u64,
}

impl PendingRemoval {
    pub fn new(ticket: Ticket, round: u64) -> PendingRemoval {
        PendingRemoval { ticket, phase: RemovalPhase::Marking, round, batches_to_remove: 0, batches_to_clear: 0 }
    }

    fn batches(&mut self, mark: Mark) -> &mut u64 {
        match mark {
            Mark::Remove => &mut self.batches_to_remove,
            Mark::Clear => &mut self.batches_to_clear,
        }
    }

    /// Returns the row that puts a batch on its stack.
    pub fn push(&mut self, mark: Mark, batch: &[(RecordId, Bytes)]) -> WriteSet {
        let mut changes = WriteSet::default();
        if !batch.is_empty() {
            *self.batches(mark) += 1;
            changes.replace(layout::mark_batch_key(mark as u8, *self.batches(mark)), None, Some(encode(&batch)));
        }
        changes
    }

    /// Returns the newest batch, and the removal of its row. Both are empty if there is none.
    pub fn pop(&mut self, rows: &dyn Rows, mark: Mark) -> Result<(MarkBatch, WriteSet), Error> {
        let height = self.batches(mark);
        if *height == 0 {
            return Ok(Default::default());
        }
        let row_key = layout::mark_batch_key(mark as u8, *height);
        *height -= 1;

        let batch = decode(&rows.get(&row_key)?.unwrap_or_default())?;
        Ok((batch, WriteSet::of_row(rows, row_key, None)?))
    }

    pub fn load(rows: &(impl Rows + ?Sized)) -> Result<Option<PendingRemoval>, Error> {
        if !rows.may_have_removal() {
            return Ok(None);
        }
        rows.get(layout::REMOVAL_KEY)?.as_deref().map(decode).transpose()
    }

    /// Returns how many steps the leader can submit at once. Only the sweep needs no values from it.
    pub fn independent_steps(&self) -> u64 {
        if self.phase == RemovalPhase::Sweeping { self.batches_to_remove.max(1) } else { 1 }
    }

    /// Returns the kind of the next batch.
    pub(crate) fn next_mark(&self) -> Mark {
        if self.batches_to_clear > 0 { Mark::Clear } else { Mark::Remove }
    }

    /// Leaves a phase that has nothing more to do, and returns the row that stores the progress.
    pub(crate) fn into_row(mut self, rows: &dyn Rows) -> Result<WriteSet, Error> {
        if self.phase == RemovalPhase::Clearing && self.batches_to_clear == 0 {
            self.phase = RemovalPhase::Sweeping;
        }
        let is_over = self.phase != RemovalPhase::Marking && self.batches_to_clear == 0 && self.batches_to_remove == 0;
        WriteSet::of_row(rows, Bytes::from_static(layout::REMOVAL_KEY), (!is_over).then(|| encode(&self)))
    }
}

fn encode(value: &impl Serialize) -> Bytes {
    codec::encode(value).expect("plain data always encodes").into()
}

fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T, Error> {
    codec::decode(row)
        .map_err(|_| StoreError::Damaged("a row of the pending removal is invalid".to_owned()).into_error())
}

/// Tells the doomed records of one source of rows from the others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doomed {
    is_sweeping: bool,
}

impl Doomed {
    pub(super) const NONE: Doomed = Doomed { is_sweeping: false };

    pub(crate) fn of(rows: &(impl Rows + ?Sized)) -> Result<Doomed, Error> {
        let phase = PendingRemoval::load(rows)?.map(|pending| pending.phase);
        Ok(Doomed { is_sweeping: phase == Some(RemovalPhase::Sweeping) })
    }

    pub(crate) fn may_exist(self) -> bool {
        self.is_sweeping
    }

    pub(crate) fn contains(self, rows: &(impl Rows + ?Sized), record: RecordId, key: &[u8]) -> Result<bool, Error> {
        Ok(self.is_sweeping && Mark::Remove.is_on(rows, record, key)?)
    }
}
