//! The format of every row in the store: its key space, key and value.
//!
//! ```text
//! record   [0x01][RecordId BE4][key]                            -> [round of last write BE8][stored value]
//! index    [0x02][RecordId BE4][IndexId BE4][index key][key]    -> [length of the index key BE4]
//! session  [0x03][round BE8][position BE4]                      -> codec(Session)
//! request  [0x04][request id 16]                                -> see `machine/requests/row.rs`
//! floors   [0x05][0]                                            -> see the module `type_floors`
//! change   [0x05][round BE8][position of the first BE4]         -> [bytes written so far BE8][change]…
//! floor    [0x05]                                               -> [oldest round BE8][bytes written before it BE8]
//! roster   [0x06]                                               -> codec(Roster)
//! entry    [0x06][RosterList][codec(key)]                       -> codec(value)
//! version  [0x07][RecordId BE4]                                 -> [active][floor][ConversionPass, if there is one]
//! quiet    [0x07][RecordId BE4][0]                              -> [first round BE8][last round that holds writes BE8]
//! upgrade  [0x07]                                               -> [0]codec(Preparation)
//! steps    [0x07][0]                                            -> [0][1]codec(MigrationProgress)
//! clock    [0x08]                                               -> [milliseconds since 1970 BE8][ExpiryBacklog, if there is one]
//! number   [0x08][RecordId BE4]                                 -> [the last generated key BE8]
//! block    [0x08][RecordId BE4][0]                              -> [its id BE8][the last reserved number BE8]
//! mark     [0x08][RecordId BE4][1: remove | 2: clear][key]      -> nothing
//! check    [0x08][RecordId BE4][UpgradeRow][key]                -> see `UpgradeRow`
//! note     [0x08][RecordId BE4][NoteKind][key]                  -> see `NoteKind`
//! failure  [0x08][RecordId::LEVEL][9]                           -> [1]codec(StepFailure)
//! ages     [0x08][RecordId::LEVEL][16]                          -> see `machine/requests/aging.rs`
//! usage    [0x08][RecordId::LEVEL][17][0 | 1 | 2, user 16]      -> [bytes of results BE8]
//! batch    [0x08][0][1: remove | 2: clear][height BE8]          -> codec(MarkBatch)
//! removal  [0x08][0]                                            -> codec(PendingRemoval)
//! erasure  [0x08][1]                                            -> codec(Erasure)
//! rules    [0x08][2]                                            -> [1]
//! meta     [0x0f][name]                                         -> see the constants `META_…`
//! ```
//! Invariants:
//! - Keys and index keys are prefix-free, so the rows with one index key are exactly the rows with one byte prefix.
//! - A unique index has the same format. It is unique because no index key has a second row.
//! - Splitting a row never panics: `None` means that the row is damaged.
//! - Every change of this format needs a new `FORMAT`.

use std::array;
use std::ops::Bound;
use std::sync::LazyLock;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::change::ChangePosition;
use crate::schema::{IndexId, RecordId, codec};

/// The tree of sled, or the keyspace of fjall. It holds all rows, so a flush writes one sorted sequence to one tree.
pub(super) const ROWS_TABLE: &str = "netabase-rows";

/// The version of the format in this file, stored in [`META_FORMAT`].
pub(super) const FORMAT: u32 = 3;

pub const SPACE_RECORD: u8 = 0x01;
pub const SPACE_SESSION: u8 = 0x03;
pub const SPACE_REQUEST: u8 = 0x04;
pub(super) const SPACE_INDEX: u8 = 0x02;
pub const SPACE_CHANGE: u8 = 0x05;
pub const SPACE_ROSTER: u8 = 0x06;
pub const SPACE_VERSION: u8 = 0x07;
/// The expiry clock, the counters of generated keys, and a large removal.
pub const SPACE_CLOCK: u8 = 0x08;
/// Only in a copy of eventually consistent records: see `eventual::layout`.
pub const SPACE_TIMESTAMP: u8 = 0x09;
pub const SPACE_FOLD: u8 = 0x16;
pub const SPACE_LATER_WRITE: u8 = 0x1f;
pub const SPACE_META: u8 = 0x0f;

