//! Predicts the result of a write from the earlier runs of its closure. The member checks each prediction.
//!
//! Values are not compared, since each run may write the present time or a new UUID.

use std::mem::{Discriminant, discriminant};

use bytes::Bytes;

use crate::collections::HashMap;
use crate::command::{Refusal, Write};
use crate::machine::EXPIRY_REMOVAL_TIMEOUT;
use crate::schema::RecordId;
use crate::tasks::time::{self, Instant};

type WriteKind = (RecordId, Discriminant<Write>);

/// Identifies a write across runs, such as "the second put of user 7".
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct WriteName {
    kind: WriteKind,
    key: Option<Bytes>,
    occurrence: usize,
}

/// Names the writes of one run.
#[derive(Debug, Default)]
pub(super) struct WriteNames {
    occurrences: HashMap<(WriteKind, Option<Bytes>), usize>,
}

impl WriteNames {
    pub(super) fn name(&mut self, write: &Write, key: Option<Bytes>) -> WriteName {
        let kind = (write.record(), discriminant(write));
        let occurrence = self.occurrences.entry((kind, key.clone())).or_default();
        *occurrence += 1;
        WriteName { kind, key, occurrence: *occurrence }
    }
}

impl WriteName {
    pub(super) fn key(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }
}

/// Results of earlier runs of a closure: which of its writes are refused, and whether one of them is
/// refused only until an expired record is removed.
#[derive(Debug, Default)]
pub(crate) struct PredictedRefusals {
    by_name: HashMap<WriteName, Option<Refusal>>,
    /// For a write whose key is new in each run.
    by_number: HashMap<(usize, WriteKind), Option<Refusal>>,
    /// The number of the first wrong prediction in this run, and the highest such number so far.
    first_wrong: Option<usize>,
    furthest: Option<usize>,
    /// Until when to wait for the removal of expired records; `None` if none has prevented a write.
    expiry_removal_deadline: Option<Instant>,
    awaits_expiry_removal: bool,
}

impl PredictedRefusals {
    pub(super) fn of(&self, number: usize, name: &WriteName) -> Option<Refusal> {
        self.by_name.get(name).or_else(|| self.by_number.get(&(number, name.kind)))?.clone()
    }

    pub(super) fn learn(&mut self, number: usize, name: &WriteName, refusal: Option<Refusal>) {
        // A closure that handles this refusal with another write shifts the numbers of all later ones.
        if *self.first_wrong.get_or_insert(number) == number {
            self.by_number.insert((number, name.kind), refusal.clone());
        }
        self.by_name.insert(name.clone(), refusal);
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
