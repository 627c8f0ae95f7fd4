//! Undoes removals with the values in the history of one node. It decides the writes, and its caller makes them.
//!
//! ```text
//! history ─▶ the removals in some rounds, with their cascades and cleared references ─▶ targets first ─▶ batches
//! ```
//! Invariants:
//! - Each batch first reads the history up to its view, and commits only if its records are unchanged. So it replaces no later write.
//! - An undo stores no progress. A second one finds the writes of the first in the history, and continues.
//! - A plan runs the same batches, on private rows.

mod history;
mod lost_record;
mod order;
mod report;
mod values;

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;

use self::history::{Losses, RemovedTargets, each_change};
use self::lost_record::LostRecord;
use self::report::Verdict;
pub use self::report::{RemovalRounds, UndoGroup, UndoOutcome, UndoReport};
use self::values::Values;
use crate::batch_size::batch_size;
use crate::collections::{HashMap, HashSet};
use crate::command::{Read, RecordKey, Refusal, Transaction, Write};
use crate::error::{Error, Result};
use crate::schema::{Catalog, RecordId};
use crate::storage::{ChangePosition, PendingRemoval, RemovalPhase, TransactionView, View};

/// The limits of a batch. They are small, since other writes wait while a node applies it.
const BATCH_RECORDS: usize = 256;
const BATCH_BYTES: usize = 256 << 10;

/// The removals of one record type, or of one record, in the history of a view.
pub struct Removals {
    view: View,
    values: Values,
    losses: Losses,
}