/// `FORMAT` as BE4.
pub(super) const META_FORMAT: &str = "format";
/// The round that the rows reflect, BE8.
pub(super) const META_APPLIED: &str = "applied";
/// The checksum of the rows, BE16: see the module `sum`.
pub(super) const META_SUM: &str = "sum";
/// codec(the checksum of the rows, and the number of records of each type): see the module `counts`.
pub(super) const META_COUNTS: &str = "counts";
/// Whether a node or a program without a node (`netabase::store`) assigns the round numbers: `node` or `alone`.
pub const META_ROUND_SOURCE: &str = "keeper";
/// Its value in a `Store`.
pub(crate) const STANDALONE: &str = "alone";
/// codec(Descriptor) of all versions that were ever in use.
pub const META_DESCRIPTOR: &str = "descriptor";
/// A hash of the last build of the program that has read all records whose shape has untraced parts.
pub(crate) const META_CHECKED_BUILD: &str = "checked build";
/// The types with a parser, such as dates, that have read all records (`machine::recheck`).
pub(crate) const META_CHECKED_PARSERS: &str = "checked parsers";
/// codec(whether each record type is eventually consistent), in the replicated store of a node, a `Store`, and the copy of a client.
pub const META_CONSISTENCY: &str = "consistency";
/// The number of starts as BE8, in the `eventual.redb` of a member.
pub const META_STARTS: &str = "starts";
/// codec(the last change row of this store that is in `changes.redb`): see the module `spill`.
pub(super) const META_SPILLED: &str = "spilled";
/// The age of the changes: see the module `change_ages`.
pub(super) const META_CHANGE_AGES: &str = "change ages";

pub(super) const ROUND_BYTES: usize = 8;
pub(crate) const RECORD_PREFIX_BYTES: usize = 1 + 4;
pub(super) const INDEX_PREFIX_BYTES: usize = 1 + 4 + 4;
const SESSION_KEY_BYTES: usize = 1 + 8 + 4;

pub fn record_prefix(record: RecordId) -> [u8; RECORD_PREFIX_BYTES] {
    let [a, b, c, d] = record.0.to_be_bytes();
    [SPACE_RECORD, a, b, c, d]
}

pub fn record_key(record: RecordId, key: &[u8]) -> Bytes {
    joined(&record_prefix(record), &[key])
}

pub fn timestamp_key(record: RecordId, key: &[u8]) -> Bytes {
    joined(&[SPACE_TIMESTAMP], &[&record.0.to_be_bytes(), key])
}

pub fn later_write_key(record: RecordId, key: &[u8]) -> Bytes {
    joined(&[SPACE_LATER_WRITE], &[&record.0.to_be_bytes(), key])
}

/// It precedes the field times in a timestamp row. No time of a generation begins with it.
pub const TIMES_MARK: u8 = 0xff;

/// Returns the field times that a timestamp row has after its timestamp and its sequence, and the rest of the row.
pub fn split_field_times(row: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    let rest = row.get(16 + 8..)?;
    let Some(mut marked) = rest.strip_prefix(&[TIMES_MARK]) else { return Some((None, rest)) };
    let length: usize = codec::decode_from(&mut marked).ok()?;
    marked.split_at_checked(length).map(|(times, rest)| (Some(times), rest))
}

/// Returns the value that a timestamp row has after its field times, its generation and a flag.
pub(super) fn written_value(row: &[u8]) -> Option<&[u8]> {
    split_field_times(row)?.1.get(16 + 1..)
}

/// Returns the value of a record row: the round of the write and the encoded record.
pub fn record_value(round: u64, stored: &[u8]) -> Bytes {
    joined(&round.to_be_bytes(), &[stored])
}

