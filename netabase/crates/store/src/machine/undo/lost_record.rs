//! One record that a removal has taken or changed: what has happened to it since, and the write that restores it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::history::RemovedTargets;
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
    /// Another removal has taken it. An undo of that one may bring it back.
    RemovedSince,
    WrittenSince,
}

pub(super) struct LostRecord {
    pub(super) key: RecordKey,
    /// The value before the removal, with the references that were cleared earlier. Another undo may return those, and only this
    /// value has their places in a list.
    value: Bytes,
    /// The references with `clear` in its last stored value.
    held: BTreeSet<RecordKey>,
    /// Those that the removal has taken, and that it has not had since. The undo adds no others.
    owed: BTreeSet<RecordKey>,
    has_regained_reference: bool,
    was_removed: bool,
    state: State,
    pub(super) is_in_cycle: bool,
    /// `None` before its first batch.
    pub(super) verdict: Option<Verdict>,
}

impl LostRecord {
    /// Follows a record from its first change in the history. It is owed nothing before its first loss.
    pub(super) fn new(key: RecordKey) -> LostRecord {
        LostRecord {
            key,
            value: Bytes::new(),
            held: BTreeSet::new(),
            owed: BTreeSet::new(),
            has_regained_reference: false,
            was_removed: false,
            state: State::WrittenSince,
            is_in_cycle: false,
            verdict: None,
        }
    }

    /// A post can lose one tag after the other, and gets all of them back. But a write in between stays.
    pub(super) fn on_loss(&mut self, values: &Values, round: u64, loss: &Change) {
        let Some((_, before)) = &loss.before else { return };
        if self.state == State::WrittenSince {
            self.start_from(values, before);
        }

        self.held = values.clearable(self.key.0, before);
        self.owed.extend(self.held.iter().cloned());
        self.was_removed = loss.after.is_none();
        self.state = State::Missing;
        if let Some(after) = &loss.after {
            self.on_stored(round, values.clearable(self.key.0, after));
        }
    }

    /// Follows a change that is not undone. `missing` has the records that did not exist at that moment.
    pub(super) fn on_change(
        &mut self,
        values: &Values,
        round: u64,
        change: &Change,
        missing: &HashSet<RecordKey>,
        removed: &RemovedTargets,
    ) {
        let record = self.key.0;
        let before = change.before.as_ref().map(|(_, before)| before);
        if self.state == State::WrittenSince {
            if let Some(before) = before {
                self.start_from(values, before);
            }
            return;
        }
        let Some(after) = &change.after else {
            self.state = State::RemovedSince;
            return;
        };

        // A removal clears references before their target goes. An undo inserts a record without those to missing targets.
        let is_gone = |target: &RecordKey| {
            missing.contains(target) || (before.is_some() && removed.first_from(target, round).is_some())
        };
        let held = values.clearable(record, after);
        let is_clear_or_undo = self.held.difference(&held).all(is_gone)
            && values.lacking_in(record, &self.value, after).is_some()
            && before.is_none_or(|before| !values.are_same(record, before, after));
        if is_clear_or_undo {
            self.has_regained_reference |= !self.owed.is_disjoint(&held);
            self.on_stored(round, held);
        } else {
            self.state = State::WrittenSince;
        }
    }

    /// Forgets the earlier losses. Keeps the earlier value if it only has more references than this one.
    fn start_from(&mut self, values: &Values, value: &Bytes) {
        self.owed.clear();
        self.has_regained_reference = false;
        if self.value.is_empty() || values.lacking_in(self.key.0, &self.value, value).is_none_or(|it| it.is_empty()) {
            // The value shares the memory of its whole row.
            self.value = Bytes::copy_from_slice(value);
        }
    }

    fn on_stored(&mut self, round: u64, held: BTreeSet<RecordKey>) {
        self.owed.retain(|target| !held.contains(target));
        self.held = held;
        self.state = State::Stored { round };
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
        let record = self.key.0;
        let stored = rows.undoomed(record, &self.key.1)?;
        if self.state == State::RemovedSince && !self.was_removed {
            return Ok((UndoOutcome::RemovedSince.into(), None));
        }
        let is_overtaken = matches!(self.state, State::WrittenSince | State::RemovedSince);
        if is_overtaken || stored.as_ref().map_or(0, |(round, _)| *round) != self.round() {
            return Ok((UndoOutcome::WrittenSince.into(), None));
        }

        let Some(whole) = values.writable(record, &self.value) else {
            return Ok((Verdict::refused(UNCONVERTIBLE), None));
        };
        if stored.is_some() && self.owed.is_empty() {
            return Ok((UndoOutcome::AlreadyRestored.into(), None));
        }

        let mut lacking = BTreeSet::new();
        for target in &self.owed {
            if *target != self.key && rows.undoomed(target.0, &target.1)?.is_none() {
                lacking.insert(target.clone());
            }
        }
        let wanted = &(&self.held | &self.owed) - &lacking;
        let left_out = &values.clearable(record, &whole) - &wanted;
        let value = values.without(record, &whole, &left_out);
        let Some(value) = value else { return Ok((Verdict::refused(UNCONVERTIBLE), None)) };
        // A longer `ttl` in a later version must not bring an expired record back.
        if values.has_expired(rows, record, &self.value)? || values.has_expired(rows, record, &value)? {
            return Ok((UndoOutcome::Expired.into(), None));
        }
        if values.catalog().record(record).is_some_and(|vtable| vtable.plain(&value).len() > bytes_max) {
            return Ok((Verdict::refused(TOO_LARGE), None));
        }

        let outcome = match (lacking.is_empty(), self.was_removed) {
            (false, false) if lacking == self.owed && !self.has_regained_reference => UndoOutcome::StillCleared,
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
