//! The rows that `eventual.redb` has in addition to those of every store (`storage::layout`).
//!
//! ```text
//! timestamp    [0x09][RecordId BE4][key]             -> [timestamp][sequence BE8]   also of removed records
//!                                                       [0xff][codec(its field times, as bytes)]   not from 0.1.x
//!                                                       [generation]                only with merged fields
//!                                                       [0 | 1: has a generation][value as it was written]
//!                                                                                   if the record has another value, or
//!                                                                                   this program cannot read it
//! write        [0x0a][writer BE8][sequence BE8]      -> [RecordId BE4][key]         the write that a key has now, or the
//!                                                                                   contribution that its writer has now
//! vector       [0x0b][writer BE8]                    -> [sequence BE8]
//! contribution [0x0c][RecordId BE4][key][writer BE8] -> [sequence BE8][generation][changes]
//! dropped      [0x0d][writer BE8]                    -> [sequence BE8]              the last dropped tombstone
//! until        [0x0e]                                -> [time BE8]                  the greatest time of one
//! unread       [0x10][RecordId BE4]                  -> [number BE8]                records that need another program
//! finish       [0x12]                                -> codec(Finish)               the session that is being finished
//! request      [0x13][request id 16]                 -> [milliseconds BE8][round BE8][1: the record existed before]
//!                                                       [RecordId BE4][1: a removal][codec(CallHashes), if it has one]
//! field times  [0x14][writer BE8][sequence BE8]      -> codec(FieldTimes)           only from 0.1.x
//! has times    [0x14]                                -> []                          a write with field times was stored
//! returned     [0x15][RecordId BE4][key]             -> [milliseconds BE8][round BE8]   may lack contributions
//! fold         [0x16][RecordId BE4][key]             -> [checksum 8][codec(Fold)]   of all contributions to the record
//! relay        [0x17][RecordId BE4][key][author BE8] -> [writer BE8][sequence BE8]  the write of a relayed contribution
//! author       [0x18][writer BE8][sequence BE8]      -> [author BE8]                the reverse
//! subscription [0x19][ScopeId 16]                    -> codec(Subscription)         only on a device
//! refused      [0x1a][id BE8]                        -> codec(Refused)              only on a device
//! checksum     [0x1b][writer BE8][sequence BE8]      -> [kind][hash BE8]            of the write, see `local_copy/checksums.rs`
//! uploaded     [0x1c][writer BE8][sequence BE8]      -> codec(Mark)                 this device has made that write
//! since        [0x1c]                                -> [round BE8]                 only 0.1.3 reads and writes it
//! stuck        [0x1e][RecordId BE4][key]             -> [reason in UTF-8]           this program cannot convert the record
//! later write  [0x1f][RecordId BE4][key]             -> codec(LaterWrite)           only with an old app
//! cluster      [0x20]                                -> codec(ClusterId)            with which this device has synced last
//! doubt        [0x20][ScopeId 16]                    -> [milliseconds BE8]          since when the members may lack its writes
//! kept         [0x21][id BE8]                        -> codec(Vec<Kept>)            the contributions of a refused write
//! kept times   [0x21][id BE8][0]                     -> codec(KeptTimes)            its field times
//! kept edits   [0x21][id BE8][1]                     -> codec(Set<FieldId>)         the plain fields that it has edited
//! edited       [0x27][hash BE8]                      -> codec(Set<FieldId>)         see `local_copy/device/edited.rs`
//! trash        [0x28][RecordId BE4][key]             -> [milliseconds BE8]          since when this copy hides the record
//! removed      [0x29][RecordId BE4][key]             -> [value]                     see `local_copy/versions/removed_values.rs`
//!
//! A start drops the rows in the spaces 0x22 to 0x26, which only 0.1.x reads.
//!
//! declaration: a removal of the type `RecordId::SCOPES` with the key [ScopeId 16][writer BE8]
//! timestamp and generation: [time BE8][writer BE8]
//! ```

use bytes::{BufMut, Bytes, BytesMut};

use super::message::{KeyRange, RowKey};
use super::row::{Content, Contribution, CurrentWrite, HybridTime, Row, Timestamp, WritePosition, WriterId};
use super::scopes::ScopeId;
use crate::command::{Applied, CallHashes, RequestId, Write};
use crate::schema::{Catalog, RecordId, codec};
use crate::storage::layout::{SPACE_LATER_WRITE, SPACE_RECORD, SPACE_TIMESTAMP, TIMES_MARK, split_field_times};
pub(super) use crate::storage::layout::{later_write_key, timestamp_key};