/// Returns the round of the last write and the stored value, which shares the row's memory.
pub fn split_record_value(row: &Bytes) -> Option<(u64, Bytes)> {
    record_value_parts(row).map(|(round, _)| (round, row.slice(ROUND_BYTES..)))
}

/// Like [`split_record_value`]. Unlike the first slice of a row, this allocates nothing.
pub(crate) fn into_record_value(mut row: Bytes) -> Option<(u64, Bytes)> {
    let (round, _) = record_value_parts(&row)?;
    row.advance(ROUND_BYTES);
    Some((round, row))
}

#[inline]
pub(crate) fn record_value_parts(row: &[u8]) -> Option<(u64, &[u8])> {
    row.split_first_chunk().map(|(round, value)| (u64::from_be_bytes(*round), value))
}

pub(crate) fn index_prefix(record: RecordId, index: IndexId) -> [u8; INDEX_PREFIX_BYTES] {
    let [a, b, c, d] = record.0.to_be_bytes();
    let [e, f, g, h] = index.0.to_be_bytes();
    [SPACE_INDEX, a, b, c, d, e, f, g, h]
}

/// The common prefix of the rows of all indexes of a record type.
pub fn indexes_prefix(record: RecordId) -> [u8; RECORD_PREFIX_BYTES] {
    let [a, b, c, d] = record.0.to_be_bytes();
    [SPACE_INDEX, a, b, c, d]
}

pub fn index_key(record: RecordId, index: IndexId, index_key: &[u8], key: &[u8]) -> Bytes {
    joined(&index_prefix(record, index), &[index_key, key])
}

/// The common prefix of all index rows with this index key.
pub(crate) fn index_key_prefix(record: RecordId, index: IndexId, index_key: &[u8]) -> Bytes {
    joined(&index_prefix(record, index), &[index_key])
}

/// Returns the value of an index row: the length of the index key, which tells where the primary key begins.
///
/// # Panics
/// Never for data from a log entry: an index key is part of a record, and records are smaller than 4 GiB.
pub(crate) fn index_value(index_key: &[u8]) -> Bytes {
    // Most rows of an overlay are index rows, and these values need no allocation.
    static SHORT: LazyLock<[[u8; 4]; 256]> = LazyLock::new(|| array::from_fn(|length| (length as u32).to_be_bytes()));
    match SHORT.get(index_key.len()) {
        Some(value) => Bytes::from_static(value),
        None => Bytes::copy_from_slice(&u32::try_from(index_key.len()).unwrap_or(u32::MAX).to_be_bytes()),
    }
}

/// Returns the index key and the primary key of an index row. They share the row's memory.
pub fn split_index_row(row_key: &Bytes, row_value: &[u8]) -> Option<(Bytes, Bytes)> {
    let (index_key, key) = index_row_parts(row_key, row_value)?;
    Some((row_key.slice_ref(index_key), row_key.slice_ref(key)))
}

#[inline]
pub(crate) fn index_row_parts<'r>(row_key: &'r [u8], row_value: &[u8]) -> Option<(&'r [u8], &'r [u8])> {
    let index_key_bytes = u32::from_be_bytes(row_value.try_into().ok()?) as usize;
    row_key.get(INDEX_PREFIX_BYTES..)?.split_at_checked(index_key_bytes)
}

/// Returns the record type of a record row. `None` for any other row.
pub(super) fn type_of_record_row(row_key: &[u8]) -> Option<RecordId> {
    row_key.strip_prefix(&[SPACE_RECORD])?.first_chunk().map(|id| RecordId(u32::from_be_bytes(*id)))
}

/// Returns the primary key of a record row. It shares the row's memory.
pub fn split_record_key(row_key: &Bytes) -> Option<Bytes> {
    (row_key.len() >= RECORD_PREFIX_BYTES).then(|| row_key.slice(RECORD_PREFIX_BYTES..))
}

