//! A transaction: its reads, and the writes to be applied if all reads are still unchanged.
//!
//! ```text
//! closure on a view --reads and writes--> Transaction --log--> apply: reads unchanged? then all writes, else none
//! ```
//! This is optimistic concurrency control, and serialisable. A read is a record with the round of its last write, or a
//! range with a digest of its rows, so a new row in the range causes a conflict like a changed one (Kung and Robinson,
//! "On Optimistic Methods for Concurrency Control"). The handle builds the transaction, and the machine checks it.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};

use super::call::Call;
use super::computed::Computed;
use super::request::{GroupedRequest, IdempotentRequest};
use super::turn::TurnRequest;
use super::wire::{Undecodable, put_bytes, take, take_bytes, write_from_tag, write_tag};
use super::write::Write;
use crate::schema::{IndexId, RecordId};

/// The most rows in all ranges of a transaction. `apply` reads each of them again.
pub const RANGE_ROWS_MAX: u64 = 10_000;
/// The most expired rows in these ranges, which `apply` reads, too.
pub(crate) const HIDDEN_ROWS_MAX: u64 = 20_000;

/// Writes that are applied together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    pub name: Option<IdempotentRequest>,
    pub reads: Vec<Read>,
    /// In the order in which they are applied. Later writes see earlier ones.
    pub writes: Vec<Write>,
    pub turn: Option<TurnRequest>,
    /// In place of `name`. Recorded if the transaction commits. It is refused if one of them is known.
    pub grouped: Vec<GroupedRequest>,
    /// Whether each write needs a receipt of its own: see [`Applied::of_write`](super::Applied::of_write). From protocol level 6 on.
    pub is_bulk: bool,
    /// Only on the node that has run the closure. Remove it when you change a read.
    pub computed: Option<Computed>,
}

/// A read that must still be valid when the transaction is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// The record under `key` was last written in `round`, or did not exist if that is 0.
    Record {
        record: RecordId,
        key: Bytes,
        round: u64,
    },
    /// The record under `key` was last written in `round` and had expired, so no read returned it. It may have been
    /// removed since.
    Hidden {
        record: RecordId,
        key: Bytes,
        round: u64,
    },
    Range(RangeRead),
    /// As the first read, this takes the next generated number. If that is another one, nothing is written, and the outcome has
    /// it. From protocol level 3 on.
    NextNumber {
        record: RecordId,
        number: u64,
    },
    /// No record of this type was written after `round`. A conflict may hold other writes to the type for `hold_rounds`, so that the
    /// next run can commit. From protocol level 3 on.
    WholeType {
        record: RecordId,
        round: u64,
        hold_rounds: u8,
    },
}

/// The rows of a record type, or of one of its indexes, between two bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRead {
    pub record: RecordId,
    pub index: Option<IndexId>,
    /// Bounds on row keys, as defined by the storage layout.
    pub lower: Bound<Bytes>,
    pub upper: Bound<Bytes>,
    /// The time of the read, in milliseconds. Records that had expired by then do not count, whether removed or not. 0
    /// if all records count.
    pub hidden_by_ms: u64,
    pub seen: Digest,
}

/// The rows that were returned: their number, and a hash over their keys and the rounds in which their records were
/// last written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub rows: u64,
    pub hash: [u8; 16],
}

const READ_RECORD: u8 = 1;
const READ_RANGE: u8 = 2;
const READ_HIDDEN: u8 = 3;
const READ_RANGE_AT: u8 = 4;
const READ_NEXT_NUMBER: u8 = 5;
const READ_WHOLE_TYPE: u8 = 6;

const TURN: u8 = 1;
const GROUPED: u8 = 2;
const GROUPED_EXISTED: u8 = 3;
const BULK: u8 = 4;

/// The most bytes of a transaction in a command, in addition to keys and values: the header, one read and one write.
pub(super) const TRANSACTION_OVERHEAD_BYTES: usize = 21 + 4 + (1 + 4 + 4 + 8) + 4 + (1 + 4 + 4);

impl Read {
    pub fn record(&self) -> RecordId {
        match self {
            Read::Record { record, .. }
            | Read::Hidden { record, .. }
            | Read::Range(RangeRead { record, .. })
            | Read::NextNumber { record, .. }
            | Read::WholeType { record, .. } => *record,
        }
    }

    /// Returns the names under which transactions with this read take turns: its record, or the two ends of its range. The workers
    /// of a queue find different jobs, but their ranges begin at the same key.
    pub fn claims(&self) -> impl Iterator<Item = super::RecordKey> {
        let claims = match self {
            Read::Record { record, key, .. } | Read::Hidden { record, key, .. } => [Some((*record, key.clone())), None],
            Read::Range(range) => [(b"[", &range.lower), (b"]", &range.upper)].map(|(side, end)| match end {
                Bound::Included(key) | Bound::Excluded(key) => Some((range.record, [side, &key[..]].concat().into())),
                Bound::Unbounded => None,
            }),
            Read::NextNumber { .. } | Read::WholeType { .. } => [None, None],
        };
        claims.into_iter().flatten()
    }
}

