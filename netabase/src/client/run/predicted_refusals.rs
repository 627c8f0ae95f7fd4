//! Predicts the result of a write from the earlier runs of its closure. The member checks each prediction.
//!
//! Whole values are not compared, since each run may write the present time or a new UUID.

use std::mem::{Discriminant, discriminant};

use super::KeptWrite;
use crate::collections::HashMap;
use crate::command::{Refusal, Write};
use crate::machine::EXPIRY_REMOVAL_TIMEOUT;
use crate::schema::{Catalog, RecordId};
use crate::tasks::time::{self, Instant};

type WriteKind = (RecordId, Discriminant<Write>);

/// The parts of a write on which its refusal depends.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Subject {
    kind: WriteKind,
    key: Option<Vec<u8>>,
    /// Its keys in the unique indexes and in the references.
    constrained: Vec<Vec<u8>>,
}

/// Identifies a write across runs, such as "the second put of user 7", or "the first insert with this email".
#[derive(Debug, PartialEq, Eq, Hash)]
struct WriteName {
    subject: Subject,
    occurrence: usize,
}

/// Names the writes of one run.
#[derive(Debug, Default)]
pub(super) struct WriteNames {
    occurrences: HashMap<Subject, usize>,
}

impl WriteNames {
    /// Returns the most specific name first. The others are for a write whose key or unique value is new in each run.
    fn next(&mut self, write: &Write, catalog: &Catalog) -> Vec<WriteName> {
        let whole = Subject {
            kind: kind_of(write),
            key: write.key(catalog).map(Vec::from),
            constrained: constrained_keys(write, catalog).unwrap_or_default(),
        };
        let mut subjects = vec![whole.clone()];
        if !whole.constrained.is_empty() {
            subjects.push(Subject { key: None, ..whole.clone() });
            subjects.push(Subject { constrained: Vec::new(), ..whole });
        }
        subjects.into_iter().map(|subject| self.count(subject)).collect()
    }

    fn count(&mut self, subject: Subject) -> WriteName {
        let occurrence = self.occurrences.entry(subject.clone()).or_default();
        *occurrence += 1;
        WriteName { subject, occurrence: *occurrence }
    }
}

fn kind_of(write: &Write) -> WriteKind {
    (write.record(), discriminant(write))
}

fn constrained_keys(write: &Write, catalog: &Catalog) -> Option<Vec<Vec<u8>>> {
    let (vtable, rows) = catalog.record(write.record())?.stored_rows(write.value()?).ok()?;
    let indexes = vtable.indexes.iter().zip(rows.index_keys);
    Some(indexes.filter(|(index, _)| index.unique || index.reference.is_some()).flat_map(|(_, keys)| keys).collect())
}

/// Results of earlier runs of a closure: which of its writes are refused, and whether one of them is
/// refused only until an expired record is removed.
#[derive(Debug, Default)]
pub(crate) struct PredictedRefusals {
    by_name: HashMap<WriteName, Option<Refusal>>,
    /// For a write whose names are all new in each run.
    by_number: HashMap<(usize, WriteKind), Option<Refusal>>,
    /// The number of the first wrong prediction in this run, and the highest such number so far.
    first_wrong: Option<usize>,
    furthest: Option<usize>,
    /// Until when to wait for the removal of expired records; `None` if none has prevented a write.
    expiry_removal_deadline: Option<Instant>,
    awaits_expiry_removal: bool,
    last_writes: LastWrites,
}

/// Who checks the predictions for the writes after the last read of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LastWrites {
    #[default]
    Undecided,
    /// The log does, in the present run.
    AtLog,
    /// The member does, since the log has refused a run.
    AtMember,
}

impl PredictedRefusals {
    /// Must be called for each write of a run, in their order.
    pub(super) fn of(
        &self,
        number: usize,
        write: &Write,
        names: &mut WriteNames,
        catalog: &Catalog,
    ) -> Option<Refusal> {
        if self.by_name.is_empty() {
            return None;
        }
        let named = names.next(write, catalog).iter().find_map(|name| self.by_name.get(name));
        named.or_else(|| self.by_number.get(&(number, kind_of(write))))?.clone()
    }

    /// Takes the real results of the writes from the number `first` on. The earlier predictions were right.
    pub(super) fn learn(
        &mut self,
        writes: &[KeptWrite],
        first: usize,
        results: Vec<Option<Refusal>>,
        catalog: &Catalog,
    ) {
        let results = writes[..first].iter().map(|kept| kept.predicted.clone()).chain(results);
        let mut names = WriteNames::default();
        for (number, (kept, refusal)) in writes.iter().zip(results).enumerate() {
            // A closure that handles this refusal with another write shifts the numbers of all later ones.
            if kept.predicted != refusal && *self.first_wrong.get_or_insert(number) == number {
                self.by_number.insert((number, kind_of(&kept.write)), refusal.clone());
            }
            self.by_name.extend(names.next(&kept.write, catalog).into_iter().map(|name| (name, refusal.clone())));
        }
    }

    /// Returns whether a run may be committed although the member has not seen its last writes.
    pub(super) fn leave_check_to_log(&mut self) -> bool {
        if self.last_writes == LastWrites::AtMember {
            return false;
        }
        self.last_writes = LastWrites::AtLog;
        true
    }

    /// Notes that the log has refused a run. Returns whether the closure must run again to get that refusal.
    pub(crate) fn on_refused_commit(&mut self) -> bool {
        std::mem::replace(&mut self.last_writes, LastWrites::AtMember) == LastWrites::AtLog
    }

    /// Returns whether the last run has met an unknown refusal, and has come further than all before it.
    pub(crate) fn take_progress(&mut self) -> bool {
        let first_wrong = self.first_wrong.take();
        let has_progressed = first_wrong > self.furthest;
        self.furthest = self.furthest.max(first_wrong);
        has_progressed
    }

    /// Notes that an expired record, which is removed soon, has refused a write. Returns whether the closure should run
    /// again then, instead of getting the refusal.
    pub(crate) fn awaits_expiry_removal(&mut self) -> bool {
        let now = time::now();
        self.awaits_expiry_removal = now < *self.expiry_removal_deadline.get_or_insert(now + EXPIRY_REMOVAL_TIMEOUT);
        self.awaits_expiry_removal
    }

    /// Returns whether the last run ended for that reason, and resets this.
    pub(crate) fn take_awaits_expiry_removal(&mut self) -> bool {
        std::mem::take(&mut self.awaits_expiry_removal)
    }
}