pub(crate) fn session_key(round: u64, position: u32) -> Bytes {
    joined(&[SPACE_SESSION], &[&round.to_be_bytes(), &position.to_be_bytes()])
}

/// Returns the round and position in a session row's key.
pub fn split_session_key(row_key: &[u8]) -> Option<(u64, u32)> {
    if row_key.len() != SESSION_KEY_BYTES {
        return None;
    }
    let (round, position) = row_key[1..].split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*round), u32::from_be_bytes(position.try_into().ok()?)))
}

pub fn request_key(id: [u8; 16]) -> Bytes {
    joined(&[SPACE_REQUEST], &[&id])
}

/// Returns the request id in a request row's key.
pub(crate) fn split_request_key(row_key: &[u8]) -> Option<[u8; 16]> {
    row_key.get(1..)?.try_into().ok()
}

pub(super) fn change_key(first: ChangePosition) -> Bytes {
    joined(&[SPACE_CHANGE], &[&first.round.to_be_bytes(), &first.position.to_be_bytes()])
}

/// Returns the position of the first change in a row of the change table.
pub(super) fn split_change_key(row_key: &[u8]) -> Option<ChangePosition> {
    let (round, position) = row_key.get(1..)?.split_first_chunk::<8>()?;
    let position = u32::from_be_bytes(position.try_into().ok()?);
    Some(ChangePosition { round: u64::from_be_bytes(*round), position })
}

/// The key of the change table's floor. It sorts before all rows of the table.
pub fn change_floor_key() -> Bytes {
    Bytes::from_static(&[SPACE_CHANGE])
}

/// The key of the floors of single record types. It also sorts before all rows of the table.
pub(super) fn type_floors_key() -> Bytes {
    Bytes::from_static(&[SPACE_CHANGE, 0])
}

/// The bounds of the change table's rows: the first possible key, and a key after the last.
pub(super) fn change_bounds() -> (Bytes, Bytes) {
    (change_key(ChangePosition::start_of(0)), Bytes::from_static(&[SPACE_CHANGE + 1]))
}

/// The key of the roster.
pub(crate) fn roster_key() -> Bytes {
    Bytes::from_static(&[SPACE_ROSTER])
}

/// The key of the row with the versions of a record type.
pub fn version_key(record: RecordId) -> Bytes {
    joined(&version_prefix(), &[&record.0.to_be_bytes()])
}

pub(crate) fn version_prefix() -> [u8; 1] {
    [SPACE_VERSION]
}

/// The key of the state of a schema upgrade. In a cluster, from protocol level 3 on.
pub(crate) fn preparation_key() -> Bytes {
    Bytes::from_static(&[SPACE_VERSION])
}

/// The key of the progress of the migration steps. In a cluster, from protocol level 5 on.
pub(crate) const MIGRATION_KEY: &[u8] = &[SPACE_VERSION, 0];

/// The key of a note that a running migration keeps about a record.
pub(crate) fn note_key(record: RecordId, kind: u8, key: &[u8]) -> Bytes {
    mark_key(record, kind, key)
}

/// The key of the quiet period of a record type (`machine::quiet`). From protocol level 3 on.
pub(crate) fn quiet_key(record: RecordId) -> Bytes {
    joined(&version_key(record), &[&[0]])
}

pub(crate) fn split_quiet_key(row_key: &[u8]) -> Option<RecordId> {
    split_version_key(row_key.strip_suffix(&[0])?)
}

/// The kinds of rows that the check of an upgrade keeps for a record type (`machine::claims`).
#[derive(Clone, Copy, Debug)]
pub(crate) enum UpgradeRow {
    /// The key of a record, with codec(its claims).
    Claims = 3,
    /// The key of a record, without a value.
    Unchecked = 4,
    /// An `IndexId` as BE4 and the key of a removed record that was claimed there, without a value.
    Lost = 5,
}

