//! The rows of a batch before it is installed. Each part of a copy gets the draft as an argument.

use bytes::Bytes;

use super::program::Program;
use super::stored::current_write;
use crate::command::{Outcome, Write};
use crate::error::Result;
use crate::eventual::row::CurrentWrite;
use crate::schema::RecordId;
use crate::storage::{Draft, Rows, WriteSet, layout as store_layout};

/// Counts the installed batches.
pub(super) struct Rounds {
    /// The round of the last batch.
    last: u64,
    /// The number of batches since the start of the last flush.
    unflushed: u64,
}

impl Rounds {
    pub(super) fn after(last: u64) -> Self {
        Rounds { last, unflushed: 0 }
    }

    pub(super) fn unflushed(&self) -> u64 {
        self.unflushed
    }

    pub(super) fn on_flush(&mut self) {
        self.unflushed = 0;
    }
}

pub(super) struct CopyDraft<'c> {
    rows: Draft<'c>,
    program: &'c Program,
    rounds: &'c mut Rounds,
    now_ms: u64,
    is_changed: bool,
}

impl<'c> CopyDraft<'c> {
    pub(super) fn new(rows: Draft<'c>, program: &'c Program, rounds: &'c mut Rounds, now_ms: u64) -> Self {
        CopyDraft { rows, program, rounds, now_ms, is_changed: false }
    }

    pub(super) fn program(&self) -> &'c Program {
        self.program
    }

    /// Returns the time at which the writes of this batch are made.
    pub(super) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the round in which this batch will be installed.
    pub(super) fn round(&self) -> u64 {
        self.rounds.last + 1
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Returns the installed rows with the changes of this batch.
    pub(super) fn rows(&self) -> &dyn Rows {
        &self.rows
    }

    /// Returns the current write to a key, which may have removed the record.
    pub(super) fn current(&self, record: RecordId, key: &[u8]) -> Result<Option<CurrentWrite>> {
        current_write(&self.rows, record, key)
    }

    /// Returns what a write would do to the record rows and the index rows.
    pub(super) fn changes_of(&self, write: &Write) -> Result<(WriteSet, Outcome)> {
        self.program.changes_of(&self.rows, write, self.round())
    }

    pub(super) fn write(&mut self, changes: WriteSet) {
        self.is_changed |= !changes.rows.is_empty();
        self.rows.write(changes);
    }

    /// Stores or removes a single row.
    pub(super) fn set_row(&mut self, row_key: Bytes, row: Option<Bytes>) {
        self.write(WriteSet::of_rows([(row_key, row)]));
    }

    pub(super) fn put_meta(&mut self, name: &str, value: Bytes) {
        self.set_row(store_layout::meta_key(name), Some(value));
    }

    /// Removes the row of a record without its index rows. Returns whether there was one.
    pub(super) fn remove_record_row(&mut self, record: RecordId, key: &[u8]) -> Result<bool> {
        let row_key = store_layout::record_key(record, key);
        let Some(row) = self.rows.get(&row_key)? else { return Ok(false) };

        let mut changes = WriteSet::default();
        changes.replace(row_key, Some(&row), None);
        self.write(changes);
        Ok(true)
    }

    /// Publishes the rows to readers.
    pub(super) fn install(self) -> Result<()> {
        self.rounds.last += 1;
        self.rounds.unflushed += 1;
        self.rows.install(self.rounds.last)
    }
}
