//! One record that a removal has taken or changed: what has happened to it since, and the write that restores it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::report::{UndoOutcome, Verdict};
use super::values::Values;
use crate::collections::HashSet;
use crate::command::{RecordKey, Refusal, Write};
use crate::error::Result;
use crate::schema::{Catalog, OnRemoval};
use crate::storage::{Change, Rows, RowsExt};

const UNCONVERTIBLE: &str = "the program of this node cannot convert the old value: take it from a backup";
const TOO_LARGE: &str = "it exceeds `Limits::record_bytes_max`: raise that limit";
const IN_CYCLE: &str = "it is in a cycle of references without `clear`: take one record of the cycle from `history`, and `put` it \
                        without its references to missing records. Then undo again, and `put` it with them";

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Missing,
    /// The removal or an undo has stored it in this round, possibly without some references.
    Stored {
        round: u64,
    },
    /// The history shows that it has its old value again.
    Restored,
    WrittenSince,
}

pub(super) struct LostRecord {
    pub(super) key: RecordKey,
    /// The value before the removal.
    value: Bytes,
    was_removed: bool,
    state: State,
    pub(super) is_in_cycle: bool,
    /// `None` before its first batch.
    pub(super) verdict: Option<Verdict>,
}

impl LostRecord {
    pub(super) fn new(round: u64, loss: &Change) -> LostRecord {
        let Change { record, key, before, after } = loss.detached();
        LostRecord {
            key: (record, key),
            value: before.map(|(_, value)| value).unwrap_or_default(),
            was_removed: after.is_none(),
            state: if after.is_none() { State::Missing } else { State::Stored { round } },
            is_in_cycle: false,
            verdict: None,
        }
    }

    /// A post can lose one tag after the other, and gets all of them back. But a write in between stays.
    pub(super) fn on_further_loss(&mut self, round: u64, loss: &Change) {
        let earlier = std::mem::replace(self, LostRecord::new(round, loss));
        if earlier.state != State::WrittenSince {
            self.value = earlier.value;
        }
    }

    /// Follows a change that is not undone. `missing` has the records that did not exist at that moment.
    pub(super) fn on_change(&mut self, values: &Values, round: u64, change: &Change, missing: &HashSet<RecordKey>) {
        self.state = match self.state {
            State::Restored | State::WrittenSince => State::WrittenSince,
            State::Missing | State::Stored { .. } => {
                self.state_after_undo(values, round, change, missing).unwrap_or(State::WrittenSince)
            }
        };
    }

    /// Returns `None` unless the change has stored exactly what an undo would have stored at that moment.
    fn state_after_undo(
        &self,
        values: &Values,
        round: u64,
        change: &Change,
        missing: &HashSet<RecordKey>,
    ) -> Option<State> {
        let record = self.key.0;
        let after = change.after.as_ref()?;
        if change.before.as_ref().is_some_and(|(_, before)| values.are_same(record, before, after)) {
            return None;
        }

        let mut lacking = self.targets(values, &[OnRemoval::Clear]);
        lacking.retain(|target| missing.contains(target));
        let expected = values.without(record, &values.writable(record, &self.value)?, &lacking)?;
        let state = if lacking.is_empty() { State::Restored } else { State::Stored { round } };
        values.are_same(record, &expected, after).then_some(state)
    }

    pub(super) fn on_own_write(&mut self, round: u64) {
        self.state = State::Stored { round };
    }

    pub(super) fn is_missing(&self) -> bool {
        self.state == State::Missing
    }

    /// Returns the round that its row has if nobody else has written it, or 0 for no row.
    pub(super) fn round(&self) -> u64 {
        if let State::Stored { round } = self.state { round } else { 0 }
    }

    /// Returns the other records to which it has referred with one of these rules.
    pub(super) fn targets(&self, values: &Values, rules: &[OnRemoval]) -> BTreeSet<RecordKey> {
        let record = self.key.0;
        let value = values.writable(record, &self.value);
        let mut targets = value.and_then(|value| values.targets(record, &value, rules)).unwrap_or_default();
        targets.remove(&self.key);
        targets
    }

    /// Returns the write that restores as much of it as these rows allow, and the verdict if that write succeeds.
    pub(super) fn next_write(
        &self,
        values: &Values,
        rows: &dyn Rows,
        bytes_max: usize,
    ) -> Result<(Verdict, Option<Write>)> {
        if self.state == State::Restored {
            return Ok((UndoOutcome::AlreadyRestored.into(), None));
        }
        let record = self.key.0;
        let stored = rows.undoomed(record, &self.key.1)?;
        if self.state == State::WrittenSince || stored.as_ref().map_or(0, |(round, _)| *round) != self.round() {
            return Ok((UndoOutcome::WrittenSince.into(), None));
        }

        let mut lacking = BTreeSet::new();
        for target in self.targets(values, &[OnRemoval::Clear]) {
            if rows.undoomed(target.0, &target.1)?.is_none() {
                lacking.insert(target);
            }
        }
        let value = values.writable(record, &self.value).and_then(|value| values.without(record, &value, &lacking));
        let Some(value) = value else { return Ok((Verdict::refused(UNCONVERTIBLE), None)) };
        // A longer `ttl` in a later version must not bring an expired record back.
        if values.has_expired(rows, record, &self.value)? || values.has_expired(rows, record, &value)? {
            return Ok((UndoOutcome::Expired.into(), None));
        }
        if values.catalog().record(record).is_some_and(|vtable| vtable.plain(&value).len() > bytes_max) {
            return Ok((Verdict::refused(TOO_LARGE), None));
        }

        let outcome = match (lacking.is_empty(), self.was_removed) {
            (false, _) => UndoOutcome::LacksReference,
            (true, true) => UndoOutcome::Restored,
            (true, false) => UndoOutcome::ReferencesRestored,
        };
        let write = match stored {
            None => Some(Write::Insert { record, value }),
            Some((_, stored)) if values.are_same(record, &stored, &value) => None,
            Some(_) => Some(Write::Put { record, value }),
        };
        Ok((outcome.into(), write))
    }

    pub(super) fn verdict_after(&self, refusal: Refusal, catalog: &Catalog) -> Verdict {
        match refusal {
            Refusal::MissingReference { .. } if self.is_in_cycle => Verdict::refused(IN_CYCLE),
            refusal => Verdict::of_refusal(refusal, catalog),
        }
    }
}