impl UpgradeRow {
    pub(crate) fn key(self, record: RecordId, key: &[u8]) -> Bytes {
        mark_key(record, self as u8, key)
    }
}

/// Splits a version row. Returns the oldest version that rows may have, and the version in which records are written.
pub(crate) fn split_versions(row: &[u8]) -> Option<(u8, u8)> {
    match row {
        [active, floor, ..] if (1..=*active).contains(floor) => Some((*floor, *active)),
        _ => None,
    }
}

/// Returns the record type in a version row's key.
pub(crate) fn split_version_key(row_key: &[u8]) -> Option<RecordId> {
    Some(RecordId(u32::from_be_bytes(row_key.get(1..)?.try_into().ok()?)))
}

/// The key of the expiry clock: the time up to which expired records are removed. The same on every node.
pub(crate) fn clock_key() -> Bytes {
    Bytes::from_static(&[SPACE_CLOCK])
}

/// The key of the last number that was given out for a generated key. From protocol level 2 on.
pub(crate) fn number_key(record: RecordId) -> Bytes {
    joined(&[SPACE_CLOCK], &[&record.0.to_be_bytes()])
}

/// The key of the newest block of reserved numbers. From protocol level 3 on, like those of a removal.
pub(crate) fn number_block_key(record: RecordId) -> Bytes {
    joined(&[SPACE_CLOCK], &[&record.0.to_be_bytes(), &[0]])
}

fn mark_key(record: RecordId, mark: u8, key: &[u8]) -> Bytes {
    joined(&mark_prefix(record, mark), &[key])
}

pub(super) fn mark_prefix(record: RecordId, mark: u8) -> [u8; 6] {
    let [a, b, c, d] = record.0.to_be_bytes();
    [SPACE_CLOCK, a, b, c, d, mark]
}

pub(super) fn mark_batch_key(mark: u8, height: u64) -> Bytes {
    joined(&[SPACE_CLOCK, 0, mark], &[&height.to_be_bytes()])
}

/// The key of the progress of a large removal.
pub(super) const REMOVAL_KEY: &[u8] = &[SPACE_CLOCK, 0];

/// The key of the last erasure of the history. From protocol level 4 on.
pub(crate) const ERASURE_KEY: &[u8] = &[SPACE_CLOCK, 1];

/// The key of the row that a cluster has once a node has had rules for clients. From protocol level 7 on.
pub(crate) const RULES_KEY: &[u8] = &[SPACE_CLOCK, 2];

/// The last step of a removal of expired records, if it has left some. From protocol level 2 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryBacklog {
    /// The time that the clocks of a majority had reached.
    pub now_ms: u64,
    pub round: u64,
}

pub(crate) fn clock_row(clock_ms: u64, backlog: Option<ExpiryBacklog>) -> Bytes {
    let backlog = backlog.into_iter().flat_map(|backlog| [backlog.now_ms, backlog.round]);
    std::iter::once(clock_ms).chain(backlog).flat_map(u64::to_be_bytes).collect()
}

pub(crate) fn split_clock_row(row: &[u8]) -> Option<(u64, Option<ExpiryBacklog>)> {
    let number = u64::from_be_bytes;
    match row.as_chunks::<8>() {
        (&[clock_ms], []) => Some((number(clock_ms), None)),
        (&[clock_ms, now_ms, round], []) => {
            Some((number(clock_ms), Some(ExpiryBacklog { now_ms: number(now_ms), round: number(round) })))
        }
        _ => None,
    }
}

/// The row of the step that has failed in the last rehearsal. It is a note of the id that no record type has.
pub(crate) fn failed_step_key() -> Bytes {
    note_key(RecordId::LEVEL, 9, &[])
}

/// The key of the ages of the request rows. From protocol level 7 on.
pub(crate) fn request_ages_key() -> Bytes {
    note_key(RecordId::LEVEL, 16, &[])
}

/// The key of the size of the request rows of some owners. From protocol level 7 on.
pub(crate) fn request_usage_key(owners: &[u8]) -> Bytes {
    note_key(RecordId::LEVEL, 17, owners)
}

