//! The uploaded contributions about which this member could not decide a moment ago.
//!
//! If two users have typed in turns and the members have lost both contributions, each one builds on the other. They can only
//! be accepted together. The devices repeat their uploads, so this is only in memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::rights::User;
use crate::eventual::row::{Content, Row, WriterId};
use crate::schema::RecordId;

/// For how long a contribution waits. The rights of its user are that old at most.
const WAITING_MS: u64 = 10_000;
/// The limits for all waiting contributions, and for those to one record. Further ones are not kept.
const BYTES_MAX: usize = 16 << 20;
const AUTHORS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct WaitingRows {
    records: BTreeMap<(RecordId, Bytes), BTreeMap<WriterId, Waiting>>,
    bytes: usize,
    swept_ms: u64,
}

#[derive(Clone)]
pub(super) struct Waiting {
    pub(super) row: Row,
    pub(super) user: User,
    since_ms: u64,
}

impl WaitingRows {
    /// Keeps the contributions among these rows, whose writers the user has proved.
    pub(super) fn add(&mut self, now_ms: u64, user: &User, rows: &[Row]) {
        if self.swept_ms.abs_diff(now_ms) >= WAITING_MS {
            self.sweep(now_ms);
        }

        for row in rows.iter().filter(|row| matches!(row.content, Content::Contribution(_))) {
            if self.bytes + row.bytes() > BYTES_MAX {
                return;
            }
            let authors = self.records.entry((row.record, row.key.clone())).or_default();
            self.bytes -= authors.remove(&row.timestamp.writer).map_or(0, |earlier| earlier.row.bytes());
            if authors.len() < AUTHORS_MAX {
                self.bytes += row.bytes();
                authors
                    .insert(row.timestamp.writer, Waiting { row: row.clone(), user: user.clone(), since_ms: now_ms });
            }
        }
    }

    pub(super) fn of_record(&self, now_ms: u64, record: RecordId, key: &Bytes) -> Vec<Waiting> {
        let waiting = self.records.get(&(record, key.clone())).into_iter().flat_map(BTreeMap::values);
        waiting.filter(|waiting| waiting.is_recent(now_ms)).cloned().collect()
    }

    fn sweep(&mut self, now_ms: u64) {
        self.records.values_mut().for_each(|authors| authors.retain(|_, waiting| waiting.is_recent(now_ms)));
        self.records.retain(|_, authors| !authors.is_empty());
        self.bytes = self.records.values().flat_map(BTreeMap::values).map(|waiting| waiting.row.bytes()).sum();
        self.swept_ms = now_ms;
    }
}

impl Waiting {
    fn is_recent(&self, now_ms: u64) -> bool {
        self.since_ms.abs_diff(now_ms) < WAITING_MS
    }
}