const SPACE_WRITE: u8 = 0x0a;
const SPACE_VECTOR: u8 = 0x0b;
const SPACE_CONTRIBUTION: u8 = 0x0c;
const SPACE_DROPPED: u8 = 0x0d;
const SPACE_DROPPED_UNTIL: u8 = 0x0e;
// 0x0f belongs to `storage::layout`.
const SPACE_UNREAD: u8 = 0x10;
const SPACE_FINISH: u8 = 0x12;
const SPACE_REQUEST: u8 = 0x13;
const SPACE_FIELD_TIMES: u8 = 0x14;
const SPACE_RETURNED: u8 = 0x15;
const SPACE_FOLD: u8 = crate::storage::layout::SPACE_FOLD;
const SPACE_RELAY: u8 = 0x17;
const SPACE_AUTHOR: u8 = 0x18;
const SPACE_SUBSCRIPTION: u8 = 0x19;
const SPACE_REFUSED: u8 = 0x1a;
const SPACE_CHECKSUM: u8 = 0x1b;
const SPACE_UPLOADED: u8 = 0x1c;
const SPACE_STUCK: u8 = 0x1e;
const SPACE_DOUBT: u8 = 0x20;
const SPACE_KEPT: u8 = 0x21;
pub(super) const UNUSED_SPACES: std::ops::RangeInclusive<u8> = 0x22..=0x26;
const SPACE_EDITED: u8 = 0x27;
const SPACE_TRASH: u8 = 0x28;
const SPACE_REMOVED_VALUE: u8 = 0x29;

pub(super) fn timestamp_prefix() -> [u8; 1] {
    [SPACE_TIMESTAMP]
}

/// Returns the record type and the key.
pub(super) fn split_timestamp_key(row_key: &Bytes) -> Option<(RecordId, Bytes)> {
    let record = row_key.get(1..)?.first_chunk()?;
    Some((RecordId(u32::from_be_bytes(*record)), row_key.slice(5..)))
}

pub(super) fn timestamp_value(write: &CurrentWrite) -> Bytes {
    let mut row = BytesMut::with_capacity(26);
    put_timestamp(&mut row, write.timestamp);
    row.put_u64(write.sequence);
    if let Some(times) = &write.encoded_times {
        row.put_slice(&codec::encode(&(TIMES_MARK, times)).expect("plain data always encodes"));
    }
    if write.generation.is_some() || write.original.is_some() {
        put_timestamp(&mut row, write.generation.unwrap_or_default());
    }
    if let Some(original) = &write.original {
        row.put_u8(write.generation.is_some().into());
        row.put_slice(original);
    }
    row.freeze()
}

/// Returns the write. Its value shares the row's memory.
pub(super) fn split_timestamp_value(row: &Bytes) -> Option<CurrentWrite> {
    let (timestamp, rest) = split_timestamp(row)?;
    let (sequence, _) = split_number(rest)?;
    let (times, rest) = split_field_times(row)?;
    let encoded_times = times.map(|times| row.slice_ref(times));

    let write = CurrentWrite { timestamp, sequence, generation: None, original: None, author: None, encoded_times };
    if rest.is_empty() {
        return Some(write);
    }
    let (generation, rest) = split_timestamp(rest)?;
    Some(match rest {
        [] => CurrentWrite { generation: Some(generation), ..write },
        [has_generation, original @ ..] => {
            let generation = (*has_generation != 0).then_some(generation);
            CurrentWrite { generation, original: Some(row.slice_ref(original)), ..write }
        }
    })
}

/// The key of the row with the number of records that need another program.
pub(super) fn unread_key(record: RecordId) -> Bytes {
    row_key(SPACE_UNREAD, record, &[])
}

pub(super) fn unread_prefix() -> [u8; 1] {
    [SPACE_UNREAD]
}

/// [`split_timestamp_key`] also splits this key.
pub(super) fn stuck_key(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_STUCK, record, &[key])
}

pub(super) fn stuck_prefix() -> [u8; 1] {
    [SPACE_STUCK]
}

pub(super) fn later_write_prefix() -> [u8; 1] {
    [SPACE_LATER_WRITE]
}

pub(super) fn write_key(writer: WriterId, sequence: u64) -> Bytes {
    position_key(SPACE_WRITE, writer, sequence)
}

pub(super) fn checksum_key((writer, sequence): WritePosition) -> Bytes {
    position_key(SPACE_CHECKSUM, writer, sequence)
}

pub(super) fn uploaded_key((writer, sequence): WritePosition) -> Bytes {
    position_key(SPACE_UPLOADED, writer, sequence)
}

pub(super) fn synced_cluster_key() -> Bytes {
    Bytes::from_static(&[SPACE_DOUBT])
}