impl Removals {
    /// Reads the whole history, while `is_awaited` holds. Like all calls of this module, it runs the user's code and may block.
    pub fn find(
        view: View,
        catalog: &Catalog,
        record: RecordId,
        key: Option<Bytes>,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Removals> {
        let phase = PendingRemoval::load(&view)?.map(|pending| pending.phase);
        if matches!(phase, Some(RemovalPhase::Clearing | RemovalPhase::Sweeping)) {
            return Err(refused(
                "a large removal is still running, so the history lacks its end: retry in a moment".into(),
            ));
        }

        let values = Values::new(catalog, record, &view)?;
        let losses = Losses::read(&view, &values, record, key, is_awaited)?;
        Ok(Removals { view, values, losses })
    }

    /// Returns their rounds, the newest first.
    pub fn list(&self, limit: usize) -> Vec<RemovalRounds> {
        report::list_rounds(&self.values, self.losses.unexpired(), limit)
    }

    /// Begins to undo those in these rounds. Fails if the history may lack a part of them, unless the user accepts that.
    pub fn undo(self, rounds: RangeInclusive<u64>, accepts_part: bool, record_bytes_max: usize) -> Result<Undo> {
        let Removals { view, values, losses } = self;
        if *rounds.end() > view.applied() {
            let last = view.applied();
            return Err(refused(format!("the last round of this node is {last}: name rounds that have happened")));
        }

        let selected = losses.select(&rounds);
        let oldest = view.oldest_change()?;
        let is_cut = (*rounds.start()).max(1) < oldest;
        if !accepts_part && (is_cut || history::may_lack_beginning(&selected, oldest, values.are_eventual())) {
            let problem =
                if is_cut { "so it lacks some of these rounds" } else { "and this removal may have begun earlier" };
            return Err(refused(format!(
                "the history begins at round {oldest}, {problem}: take the records from a backup, or add `--partial` for those \
                 that the history still has"
            )));
        }
        if selected.is_empty() {
            return Err(refused(
                "the history has no such removal in these rounds: leave them out to list the removals".into(),
            ));
        }

        let mut undo = Undo {
            values,
            record_bytes_max,
            nearby_rounds: losses.nearby_rounds(&rounds),
            selected: selected.iter().map(|loss| loss.position).collect(),
            followed_round: 0,
            missing_targets: HashSet::default(),
            records: Vec::new(),
            numbers: HashMap::default(),
            queue: VecDeque::new(),
        };
        for loss in selected {
            undo.numbers.entry(loss.key.clone()).or_insert_with(|| {
                undo.records.push(LostRecord::new(loss.key.clone()));
                undo.records.len() - 1
            });
        }
        undo.follow(&view)?;
        undo.queue = order::targets_first(&undo.values, &mut undo.records, &undo.numbers).into();
        Ok(undo)
    }
}

/// An undo in progress.
pub struct Undo {
    values: Values,
    record_bytes_max: usize,
    nearby_rounds: Option<RangeInclusive<u64>>,
    /// The changes to undo.
    selected: HashSet<ChangePosition>,
    /// The last round whose changes were read, and the records of referenced types that were removed as of that round.
    followed_round: u64,
    missing_targets: HashSet<RecordKey>,
    records: Vec<LostRecord>,
    /// The position of each one in `records`.
    numbers: HashMap<RecordKey, usize>,
    queue: VecDeque<usize>,
}

/// The next records of an undo. If its writes are not made, drop it and take a new one.
#[derive(Default)]
pub struct UndoBatch {
    pub transaction: Transaction,
    /// One for each record at the front of the queue.
    verdicts: Vec<Verdict>,
    /// For each write, the position of its verdict.
    written: Vec<usize>,
}

impl UndoBatch {
    /// Records that one write was refused. Eventually consistent records have no transactions, so the others still count.
    pub fn on_refusal(&mut self, write: usize, refusal: Refusal, catalog: &Catalog) {
        self.verdicts[self.written[write]] = Verdict::of_refusal(refusal, catalog);
    }
}

impl Undo {
    pub fn is_done(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns what the batches would do to this view.
    pub fn plan(mut self, view: View) -> Result<UndoReport> {
        self.follow(&view)?;
        let round = view.applied() + 1;
        let mut rows = TransactionView::new(view);
        while !self.is_done() {
            let batch = self.batch_on(&mut rows)?;
            self.on_commit(batch, round);
        }
        Ok(self.report())
    }

    /// The view must have the earlier batches.
    pub fn next_batch(&mut self, view: View) -> Result<UndoBatch> {
        self.follow(&view)?;
        self.batch_on(&mut TransactionView::new(view))
    }

    pub fn on_commit(&mut self, batch: UndoBatch, round: u64) {
        let numbers = Vec::from_iter(self.queue.drain(..batch.verdicts.len()));
        for position in batch.written {
            self.records[numbers[position]].on_own_write(round);
        }

        for (number, verdict) in numbers.into_iter().zip(batch.verdicts) {
            let record = &mut self.records[number];
            // If Ada and Bob refer to each other, Ada first returns without Bob. She gets a second turn after all others.
            let lacks_reference = matches!(verdict.outcome, UndoOutcome::LacksReference | UndoOutcome::StillCleared);
            if lacks_reference && record.verdict.is_none() {
                self.queue.push_back(number);
            }
            record.verdict = Some(verdict);
        }
    }

    pub fn report(self) -> UndoReport {
        let verdicts = self.records.into_iter().filter_map(|record| Some((record.key, record.verdict?)));
        UndoReport { groups: report::group(&self.values, verdicts), nearby_rounds: self.nearby_rounds }
    }

    /// Reads the changes since the last call. On a small disk, the batches themselves can push some out of the history. The undo
    /// must continue then, since only it still has the values. The round in the row of each record still shows a later write.
    fn follow(&mut self, view: &View) -> Result<()> {
        self.values.load_versions(view)?;
        let mut removed = RemovedTargets::default();
        each_change(view, self.followed_round + 1, |position, change| {
            removed.on_change(&self.values, position.round, &change);
            Ok(())
        })?;

        each_change(view, self.followed_round + 1, |position, change| {
            let key = (change.record, Bytes::copy_from_slice(&change.key));
            if let Some(number) = self.numbers.get(&key) {
                let record = &mut self.records[*number];
                if self.selected.contains(&position) {
                    record.on_loss(&self.values, position.round, &change);
                } else {
                    record.on_change(&self.values, position.round, &change, &self.missing_targets, &removed);
                }
            }

            if change.after.is_some() {
                self.missing_targets.remove(&key);
            } else if self.values.is_referred_to(change.record) {
                self.missing_targets.insert(key);
            }
            Ok(())
        })?;
        self.followed_round = view.applied();
        Ok(())
    }

    fn batch_on(&self, rows: &mut TransactionView) -> Result<UndoBatch> {
        let mut batch = UndoBatch::default();
        let mut bytes = 0;
        for number in self.queue.iter().take(batch_size(BATCH_RECORDS)) {
            let record = &self.records[*number];
            let (mut verdict, write) = record.next_write(&self.values, rows, self.record_bytes_max)?;
            if let Some(write) = write {
                bytes += write.payload().len() + record.key.1.len();
                if bytes > BATCH_BYTES && !batch.written.is_empty() {
                    break;
                }
                match self.values.try_write(rows, &write)? {
                    Some(refusal) => verdict = record.verdict_after(refusal, self.values.catalog()),
                    None => {
                        // An insert is its own condition.
                        if let Write::Put { .. } = write {
                            let (record_type, key) = record.key.clone();
                            batch.transaction.reads.push(Read::Record {
                                record: record_type,
                                key,
                                round: record.round(),
                            });
                        }
                        batch.transaction.writes.push(write);
                        batch.written.push(batch.verdicts.len());
                    }
                }
            }
            batch.verdicts.push(verdict);
        }
        Ok(batch)
    }
}

fn refused(reason: String) -> Error {
    Error::InvalidCall { call: "undo", reason }
}