impl Transaction {
    /// By how much its call and its request for a turn may take a transaction over the limit of an entry.
    pub const NOTES_BYTES_MAX: usize = Call::BYTES_MAX + TurnRequest::BYTES_MAX;

    /// The outcome of a bulk transaction has a bit for each of this many writes.
    pub const BULK_WRITES_MAX: usize = u64::BITS as usize;

    /// Returns its own request id, and those of its group.
    pub fn names(&self) -> impl Iterator<Item = &IdempotentRequest> {
        self.name.iter().chain(self.grouped.iter().map(|grouped| &grouped.name))
    }

    pub fn names_mut(&mut self) -> impl Iterator<Item = &mut IdempotentRequest> {
        self.name.iter_mut().chain(self.grouped.iter_mut().map(|grouped| &mut grouped.name))
    }

    /// Whether it has one of the notes that [`Transaction::NOTES_BYTES_MAX`] makes room for.
    pub fn has_notes(&self) -> bool {
        self.turn.is_some() || !self.grouped.is_empty() || self.names().any(|name| name.call.is_some())
    }

    /// Sets the `hold_rounds` of each [`Read::WholeType`].
    pub fn set_hold_rounds(&mut self, rounds: u8) {
        for read in &mut self.reads {
            if let Read::WholeType { hold_rounds, .. } = read {
                *hold_rounds = rounds;
            }
        }
    }

    /// Returns an upper bound of the encoded size, which is nearly exact.
    pub fn bytes(&self) -> usize {
        let bound = |bound: &Bound<Bytes>| match bound {
            Bound::Unbounded => 1,
            Bound::Included(bytes) | Bound::Excluded(bytes) => 1 + 4 + bytes.len(),
        };
        let read = |read: &Read| match read {
            Read::Record { key, .. } | Read::Hidden { key, .. } => 1 + 4 + 4 + key.len() + 8,
            Read::NextNumber { .. } => 1 + 4 + 8,
            Read::WholeType { .. } => 1 + 4 + 8 + 1,
            Read::Range(range) => 1 + 4 + 5 + bound(&range.lower) + bound(&range.upper) + 8 + 8 + 16,
        };
        let reads: usize = self.reads.iter().map(read).sum();
        let writes: usize = self.writes.iter().map(|write| 1 + 4 + 4 + write.payload_bytes()).sum();
        let name = 21 + self.name.as_ref().map_or(0, IdempotentRequest::variable_bytes);
        let turn = self.turn.map_or(0, |_| TurnRequest::BYTES_MAX);
        let grouped: usize = self.grouped.iter().map(|grouped| 1 + 21 + grouped.name.variable_bytes()).sum();
        name + 4 + reads + 4 + writes + turn + grouped + usize::from(self.is_bulk)
    }

    pub(super) fn encode_into(&self, out: &mut BytesMut) {
        match &self.name {
            None => out.put_u8(0),
            Some(name) => name.encode_into(out),
        }
        // Larger numbers do not fit in an entry and are refused long before.
        out.put_u32(u32::try_from(self.reads.len()).unwrap_or(u32::MAX));
        for read in &self.reads {
            match read {
                Read::Record { record, key, round } | Read::Hidden { record, key, round } => {
                    out.put_u8(if let Read::Hidden { .. } = read { READ_HIDDEN } else { READ_RECORD });
                    out.put_u32(record.0);
                    put_bytes(out, key);
                    out.put_u64(*round);
                }
                Read::WholeType { record, round, hold_rounds } => {
                    out.put_u8(READ_WHOLE_TYPE);
                    out.put_u32(record.0);
                    out.put_u64(*round);
                    out.put_u8(*hold_rounds);
                }
                Read::NextNumber { record, number } => {
                    out.put_u8(READ_NEXT_NUMBER);
                    out.put_u32(record.0);
                    out.put_u64(*number);
                }
                Read::Range(RangeRead { record, index, lower, upper, hidden_by_ms, seen }) => {
                    out.put_u8(if *hidden_by_ms > 0 { READ_RANGE_AT } else { READ_RANGE });
                    out.put_u32(record.0);
                    match index {
                        None => out.put_u8(0),
                        Some(index) => {
                            out.put_u8(1);
                            out.put_u32(index.0);
                        }
                    }
                    put_bound(out, lower);
                    put_bound(out, upper);
                    if *hidden_by_ms > 0 {
                        out.put_u64(*hidden_by_ms);
                    }
                    out.put_u64(seen.rows);
                    out.put_slice(&seen.hash);
                }
            }
        }
        out.put_u32(u32::try_from(self.writes.len()).unwrap_or(u32::MAX));
        for write in &self.writes {
            out.put_u8(write_tag(write));
            out.put_u32(write.record().0);
            put_bytes(out, write.payload());
        }

        if let Some(turn) = self.turn {
            out.put_u8(TURN);
            turn.encode_into(out);
        }
        for GroupedRequest { name, existed } in &self.grouped {
            out.put_u8(if *existed { GROUPED_EXISTED } else { GROUPED });
            name.encode_into(out);
        }
        if self.is_bulk {
            out.put_u8(BULK);
        }
    }