pub(super) fn doubt_key(scope: ScopeId) -> Bytes {
    [&[SPACE_DOUBT][..], &scope.0].concat().into()
}

pub(super) fn field_times_key(writer: WriterId, sequence: u64) -> Bytes {
    position_key(SPACE_FIELD_TIMES, writer, sequence)
}

pub(super) fn field_times_prefix() -> [u8; 1] {
    [SPACE_FIELD_TIMES]
}

fn position_key(space: u8, writer: WriterId, sequence: u64) -> Bytes {
    let mut row_key = BytesMut::with_capacity(17);
    row_key.put_u8(space);
    row_key.put_u64(writer.0);
    row_key.put_u64(sequence);
    row_key.freeze()
}

pub(super) fn split_write_key(row_key: &[u8]) -> Option<(WriterId, u64)> {
    let (writer, sequence) = split_number(row_key.get(1..)?)?;
    Some((WriterId(writer), u64::from_be_bytes(sequence.try_into().ok()?)))
}

pub(super) fn write_value(record: RecordId, key: &[u8]) -> Bytes {
    [&record.0.to_be_bytes(), key].concat().into()
}

/// Returns the record type and the key. They share the row's memory.
pub(super) fn split_write_value(row: &Bytes) -> Option<(RecordId, Bytes)> {
    Some((RecordId(u32::from_be_bytes(*row.first_chunk()?)), row.slice(4..)))
}

pub(super) fn vector_prefix() -> [u8; 1] {
    [SPACE_VECTOR]
}

pub(super) fn vector_key(writer: WriterId) -> Bytes {
    [&[SPACE_VECTOR][..], &writer.0.to_be_bytes()].concat().into()
}

pub(super) fn dropped_prefix() -> [u8; 1] {
    [SPACE_DROPPED]
}

pub(super) fn dropped_key(writer: WriterId) -> Bytes {
    [&[SPACE_DROPPED][..], &writer.0.to_be_bytes()].concat().into()
}

pub(super) fn dropped_until_key() -> Bytes {
    Bytes::from_static(&[SPACE_DROPPED_UNTIL])
}

/// The key of the row with the session that is being finished.
pub(super) fn finish_key() -> Bytes {
    Bytes::from_static(&[SPACE_FINISH])
}

pub(super) fn request_prefix() -> [u8; 1] {
    [SPACE_REQUEST]
}

/// The key of the row with the outcome of a request.
pub(super) fn request_key(request: RequestId) -> Bytes {
    [&[SPACE_REQUEST][..], &request.0].concat().into()
}

/// What a request id was used for. An update is a put here, and a repeated put can become an insert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WriteKind {
    record: RecordId,
    is_removal: bool,
}

impl WriteKind {
    pub(super) fn of(write: &Write) -> WriteKind {
        WriteKind { record: write.record(), is_removal: write.value().is_none() }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct RequestRow {
    pub(super) made_ms: u64,
    pub(super) applied: Applied,
    /// `None` in the rows of 0.1.4 and earlier.
    pub(super) kind: Option<WriteKind>,
    /// Empty in the rows of 0.1, and in those of a tab.
    pub(super) hashes: CallHashes,
}

pub(super) fn request_value(now_ms: u64, applied: Applied, kind: WriteKind, hashes: CallHashes) -> Bytes {
    let mut row = BytesMut::with_capacity(22);
    row.put_u64(now_ms);
    row.put_u64(applied.round);
    row.put_u8(applied.existed.into());
    row.put_u32(kind.record.0);
    row.put_u8(kind.is_removal.into());
    if hashes != CallHashes::default() {
        row.put_slice(&codec::encode(&hashes).expect("plain data always encodes"));
    }
    row.freeze()
}

pub(super) fn split_request_value(row: &[u8]) -> Option<RequestRow> {
    let (made_ms, rest) = split_number(row)?;
    let (round, rest) = split_number(rest)?;
    let (existed, rest) = rest.split_first()?;
    let applied = Applied::new(round, *existed != 0);
    if rest.is_empty() {
        return Some(RequestRow { made_ms, applied, kind: None, hashes: CallHashes::default() });
    }

    let (record, rest) = rest.split_first_chunk::<4>()?;
    let (is_removal, rest) = rest.split_first()?;
    let kind = WriteKind { record: RecordId(u32::from_be_bytes(*record)), is_removal: *is_removal != 0 };
    let hashes = if rest.is_empty() { CallHashes::default() } else { codec::decode(rest).ok()? };
    Some(RequestRow { made_ms, applied, kind: Some(kind), hashes })
}

pub(super) fn returned_prefix() -> [u8; 1] {
    [SPACE_RETURNED]
}

pub(super) fn returned_key(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_RETURNED, record, &[key])
}

pub(super) fn returned_value(now_ms: u64, round: u64) -> Bytes {
    [now_ms.to_be_bytes(), round.to_be_bytes()].concat().into()
}

/// Returns the time and the round.
pub(super) fn split_returned_value(row: &[u8]) -> Option<(u64, u64)> {
    let (made_ms, rest) = split_number(row)?;
    Some((made_ms, split_number_value(rest)?))
}

pub(super) fn fold_key(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_FOLD, record, &[key])
}

