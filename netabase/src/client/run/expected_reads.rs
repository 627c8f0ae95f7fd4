//! Lets a closure that runs again get the records of its last run in one round trip, together with its first record.
//!
//! The member notes them all as read. So a record that the closure no longer reads can cause a conflict. That happens once at
//! most, since the call then expects nothing any more.

use std::collections::{BTreeMap, BTreeSet};

use super::waiting_reads::Wanted;
use crate::command::RecordKey;

/// A run with more records probably reads them in lists anyway.
const KEYS_MAX: usize = 256;
/// With fewer requests for records, a contended closure waits at its first read: a second run would save too little.
const MANY_REQUESTS: usize = 6;

/// The records that one run has read.
#[derive(Debug, Default)]
pub(crate) struct RunReads {
    keys: BTreeSet<RecordKey>,
    /// A run that reads its own write does not depend on the stored record.
    written: BTreeSet<RecordKey>,
    requests: usize,
}

#[derive(Debug)]
pub(crate) enum ExpectedReads {
    Those(RunReads),
    Unpredictable,
}

impl RunReads {
    fn is_full(&self) -> bool {
        self.keys.len().max(self.written.len()) > KEYS_MAX
    }

    pub(super) fn on_read(&mut self, key: RecordKey) {
        if !self.is_full() && !self.written.contains(&key) {
            self.keys.insert(key);
        }
    }

    pub(super) fn on_write(&mut self, key: RecordKey) {
        if !self.is_full() {
            self.written.insert(key);
        }
    }

    pub(super) fn count_request(&mut self) {
        self.requests += 1;
    }
}

impl Default for ExpectedReads {
    fn default() -> Self {
        ExpectedReads::Those(RunReads::default())
    }
}

impl ExpectedReads {
    pub(super) fn learn(&mut self, run: RunReads) {
        *self = match self {
            ExpectedReads::Those(last) if !run.is_full() && last.keys.is_subset(&run.keys) => ExpectedReads::Those(run),
            _ => ExpectedReads::Unpredictable,
        };
    }

    /// Returns the reads of the records that this run has yet to ask for.
    pub(super) fn missing_in(&self, run: &RunReads) -> Vec<Wanted> {
        let ExpectedReads::Those(last) = self else { return Vec::new() };
        let mut by_type = BTreeMap::<_, Vec<_>>::new();
        for (record, key) in last.keys.difference(&run.keys) {
            by_type.entry(*record).or_default().push(key.clone());
        }
        by_type.into_iter().map(|(record, keys)| Wanted::Values { record, keys }).collect()
    }

    /// Returns whether the next run will take far fewer round trips than the last one.
    pub(crate) fn spare_round_trips(&self) -> bool {
        matches!(self, ExpectedReads::Those(last) if last.requests >= MANY_REQUESTS)
    }
}
