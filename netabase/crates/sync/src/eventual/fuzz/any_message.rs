//! Builds the messages that the fuzzer sends.

use bytes::Bytes;

use crate::eventual::layout;
use crate::eventual::message::{
    Answer, AuditAnswer, AuditRequest, KeyRange, Message, Page, RangePage, RangeSum, Request, SessionStart, Then,
    WriteRange,
};
use crate::eventual::row::{Content, DroppedTombstones, HybridTime, Row, Timestamp, Vector, WriterId};
use crate::network::ClusterId;
use crate::schema::{RecordId, codec};

/// A valid encoding of any contents.
#[derive(Debug, Default)]
pub struct AnyMessage {
    rows: Vec<Row>,
    vector: Vector,
    dropped: DroppedTombstones,
    start: Option<SessionStart>,
    known_ranges: Vec<WriteRange>,
}

impl AnyMessage {
    /// Adds a write; `None` removes the record.
    pub fn add_row(
        &mut self,
        (record, key, value): (RecordId, Bytes, Option<Bytes>),
        (writer, sequence): (u64, u64),
        time_ms: u64,
    ) {
        let timestamp = Timestamp { time: HybridTime::of_clock(time_ms), writer: WriterId(writer) };
        let content = value.map_or(Content::Removal, Content::Record);
        self.rows.push(Row::new(record, key, timestamp, sequence, content));
    }

    /// Lets the vector cover the writes up to this one.
    pub fn cover(&mut self, (writer, sequence): (u64, u64)) {
        self.vector.raise(WriterId(writer), sequence);
    }

    /// Lets the sender drop this tombstone.
    pub fn drop_tombstone(&mut self, (writer, sequence): (u64, u64), time_ms: u64) {
        self.dropped.writes.raise(WriterId(writer), sequence);
        self.dropped.until = self.dropped.until.max(HybridTime::of_clock(time_ms));
    }

    /// Lets the page be the first one of a session.
    pub fn start(&mut self, is_complete: bool, is_sender_behind: bool) {
        self.start = Some(SessionStart { is_complete, is_sender_behind, dropped: self.dropped.clone() });
    }

    /// Lets the sender have these writes, which the receiver already has.
    pub fn hold(&mut self, (writer, first): (u64, u64), more: u8) {
        let last = first.saturating_add(more.into());
        self.known_ranges.push(WriteRange { writer: WriterId(writer), first, last });
    }

    pub fn push(self) -> Vec<u8> {
        encode_request(Request::Push { rows: self.rows, patches: Vec::new() })
    }

    /// Returns a fetch of everything that the vector does not cover.
    pub fn fetch(self) -> Vec<u8> {
        encode_request(Request::Fetch {
            id: 1,
            above: self.vector,
            dropped: self.dropped.writes,
            checkpoints: Vec::new(),
        })
    }

    /// Returns a page of rows. It is the last one if there is no position of a next one.
    pub fn page(self, next: Option<(u64, u64)>) -> Vec<u8> {
        let then = match next {
            Some((writer, sequence)) => Then::Continue((WriterId(writer), sequence)),
            None => Then::Adopt(self.vector),
        };
        encode_answer(Page { start: self.start, rows: self.rows, known_ranges: self.known_ranges, then })
    }

    fn range(&self) -> KeyRange {
        let [start, end] = [0, 1].map(|row| self.rows.get(row).map(layout::key_of));
        KeyRange { start: start.unwrap_or_default(), end }
    }

    /// Returns a request of an audit.
    pub fn audit(self, kind: u8) -> Vec<u8> {
        let range = self.range();
        encode_request(Request::Audit(match kind % 8 {
            0 => AuditRequest::Start { vector: self.vector },
            1 => AuditRequest::Rows { range },
            2..=4 => AuditRequest::Sums { range, level: kind % 8 - 2 },
            _ => AuditRequest::Repair { rows: self.rows },
        }))
    }

    /// Returns an answer to a request of this node's audit.
    pub fn audit_answer(self, kind: u8) -> Vec<u8> {
        let (range, rows) = (self.range(), self.rows);
        let sums = rows.iter().map(|row| RangeSum { end: Some(layout::key_of(row)), sum: [kind; 16] });
        let answer = match kind % 3 {
            0 => AuditAnswer::Sums(sums.collect()),
            1 => AuditAnswer::Rows(RangePage { rows, end: range.end }),
            _ => AuditAnswer::Repaired { repaired: 1, rows },
        };
        codec::encode(&Answer::Audit(answer)).expect("plain data encodes")
    }
}

/// Returns the request for the page that starts at this write.
pub fn next_page((writer, sequence): (u64, u64)) -> Vec<u8> {
    encode_request(Request::Continue { id: 1, from: (WriterId(writer), sequence) })
}

fn encode_request(request: Request) -> Vec<u8> {
    codec::encode(&Message { cluster: ClusterId([7; 16]), request }).expect("plain data encodes")
}

pub(super) fn encode_answer(page: Page) -> Vec<u8> {
    codec::encode(&Answer::Page(page)).expect("plain data encodes")
}