pub(super) fn time_value(time: HybridTime) -> Bytes {
    number_value(time.0)
}

pub(super) fn split_time_value(row: &[u8]) -> Option<HybridTime> {
    split_number_value(row).map(HybridTime)
}

pub(super) fn vector_value(sequence: u64) -> Bytes {
    number_value(sequence)
}

pub(super) fn number_value(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(super) fn split_number_value(row: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(row.try_into().ok()?))
}

pub(super) fn split_vector_row(row_key: &[u8], row: &[u8]) -> Option<(WriterId, u64)> {
    Some((WriterId(split_number_value(row_key.get(1..)?)?), split_number_value(row)?))
}

/// Returns the prefixes of the rows that are stored as patches if they are large: those of records with merged fields.
pub(super) fn patched_prefixes(catalog: &Catalog) -> Vec<Bytes> {
    let merged = catalog.records().filter(|(_, vtable)| vtable.merged.is_some());
    let records = merged.map(|(record, _)| row_key(SPACE_RECORD, record, &[]));
    records.chain([Bytes::from_static(&[SPACE_CONTRIBUTION])]).collect()
}

pub(super) fn contributions_prefix() -> [u8; 1] {
    [SPACE_CONTRIBUTION]
}

/// The common prefix of all contributions to a record. No key is a prefix of another one.
pub(super) fn contribution_prefix(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_CONTRIBUTION, record, &[key])
}

pub(super) fn contribution_key(record: RecordId, key: &[u8], writer: WriterId) -> Bytes {
    row_key(SPACE_CONTRIBUTION, record, &[key, &writer.0.to_be_bytes()])
}

/// Returns `None` for the key of another kind of row.
pub(super) fn split_contribution_key(row_key: &Bytes) -> Option<(RecordId, Bytes)> {
    let (record, key_and_author) =
        split_write_value(&row_key.slice(1..)).filter(|_| row_key[0] == SPACE_CONTRIBUTION)?;
    Some((record, key_and_author.slice(..key_and_author.len().checked_sub(8)?)))
}

pub(super) fn contribution_value(sequence: u64, contribution: &Contribution) -> Bytes {
    let mut row = BytesMut::with_capacity(24 + contribution.changes.len());
    row.put_u64(sequence);
    put_timestamp(&mut row, contribution.generation);
    row.put_slice(&contribution.changes);
    row.freeze()
}

/// Returns the writer and the contribution with its sequence. The changes share the row's memory.
pub(super) fn split_contribution_row(row_key: &[u8], row: &Bytes) -> Option<(WriterId, u64, Contribution)> {
    let writer = u64::from_be_bytes(*row_key.last_chunk()?);
    let (sequence, rest) = split_number(row)?;
    let (generation, changes) = split_timestamp(rest)?;
    Some((WriterId(writer), sequence, Contribution { generation, changes: row.slice_ref(changes) }))
}

pub(super) fn relay_key(record: RecordId, key: &[u8], author: WriterId) -> Bytes {
    row_key(SPACE_RELAY, record, &[key, &author.0.to_be_bytes()])
}

pub(super) fn relay_value((writer, sequence): WritePosition) -> Bytes {
    [writer.0.to_be_bytes(), sequence.to_be_bytes()].concat().into()
}

pub(super) fn split_relay_value(row: &[u8]) -> Option<WritePosition> {
    let (writer, rest) = split_number(row)?;
    Some((WriterId(writer), split_number_value(rest)?))
}

pub(super) fn author_key((writer, sequence): WritePosition) -> Bytes {
    position_key(SPACE_AUTHOR, writer, sequence)
}

/// The key of the write with which a writer declares its scope.
pub(super) fn declaration_key(scope: ScopeId, writer: WriterId) -> Bytes {
    [&scope.0[..], &writer.0.to_be_bytes()].concat().into()
}

pub(super) fn split_declaration_key(key: &[u8]) -> Option<(ScopeId, WriterId)> {
    let (scope, writer) = key.split_first_chunk()?;
    Some((ScopeId(*scope), WriterId(split_number_value(writer)?)))
}

