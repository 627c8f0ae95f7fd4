//! The messages with which nodes exchange eventually consistent records, on `Channel::Records`.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::fetch_vectors::{FetchVectors, SketchedVectors};
use super::patches::RowPatches;
pub(super) use super::row::WritePosition;
use super::row::{DroppedTombstones, Row, Vector, VectorHash, WriterId};
use super::scopes::EarlierForms;
use crate::network::{ClusterId, Reply};
use crate::schema::{Summary, codec};
use crate::storage::layout::successor;

/// A request, with the cluster or the private network of its sender. A restored cluster has another id.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) cluster: ClusterId,
    pub(super) request: Request,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// New writes of the sender, in the order of their sequences. A contribution with a patch has no changes: the patch makes them
    /// from those of an earlier one (`patches.rs`).
    Push { rows: Vec<Row>, patches: RowPatches },
    /// Asks for the first page of the rows that the vector `above` does not cover, and that earlier fetches have not brought. The
    /// requester chooses a random id, and has dropped the tombstones in `dropped`.
    Fetch { id: u64, above: Vector, dropped: Vector, checkpoints: Vec<Checkpoint> },
    /// Like `Fetch`, with a sketch instead of the vectors (`fetch_vectors.rs`).
    FetchSketched { id: u64, vectors: SketchedVectors, checkpoints: Vec<Checkpoint> },
    /// Asks whether the receiver has the same writes as the sender. The hash leaves out the writers in `pushing`, which has their
    /// sequences (`pushing.rs`).
    Compare { vector: VectorHash, pushing: Vector },
    /// Asks for the next page of the fetch with this id. It starts at this write.
    Continue { id: u64, from: WritePosition },
    /// A step of an audit (`audit.rs`).
    Audit(AuditRequest),
    /// Asks for the record types of the receiver (`schemas.rs`).
    Schema,
    /// Asks for each row in the version next to it (`forms.rs`).
    Forms(Vec<(Row, u8)>),
    /// Tells the copy of a client that the sender has got writes of others.
    News,
}

/// The requester has all rows before `next` of a view with this vector (`checkpoint.rs`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) vector: Vector,
    pub(super) next: WritePosition,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// The rows were stored, or the receiver fetches them.
    Received,
    /// Whether both nodes have the same writes.
    Compared {
        are_same: bool,
    },
    /// The answer to `Continue`.
    Page(Page),
    /// The sender lacks removals whose tombstones the requester has dropped. It fetches from the requester first.
    Behind,
    /// The sender no longer keeps the view that the pages come from: fetch from the beginning.
    Expired,
    Audit(AuditAnswer),
    /// The eventually consistent record types of the sender.
    Schema(Summary),
    /// The answer to a fetch, and whether the view has rows that its vector does not cover. No page has the vectors of the
    /// view: `changes` makes them from those of the requester.
    FirstPage {
        page: Page,
        changes: FetchVectors,
        has_rest: bool,
    },
    /// The sender cannot read the sketch: send a larger one, or the whole vectors.
    SketchTooSmall,
    Forms(EarlierForms),
}

/// Rows from one view of the sender.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Page {
    /// Only in the first page.
    pub(super) start: Option<SessionStart>,
    pub(super) rows: Vec<Row>,
    /// In a complete session, the rows in this part of the view that the receiver has received earlier.
    pub(super) known_ranges: Vec<WriteRange>,
    pub(super) then: Then,
}

/// The kind of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SessionStart {
    /// Whether the receiver lacks removals whose tombstones the sender has dropped. Then the pages name all rows of the
    /// sender, and the receiver removes what they do not name.
    pub(super) is_complete: bool,
    /// Whether the sender lacks removals whose tombstones the receiver has dropped.
    pub(super) is_sender_behind: bool,
    pub(super) dropped: DroppedTombstones,
}

