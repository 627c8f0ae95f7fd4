//! The uploaded contributions about which this member could not decide a moment ago.
//!
//! If two users have typed in turns and the members have lost both contributions, each one builds on the other. They can only
//! be accepted together. The devices repeat their uploads, so this is only in memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::eventual::local_copy::merged::CONTRIBUTION_BYTES_MAX;
use crate::eventual::local_copy::rights::User;
use crate::eventual::row::{Content, Row, WriterId};
use crate::memory::{Memory, Share};
use crate::schema::RecordId;

/// For how long a contribution waits. The rights of its user are that old at most.
const WAITING_MS: u64 = 10_000;
/// The limit for the contributions to one record. Further ones are not kept, and neither are those beyond the share of the memory.
const AUTHORS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct WaitingRows {
    records: BTreeMap<(RecordId, Bytes), BTreeMap<WriterId, Waiting>>,
    share: Share,
    swept_ms: u64,
}

#[derive(Clone)]
pub(crate) struct Waiting {
    pub(crate) row: Row,
    pub(crate) user: User,
    since_ms: u64,
}

impl WaitingRows {
    pub(crate) fn set_memory(&mut self, memory: &Memory) {
        self.share.move_to(memory);
    }

    /// Keeps the contributions among these rows, whose writers the user has proved.
    pub(crate) fn add(&mut self, now_ms: u64, user: &User, rows: &[Row]) {
        if self.swept_ms.abs_diff(now_ms) >= WAITING_MS {
            self.sweep(now_ms);
        }

        for row in rows.iter().filter(|row| matches!(row.content, Content::Contribution(_))) {
            // Two of any size must fit, since they may wait for each other.
            if self.share.used_bytes() > CONTRIBUTION_BYTES_MAX && !self.share.has_room_for(row.bytes()) {
                return;
            }
            let authors = self.records.entry((row.record, row.key.clone())).or_default();
            self.share.subtract(authors.remove(&row.timestamp.writer).map_or(0, |earlier| earlier.row.bytes()));
            if authors.len() < AUTHORS_MAX {
                self.share.add(row.bytes());
                authors
                    .insert(row.timestamp.writer, Waiting { row: row.clone(), user: user.clone(), since_ms: now_ms });
            }
        }
    }

    pub(crate) fn of_record(&self, now_ms: u64, record: RecordId, key: &Bytes) -> Vec<Waiting> {
        let waiting = self.records.get(&(record, key.clone())).into_iter().flat_map(BTreeMap::values);
        waiting.filter(|waiting| waiting.is_recent(now_ms)).cloned().collect()
    }

    fn sweep(&mut self, now_ms: u64) {
        self.records.values_mut().for_each(|authors| authors.retain(|_, waiting| waiting.is_recent(now_ms)));
        self.records.retain(|_, authors| !authors.is_empty());
        let bytes = self.records.values().flat_map(BTreeMap::values).map(|waiting| waiting.row.bytes()).sum();
        self.share.set_used_bytes(bytes);
        self.swept_ms = now_ms;
    }
}

impl Waiting {
    fn is_recent(&self, now_ms: u64) -> bool {
        self.since_ms.abs_diff(now_ms) < WAITING_MS
    }
}