pub(super) fn subscription_prefix() -> [u8; 1] {
    [SPACE_SUBSCRIPTION]
}

pub(super) fn subscription_key(scope: ScopeId) -> Bytes {
    [&[SPACE_SUBSCRIPTION][..], &scope.0].concat().into()
}

pub(super) fn refused_key(id: u64) -> Bytes {
    [&[SPACE_REFUSED][..], &id.to_be_bytes()].concat().into()
}

/// [`split_timestamp_key`] also splits this key.
pub(super) fn trash_key(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_TRASH, record, &[key])
}

pub(super) fn removed_value_key(record: RecordId, key: &[u8]) -> Bytes {
    row_key(SPACE_REMOVED_VALUE, record, &[key])
}

pub(super) fn removed_values_prefix() -> [u8; 1] {
    [SPACE_REMOVED_VALUE]
}

pub(super) fn edited_key(hash: u64) -> Bytes {
    [&[SPACE_EDITED][..], &hash.to_be_bytes()].concat().into()
}

pub(super) fn kept_edits_key(id: u64) -> Bytes {
    [&kept_key(id)[..], &[1]].concat().into()
}

pub(super) fn kept_key(id: u64) -> Bytes {
    [&[SPACE_KEPT][..], &id.to_be_bytes()].concat().into()
}

pub(super) fn kept_times_key(id: u64) -> Bytes {
    [&kept_key(id)[..], &[0]].concat().into()
}

/// Returns the key of the timestamp row or of the contribution that this write has, without its first byte.
pub(super) fn key_of(row: &Row) -> RowKey {
    let row_key = match row.content {
        Content::Contribution(_) => contribution_key(row.record, &row.key, row.author().0),
        _ => timestamp_key(row.record, &row.key),
    };
    row_key.slice(1..)
}

/// Returns the first key and the end of the record rows, the timestamp rows and the contributions in a range.
pub(super) fn bounds_in(range: &KeyRange) -> [(Bytes, Bytes); 3] {
    [SPACE_RECORD, SPACE_TIMESTAMP, SPACE_CONTRIBUTION].map(|space| {
        let end = range.end.as_ref().map_or_else(|| vec![space + 1], |end| [&[space][..], end].concat());
        ([&[space][..], &range.start].concat().into(), end.into())
    })
}

fn row_key(space: u8, record: RecordId, parts: &[&[u8]]) -> Bytes {
    let mut row_key = BytesMut::with_capacity(5 + parts.iter().map(|part| part.len()).sum::<usize>());
    row_key.put_u8(space);
    row_key.put_u32(record.0);
    parts.iter().for_each(|part| row_key.put_slice(part));
    row_key.freeze()
}

fn put_timestamp(row: &mut BytesMut, timestamp: Timestamp) {
    row.put_u64(timestamp.time.0);
    row.put_u64(timestamp.writer.0);
}

fn split_timestamp(bytes: &[u8]) -> Option<(Timestamp, &[u8])> {
    let (time, rest) = split_number(bytes)?;
    let (writer, rest) = split_number(rest)?;
    Some((Timestamp { time: HybridTime(time), writer: WriterId(writer) }, rest))
}

fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixtures of both versions of this row.
    #[test]
    fn stored_timestamp_rows_stay_valid() {
        let start = [1_u64, 2, 3].map(u64::to_be_bytes).concat();
        let generation = [4_u64, 5].map(u64::to_be_bytes).concat();
        for (part, times) in [(&[][..], None), (&[0xff, 0], Some(&[][..])), (&[0xff, 2, 9, 0], Some(&[9, 0]))] {
            let row = Bytes::from([&start, part, &generation].concat());
            let write = split_timestamp_value(&row).expect("a timestamp row");
            assert_eq!((write.sequence, write.encoded_times.as_deref()), (3, times));
            assert_eq!(write.generation, Some(Timestamp { time: HybridTime(4), writer: WriterId(5) }));
            assert_eq!(timestamp_value(&write), row);
        }
    }

    /// The fixture of this format.
    #[test]
    fn stored_trash_rows_stay_valid() {
        assert_eq!(trash_key(RecordId(7), b"key"), [&[0x28, 0, 0, 0, 7][..], b"key"].concat());
        assert_eq!(removed_value_key(RecordId(7), b"key"), [&[0x29, 0, 0, 0, 7][..], b"key"].concat());
        assert_eq!(split_number_value(&[0, 0, 0, 0, 0, 0, 1, 2]), Some(258));
    }
}