/// Rows of one writer with consecutive sequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WriteRange {
    pub(super) writer: WriterId,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl WriteRange {
    /// Adds the next row to a list of ranges. Returns by how many bytes the page grows, but at least one, since the sender
    /// has to read the row.
    pub(super) fn extend(ranges: &mut Vec<WriteRange>, (writer, sequence): WritePosition) -> usize {
        const RANGE_BYTES: usize = 20;
        match ranges.last_mut() {
            Some(range) if range.writer == writer && range.last.checked_add(1) == Some(sequence) => {
                range.last = sequence;
                1
            }
            _ => {
                ranges.push(WriteRange { writer, first: sequence, last: sequence });
                RANGE_BYTES
            }
        }
    }
}

/// The next step after a page.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Then {
    /// Another page, which starts at this write.
    Continue(WritePosition),
    /// Nothing. After the receiver has stored all pages, it has everything that this vector covers. In a message, the
    /// vector is empty, and the receiver fills it in from `Answer::FirstPage`.
    Adopt(Vector),
}

impl Default for Then {
    fn default() -> Self {
        Then::Adopt(Vector::default())
    }
}

/// The requests with which a node compares its copy with that of the receiver. The ranges of each kind must be in key
/// order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum AuditRequest {
    /// Starts an audit. The sender has everything that this vector covers.
    Start { vector: Vector },
    /// Asks for the sums of the rows in a range. On a greater level, there are fewer rows in a sum.
    Sums { range: KeyRange, level: u8 },
    /// Asks for the rows in a range whose sums differ.
    Rows { range: KeyRange },
    /// Rows in the last range of `Rows`. The receiver stores those that it has lost.
    Repair { rows: Vec<Row> },
    /// The audit is over.
    End,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum AuditAnswer {
    /// The audit has started. The sender of this answer has everything that this vector covers.
    Started {
        vector: Vector,
    },
    /// Not now: ask again later.
    Later,
    /// The sums of consecutive ranges, from the start of the requested one.
    Sums(Vec<RangeSum>),
    Rows(RangePage),
    /// How many rows were stored again, and the rows of the receiver that differ from the sent ones.
    Repaired {
        repaired: u64,
        rows: Vec<Row>,
    },
    Ended,
}

/// The record type and the key of a record, and for a contribution also its writer: the key of a row without its first
/// byte. So it has the order of the rows.
pub(super) type RowKey = Bytes;

/// The rows from one key up to another one, which is not included. Without an end, there is no later row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyRange {
    pub(super) start: RowKey,
    pub(super) end: Option<RowKey>,
}

impl KeyRange {
    /// Returns the range of the keys that begin with these bytes.
    pub(super) fn with_prefix(start: RowKey) -> KeyRange {
        let end = if let Bound::Excluded(end) = successor(&start) { Some(end) } else { None };
        KeyRange { start, end }
    }

    /// Splits the range where its first part ends. Returns that part and the rest, or `None` if the end is not in the
    /// range.
    pub(super) fn split(self, end: Option<RowKey>) -> Option<(KeyRange, Option<KeyRange>)> {
        if end == self.end {
            return Some((self, None));
        }
        let middle = end.filter(|middle| self.start < *middle && self.end.as_ref().is_none_or(|end| middle < end))?;
        let part = KeyRange { start: self.start, end: Some(middle.clone()) };
        Some((part, Some(KeyRange { start: middle, end: self.end })))
    }

    pub(super) fn contains(&self, key: &RowKey) -> bool {
        self.start <= *key && self.end.as_ref().is_none_or(|end| key < end)
    }
}

/// The sum of the rows up to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RangeSum {
    pub(super) end: Option<RowKey>,
    pub(super) sum: [u8; 16],
}

/// Some of the rows up to a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RangePage {
    pub(super) rows: Vec<Row>,
    pub(super) end: Option<RowKey>,
}

pub(super) fn send(reply: Reply, answer: &Answer) {
    match codec::encode(answer) {
        Ok(payload) => reply.send(payload.into()),
        Err(error) => reply.refuse(error.to_string()),
    }
}