pub fn meta_key(name: &str) -> Bytes {
    joined(&[SPACE_META], &[name.as_bytes()])
}

/// Whether a row belongs to this store only and is not part of the replicated state.
pub(super) fn is_meta(row_key: &[u8]) -> bool {
    row_key.first().is_some_and(|space| *space == SPACE_META)
}

/// Returns the bounds of all rows that begin with `prefix`.
pub(crate) fn prefix_range(prefix: &[u8]) -> (Bound<&[u8]>, Bound<Bytes>) {
    (Bound::Included(prefix), successor(prefix))
}

/// Returns the lowest bound above everything that begins with `prefix`.
pub fn successor(prefix: &[u8]) -> Bound<Bytes> {
    crate::schema::successor(prefix.to_vec()).map(Bytes::from)
}

fn joined(head: &[u8], tail: &[&[u8]]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(head.len() + tail.iter().map(|part| part.len()).sum::<usize>());
    bytes.put_slice(head);
    for part in tail {
        bytes.put_slice(part);
    }
    bytes.freeze()
}

/// The greatest valid round. A node that applies a million rounds per second reaches it after a hundred thousand years.
/// Greater values come from damaged files or malicious peers; rejecting them prevents an overflow when counting
/// continues.
pub const ROUND_MAX: u64 = 1 << 62;

pub(super) fn applied_row(round: u64) -> (Bytes, Option<Bytes>) {
    (meta_key(META_APPLIED), Some(Bytes::copy_from_slice(&round.to_be_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_split_into_their_parts() {
        let (record, index) = (RecordId(7), IndexId(9));
        let row = index_key(record, index, b"city", b"key");
        assert_eq!(
            split_index_row(&row, &index_value(b"city")),
            Some((Bytes::from_static(b"city"), Bytes::from_static(b"key")))
        );
        assert_eq!(split_record_key(&record_key(record, b"key")), Some(Bytes::from_static(b"key")));
        assert_eq!(split_record_value(&record_value(3, b"value")), Some((3, Bytes::from_static(b"value"))));
        assert_eq!(split_session_key(&session_key(5, 6)), Some((5, 6)));
        assert_eq!(split_request_key(&request_key([7; 16])), Some([7; 16]));
        let place = ChangePosition { round: 5, position: 6 };
        assert_eq!(split_change_key(&change_key(place)), Some(place));
    }

    #[test]
    fn splitting_damaged_rows_returns_none() {
        assert_eq!(split_index_row(&Bytes::from_static(b"short"), &[0, 0, 0, 1]), None);
        assert_eq!(split_index_row(&Bytes::from_static(b"123456789abc"), &[0xff; 4]), None);
        assert_eq!(split_index_row(&Bytes::from_static(b"123456789abc"), &[0; 3]), None);
        assert_eq!(split_record_value(&Bytes::from_static(b"1234567")), None);
        assert_eq!(split_record_key(&Bytes::from_static(b"1234")), None);
        assert_eq!(split_session_key(&[SPACE_SESSION; 12]), None);
        assert_eq!(split_session_key(&[]), None);
        assert_eq!(split_request_key(&[SPACE_REQUEST; 16]), None);
        assert_eq!(split_request_key(&[]), None);
        assert_eq!(split_change_key(&change_floor_key()), None);
        assert_eq!(split_change_key(&[]), None);
    }

    #[test]
    fn the_successor_is_above_every_key_with_the_prefix() {
        assert_eq!(successor(&[1, 2]), Bound::Excluded(Bytes::from_static(&[1, 3])));
        assert_eq!(successor(&[1, 0xff, 0xff]), Bound::Excluded(Bytes::from_static(&[2])));
        assert_eq!(successor(&[0xff]), Bound::Unbounded);
        assert_eq!(successor(&[]), Bound::Unbounded);
    }
}
