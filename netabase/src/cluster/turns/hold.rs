//! Which writes could change what a transaction has read. This reads no stored row, so it errs towards waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use bytes::Bytes;

use crate::command::{RangeRead, Read, Transaction, Write};
use crate::schema::{Catalog, RecordId};
use crate::storage::layout;
use crate::tasks::time::Instant;

/// After this many conflicts, each run probably reads other records, or cascades remove them. A hold then covers their whole
/// types, and all removals.
const EXACT_CONFLICTS_MAX: u32 = 5;
/// Each write is compared with each range. More of them count as their whole type.
const RANGES_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Hold {
    pub(super) since: Instant,
    pub(super) time: Duration,
    reads: BTreeMap<RecordId, ReadsOfType>,
    is_wide: bool,
}

#[derive(Debug, Default)]
struct ReadsOfType {
    keys: BTreeSet<Vec<u8>>,
    /// Bounds on row keys.
    ranges: Vec<(Bound<Bytes>, Bound<Bytes>)>,
    is_whole: bool,
}

/// The record of a write.
pub(super) struct Target {
    record: RecordId,
    key: Option<Bytes>,
    is_removal: bool,
}

impl Target {
    /// Returns `None` for the decision of a large removal, which loses its marks if it is late.
    pub(super) fn of(write: &Write, catalog: &Catalog) -> Option<Target> {
        if matches!(write, Write::RemoveMarked { .. }) {
            return None;
        }
        Some(Target { record: write.record(), key: write.key(catalog), is_removal: write.value().is_none() })
    }
}

impl Hold {
    pub(super) fn new(transaction: &Transaction, since: Instant, time: Duration, conflicts: u32) -> Hold {
        let mut reads = BTreeMap::<_, ReadsOfType>::new();
        for read in &transaction.reads {
            match read {
                Read::Record { record, key, .. } | Read::Hidden { record, key, .. } => {
                    reads.entry(*record).or_default().keys.insert(key.to_vec());
                }
                Read::Range(range) => reads.entry(range.record).or_default().add_range(range),
                Read::NextNumber { .. } | Read::WholeType { .. } => {}
            }
        }
        if let Some(renewable) = transaction.turn.and_then(|turn| turn.renewable) {
            reads.remove(&renewable);
        }
        Hold { since, time, reads, is_wide: conflicts > EXACT_CONFLICTS_MAX }
    }

    pub(super) fn covers(&self, target: &Target) -> bool {
        match self.reads.get(&target.record) {
            Some(reads) => self.is_wide || target.key.as_ref().is_none_or(|key| reads.contain(target.record, key)),
            None => self.is_wide && target.is_removal,
        }
    }
}

impl ReadsOfType {
    fn add_range(&mut self, range: &RangeRead) {
        // Only the stored record shows whether a write takes it out of the range of an index.
        self.is_whole |= range.index.is_some() || self.ranges.len() == RANGES_MAX;
        if !self.is_whole {
            let copy = |bound: &Bound<Bytes>| bound.as_ref().map(|key| Bytes::copy_from_slice(key));
            self.ranges.push((copy(&range.lower), copy(&range.upper)));
        }
    }

    fn contain(&self, record: RecordId, key: &[u8]) -> bool {
        let row_key = layout::record_key(record, key);
        self.is_whole || self.keys.contains(key) || self.ranges.iter().any(|range| range.contains(&row_key))
    }
}