    /// Returns the encoding of the transaction alone, as sent between clients and members.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.bytes());
        self.encode_into(&mut out);
        out.freeze()
    }

    /// Decodes a transaction from all of `bytes`, and shares their memory.
    pub fn decode(mut bytes: Bytes) -> Result<Transaction, Undecodable> {
        let bytes = &mut bytes;
        let name = match take(bytes)? {
            [0] => None,
            [tag] => Some(IdempotentRequest::decode(tag, bytes)?),
        };
        let mut reads = Vec::new();
        for _ in 0..u32::from_be_bytes(take(bytes)?) {
            let [tag] = take(bytes)?;
            let record = RecordId(u32::from_be_bytes(take(bytes)?));
            reads.push(match tag {
                READ_RECORD => {
                    let key = take_bytes(bytes)?;
                    Read::Record { record, key, round: u64::from_be_bytes(take(bytes)?) }
                }
                READ_NEXT_NUMBER => Read::NextNumber { record, number: u64::from_be_bytes(take(bytes)?) },
                READ_WHOLE_TYPE => {
                    let round = u64::from_be_bytes(take(bytes)?);
                    let [hold_rounds] = take(bytes)?;
                    Read::WholeType { record, round, hold_rounds }
                }
                READ_HIDDEN => {
                    let key = take_bytes(bytes)?;
                    Read::Hidden { record, key, round: u64::from_be_bytes(take(bytes)?) }
                }
                READ_RANGE | READ_RANGE_AT => {
                    let index = match take(bytes)? {
                        [0] => None,
                        [1] => Some(IndexId(u32::from_be_bytes(take(bytes)?))),
                        _ => return Err(Undecodable("an invalid tag before the index id")),
                    };
                    let (lower, upper) = (take_bound(bytes)?, take_bound(bytes)?);
                    let hidden_by_ms = if tag == READ_RANGE_AT { u64::from_be_bytes(take(bytes)?) } else { 0 };
                    if tag == READ_RANGE_AT && hidden_by_ms == 0 {
                        return Err(Undecodable("a range read without a time has the wrong tag"));
                    }
                    let seen = Digest { rows: u64::from_be_bytes(take(bytes)?), hash: take(bytes)? };
                    Read::Range(RangeRead { record, index, lower, upper, hidden_by_ms, seen })
                }
                _ => return Err(Undecodable("an unknown kind of read")),
            });
        }
        let count = u32::from_be_bytes(take(bytes)?) as usize;
        let mut writes = Vec::with_capacity(count.min(Transaction::BULK_WRITES_MAX));
        for _ in 0..count {
            let [tag] = take(bytes)?;
            let record = RecordId(u32::from_be_bytes(take(bytes)?));
            let payload = take_bytes(bytes)?;
            writes.push(write_from_tag(tag, record, payload).ok_or(Undecodable("an unknown kind of write"))?);
        }

        let mut turn = None;
        let mut grouped = Vec::new();
        let mut is_bulk = false;
        while !bytes.is_empty() {
            match take(bytes)? {
                [TURN] if turn.is_none() && grouped.is_empty() => turn = Some(TurnRequest::decode(bytes)?),
                [kind @ (GROUPED | GROUPED_EXISTED)] if name.is_none() => {
                    let [tag] = take(bytes)?;
                    let name = IdempotentRequest::decode(tag, bytes)?;
                    grouped.push(GroupedRequest { name, existed: kind == GROUPED_EXISTED });
                }
                [BULK] if bytes.is_empty() => is_bulk = true,
                _ => return Err(Undecodable("unexpected trailing bytes")),
            }
        }
        Ok(Transaction { name, reads, writes, turn, grouped, is_bulk, computed: None })
    }
}

fn put_bound(out: &mut BytesMut, bound: &Bound<Bytes>) {
    match bound {
        Bound::Unbounded => out.put_u8(0),
        Bound::Included(bytes) => {
            out.put_u8(1);
            put_bytes(out, bytes);
        }
        Bound::Excluded(bytes) => {
            out.put_u8(2);
            put_bytes(out, bytes);
        }
    }
}

fn take_bound(bytes: &mut Bytes) -> Result<Bound<Bytes>, Undecodable> {
    match take(bytes)? {
        [0] => Ok(Bound::Unbounded),
        [1] => Ok(Bound::Included(take_bytes(bytes)?)),
        [2] => Ok(Bound::Excluded(take_bytes(bytes)?)),
        _ => Err(Undecodable("an unknown bound")),
    }
}
