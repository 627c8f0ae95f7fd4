//! The change table: the changes that each round made to records, oldest first, for watchers. Pruned by whole rounds.
//!
//! A draft writes the table when it is installed; a view reads it.
//!
//! Invariants:
//! - The changes of a round are written together with its rows, in the order in which they were applied.
//! - The floor is the oldest round with all its changes. Each node has its own, and no command depends on it.
//! - A round above the floor that has no row changed nothing.

mod row_ends;

use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use self::row_ends::{RowEnd, RowEnds};
use super::change::{Change, ChangePosition};
use super::change_ages::ChangeAges;
use super::engine::{Snapshot, StoreError};
use super::inline_key::InlineKey;
use super::layout;
use super::pruning::{Demand, PruningRule, SharedRoom};
use super::scan::Scan;
use super::spill::LastRow;
use super::type_floors::TypeFloors;
use super::view::{Layers, Pending, Rows, View};
use crate::schema::RecordId;
use crate::{Error, clock};

/// Fewer bytes of changes are not worth a write, neither to drop them nor to mark their age.
pub const HISTORY_STEP_BYTES: u64 = 256 << 10;
/// One step drops at most this much, since it reads those rows while writes wait.
const STEP_BYTES_MAX: u64 = 64 << 20;

/// A row of the table is about this large; a round with more changes has several rows. With its key, it must stay
/// below a power of two, to which redb rounds the size of a page.
const ROW_BYTES: usize = 63 << 10;

/// No table ever held more bytes. Larger values are damage; rejecting them prevents an overflow of the counters.
const BYTES_EVER_MAX: u64 = 1 << 62;

/// Pruning frees this fraction of the limit at a time. Otherwise every round would have to read the rows that it
/// prunes.
const PRUNE_PARTS: u64 = 256;

/// The facts outside of the store on which the pruning of its history depends.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings {
    pub now_ms: u64,
    /// `u64::MAX` if the free disk space is unknown.
    pub free_bytes: u64,
    /// The oldest round that a watch has yet to read.
    pub unread_round: Option<u64>,
}

impl Surroundings {
    #[expect(clippy::disallowed_methods, reason = "each node prunes its own history, and no command depends on that")]
    pub fn now(free_bytes: Option<u64>, unread_round: Option<u64>) -> Self {
        Surroundings { now_ms: clock::now_ms(), free_bytes: free_bytes.unwrap_or(u64::MAX), unread_round }
    }
}

/// The state of the table in memory: the floor, and how many bytes were ever written.
#[derive(Debug, Default)]
pub(super) struct ChangeTable {
    /// A cap of 0 disables the table. A round above the cap is not kept, and neither are the rounds before it.
    pub(super) rule: PruningRule,
    floor: Floor,
    pub(super) written: u64,
    row_ends: RowEnds,
    /// Whether it neither adds nor prunes rows, since they belong to another store.
    is_frozen: bool,
}

/// The oldest round with all its changes, and how many bytes were written before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Floor {
    pub(super) round: u64,
    pub(super) dropped: u64,
}

impl Floor {
    pub(super) fn stored(base: &dyn Snapshot) -> Result<Floor, StoreError> {
        Floor::read(base.get(&layout::change_floor_key())?)
    }

    pub(super) fn read(row: Option<Bytes>) -> Result<Floor, StoreError> {
        let Some(mut row) = row else { return Ok(Floor { round: 1, dropped: 0 }) };
        let floor = row.try_get_u64().ok().zip(row.try_get_u64().ok());
        floor.map(|(round, dropped)| Floor { round, dropped }).ok_or_else(|| damaged("the floor row is too short"))
    }

    /// The first key of a row that is kept.
    pub(super) fn key(self) -> Bytes {
        layout::change_key(ChangePosition::start_of(self.round))
    }

    pub(super) fn row(self) -> (Bytes, Option<Bytes>) {
        let mut value = BytesMut::with_capacity(16);
        value.put_u64(self.round);
        value.put_u64(self.dropped);
        (layout::change_floor_key(), Some(value.freeze()))
    }
}

impl ChangeTable {
    /// Opens the table of a store at round `applied`. Reads only the floor and the last row, whatever the size of the
    /// table.
    pub(super) fn open(base: &dyn Snapshot, applied: u64, bytes_max: u64) -> Result<ChangeTable, StoreError> {
        let base = base.without_unopened_file().unwrap_or(base);
        let floor = Floor::stored(base)?;
        let (lower, upper) = layout::change_bounds();
        let (mut round, mut written) =
            match base.scan(Bound::Included(&lower), Bound::Excluded(&upper), true)?.next().transpose()? {
                Some((key, row)) => (place_of(&key)?.round, written_before(&row)?),
                None => (0, floor.dropped),
            };
        if let Some(spilled) = LastRow::stored(base)? {
            round = round.max(spilled.position.round);
            written = written.max(spilled.written);
        }

        if round > applied || floor.round > applied + 1 {
            return Err(damaged("a row belongs to a round that the store has not applied"));
        }
        if written < floor.dropped || written > BYTES_EVER_MAX {
            return Err(damaged("the byte counters are inconsistent"));
        }
        let rule = PruningRule { bytes_max, ..PruningRule::HISTORY };
        Ok(ChangeTable { rule, floor, written, row_ends: RowEnds::starting_at(written), is_frozen: false })
    }

    pub(super) fn frozen() -> ChangeTable {
        ChangeTable { is_frozen: true, ..ChangeTable::default() }
    }

    /// Adds the changes of `round` to `rows`, and prunes old rounds if the table gets too large. Returns the size of the new rows.
    pub(super) fn append(
        &mut self,
        round: u64,
        changes: &RoundChanges,
        below: &Layers,
        rows: &mut Pending,
    ) -> Result<usize, Error> {
        if changes.bytes == 0 || self.is_frozen {
            return Ok(0);
        }
        if changes.bytes > self.rule.bytes_max {
            let floor = self.prune(u64::MAX, round, below, rows)?;
            debug_assert_eq!(floor.dropped, self.written);
            self.set_floor(Floor { round: round + 1, dropped: self.written }, rows);
            return Ok(0);
        }

        let ends = self.write(round, &changes.list, rows);
        let written = ends.last().map_or(self.written, |last| last.written);
        if written - self.floor.dropped > self.rule.bytes_max {
            let target_bytes = self.rule.bytes_max - self.rule.bytes_max / PRUNE_PARTS;
            let floor = self.prune(written.saturating_sub(target_bytes), round, below, rows)?;
            self.set_floor(floor, rows);
        }

        ends.into_iter().for_each(|end| self.row_ends.push(end));
        let added = written - self.written;
        self.written = written;
        Ok(added as usize)
    }

    fn set_floor(&mut self, floor: Floor, rows: &mut Pending) {
        self.floor = floor;
        let (key, row) = floor.row();
        rows.insert(InlineKey::new(key), row);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.written - self.floor.dropped
    }

    /// Returns the rows that drop what the rule does not keep, and that mark the age of the new changes.
    pub(super) fn apply_rule(
        &mut self,
        surroundings: Surroundings,
        room: &SharedRoom,
        below: &Layers,
    ) -> Result<Pending, Error> {
        let Surroundings { now_ms, free_bytes, unread_round } = surroundings;
        let rule = self.rule.next_to(room.exchange(self.bytes()), free_bytes);
        if self.bytes() <= rule.bytes_to_keep(Demand { recent_bytes: 0, needed_bytes: 0 }, free_bytes) {
            return Ok(Pending::new());
        }

        let ages_key = layout::meta_key(layout::META_CHANGE_AGES);
        let mut ages = ChangeAges::decode(&below.get(&ages_key)?.unwrap_or_default());
        let demand = Demand {
            recent_bytes: self.written.saturating_sub(ages.old_bytes(now_ms)),
            needed_bytes: unread_round.map_or(Ok(0), |round| self.bytes_from(round, below))?,
        };
        let surplus = self.bytes().saturating_sub(rule.bytes_to_keep(demand, free_bytes));

        let mut rows = Pending::new();
        if surplus >= HISTORY_STEP_BYTES {
            rows = self.trim(self.bytes() - surplus.min(STEP_BYTES_MAX), u64::MAX, below)?;
        }
        if self.written.abs_diff(ages.marked_bytes()) >= HISTORY_STEP_BYTES {
            ages.mark(now_ms, self.written);
            rows.insert(InlineKey::new(ages_key), Some(ages.encode()));
        }
        Ok(rows)
    }

    /// Returns the size of the changes of `round` and all later ones.
    fn bytes_from(&self, round: u64, below: &Layers) -> Result<u64, Error> {
        if round <= self.floor.round {
            return Ok(self.bytes());
        }
        let lower = self.floor.key();
        let upper = layout::change_key(ChangePosition::start_of(round));
        let earlier = below.scan(Bound::Included(&lower), Bound::Excluded(&upper), true)?.next().transpose()?;
        let Some((_, row)) = earlier else { return Ok(self.bytes()) };
        Ok(self.written.saturating_sub(written_before(&row).map_err(StoreError::into_error)?))
    }

    /// Returns the rows that prune rounds before `round`, until the table has at most `bytes_max`.
    pub(super) fn trim(&mut self, bytes_max: u64, round: u64, below: &Layers) -> Result<Pending, Error> {
        let mut rows = Pending::new();
        if self.bytes() > bytes_max {
            let floor = self.prune(self.written - bytes_max, round, below, &mut rows)?;
            self.set_floor(floor, &mut rows);
        }
        Ok(rows)
    }

    /// Adds the rows of a round to `rows`. Each row holds whole changes and counts the bytes written up to its end.
    fn write(&self, round: u64, mut rest: &[Change], rows: &mut Pending) -> Vec<RowEnd> {
        let mut ends = Vec::new();
        let mut position = ChangePosition::start_of(round);
        let mut written = self.written;
        while let Some(first) = rest.first() {
            // The row gets its exact size, since it stays in memory until the next flush.
            let (mut count, mut bytes) = (1, 8 + first.encoded_bytes());
            while let Some(next) = rest.get(count).filter(|next| bytes + next.encoded_bytes() <= ROW_BYTES) {
                (count, bytes) = (count + 1, bytes + next.encoded_bytes());
            }
            let key = layout::change_key(position);
            written += (key.len() + bytes) as u64;
            ends.push(RowEnd { position, written });

            let mut row = BytesMut::with_capacity(bytes);
            row.put_u64(written);
            for change in &rest[..count] {
                change.encode_into(&mut row);
                position = position.next();
            }
            rows.insert(InlineKey::new(key), Some(row.freeze()));
            rest = &rest[count..];
        }
        ends
    }

    /// Removes the oldest rounds before `round` until at least `goal` of all bytes ever written are gone. Returns the new floor.
    fn prune(&self, goal: u64, round: u64, below: &Layers, rows: &mut Pending) -> Result<Floor, Error> {
        // If the spilled changes turn out to be lost after the start, the engine raises the floor.
        let stored = Floor::stored(&*below.base).map_err(StoreError::into_error)?;
        let mut floor = if stored.round > self.floor.round { stored } else { self.floor };

        for end in self.rows_between(floor, round, below)? {
            let RowEnd { position, written } = end?;
            if floor.dropped >= goal && position.round >= floor.round {
                break;
            }
            if written < floor.dropped || written > self.written {
                return Err(damaged("the byte counters are inconsistent").into_error());
            }
            floor = Floor { round: position.round + 1, dropped: written };
            rows.insert(InlineKey::new(layout::change_key(position)), None);
        }
        Ok(floor)
    }

    fn rows_between<'r>(
        &'r self,
        floor: Floor,
        round: u64,
        below: &'r Layers,
    ) -> Result<Box<dyn Iterator<Item = Result<RowEnd, Error>> + 'r>, Error> {
        if let Some(known) = self.row_ends.after(floor.dropped) {
            return Ok(Box::new(known.take_while(move |end| end.position.round < round).map(Ok)));
        }

        let upper = layout::change_key(ChangePosition::start_of(round));
        let mut stored = Scan::over(None, below, Bound::Included(&floor.key()), Bound::Excluded(&upper), false)?;
        let end_of = |key: &[u8], row: &[u8]| Ok(RowEnd { position: place_of(key)?, written: written_before(row)? });
        Ok(Box::new(std::iter::from_fn(move || {
            let row = stored.advance().transpose()?;
            Some(row.and_then(|(key, row)| end_of(key, row).map_err(StoreError::into_error)))
        })))
    }
}

pub(super) fn place_of(key: &[u8]) -> Result<ChangePosition, StoreError> {
    layout::split_change_key(key).ok_or_else(|| damaged("a row has an invalid key"))
}

/// Returns how many bytes had been written up to the end of this row.
pub(super) fn written_before(row: &[u8]) -> Result<u64, StoreError> {
    row.first_chunk().map(|bytes| u64::from_be_bytes(*bytes)).ok_or_else(|| damaged("a row is too short"))
}

/// The changes of the round that is being applied.
#[derive(Debug, Default)]
pub(super) struct RoundChanges {
    list: Vec<Change>,
    bytes: u64,
    bytes_max: u64,
}

/// The length of a round's changes at the start of a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    changes: usize,
    bytes: u64,
}

impl RoundChanges {
    pub(super) fn new(table: &ChangeTable) -> RoundChanges {
        RoundChanges { list: Vec::new(), bytes: 0, bytes_max: table.rule.bytes_max }
    }

    /// Adds a change. Once the round is larger than the table may be, changes are only counted, because a small log
    /// entry can remove many records.
    pub(super) fn push(&mut self, change: Change) {
        if self.bytes_max == 0 {
            return;
        }
        self.bytes += change.encoded_bytes() as u64;
        if self.bytes <= self.bytes_max {
            self.list.push(change);
        }
    }

    pub(super) fn reserve(&mut self, changes: usize) {
        self.list.reserve_exact(changes);
    }

    pub(super) fn count(&self) -> usize {
        self.list.len()
    }

    pub(super) fn mark(&self) -> Mark {
        Mark { changes: self.list.len(), bytes: self.bytes }
    }

    /// Discards the changes since `mark`.
    pub(super) fn roll_back(&mut self, mark: Mark) {
        self.list.truncate(mark.changes);
        self.bytes = mark.bytes;
    }
}

/// The result of reading the change table.
#[derive(Debug, PartialEq, Eq)]
pub enum Changes {
    /// The changes from the requested position on, in order.
    Page {
        changes: Vec<(ChangePosition, Change)>,
        /// The position of the next page. After the view's applied round if there are no more changes.
        next: ChangePosition,
    },
    /// The requested changes were pruned. `oldest` is the first round that is still complete.
    Pruned { oldest: u64 },
}

impl View {
    /// Returns the oldest round with all its changes.
    pub fn oldest_change(&self) -> Result<u64, Error> {
        oldest_change(self)
    }

    /// Returns the time from which on the table has all changes, rounded up to the hour. `None` if it has pruned none, or lacks their age.
    pub fn history_begins_ms(&self) -> Result<Option<u64>, Error> {
        let floor = Floor::read(self.get(&layout::change_floor_key())?).map_err(StoreError::into_error)?;
        if floor.dropped == 0 {
            return Ok(None);
        }
        let ages = self.get(&layout::meta_key(layout::META_CHANGE_AGES))?.unwrap_or_default();
        Ok(ChangeAges::decode(&ages).written_by_ms(floor.dropped))
    }

    /// Returns the changes from a position on: at least one row, and more rows until they have `bytes_max` bytes.
    pub fn changes(&self, from: ChangePosition, bytes_max: usize) -> Result<Changes, Error> {
        let end = ChangePosition::after_round(self.applied());
        let (mut changes, mut bytes) = (Vec::new(), 0);
        if from >= end {
            return Ok(Changes::Page { changes, next: from });
        }
        let oldest = self.oldest_change()?;
        if from.round < oldest {
            return Ok(Changes::Pruned { oldest });
        }

        // The row that holds the position begins there, or earlier in the same round.
        let (round, place) = (layout::change_key(ChangePosition::start_of(from.round)), layout::change_key(from));
        let containing_row = self.scan(Bound::Included(&round), Bound::Included(&place), true)?.next().transpose()?;
        let lower = containing_row.map_or(place, |(key, _)| key);
        let (_, upper) = layout::change_bounds();
        let mut next = end;
        for row in self.scan(Bound::Included(&lower), Bound::Excluded(&upper), false)? {
            let (key, row) = row?;
            let first = place_of(&key).map_err(StoreError::into_error)?;
            if bytes > 0 && bytes >= bytes_max {
                next = first.max(from);
                break;
            }
            bytes += row.len();
            changes.extend(
                decode_row(&key, row).map_err(StoreError::into_error)?.into_iter().filter(|(place, _)| *place >= from),
            );
        }

        let floors = TypeFloors::load(self)?;
        changes.retain(|(place, change)| place.round >= floors.of(change.record));
        Ok(Changes::Page { changes, next })
    }
}

/// Returns the oldest round with all changes of this record type.
pub fn history_start(rows: &(impl Rows + ?Sized), record: RecordId) -> Result<u64, Error> {
    Ok(oldest_change(rows)?.max(TypeFloors::load(rows)?.of(record)))
}

fn oldest_change(rows: &(impl Rows + ?Sized)) -> Result<u64, Error> {
    Ok(Floor::read(rows.get(&layout::change_floor_key())?).map_err(StoreError::into_error)?.round)
}

/// Returns the newest changes of a record type, or of one of its records, the newest first: at most `limit` before a
/// position, and about half a page of bytes. May read the whole table.
pub fn history(
    rows: &(impl Rows + ?Sized),
    record: RecordId,
    key: Option<&[u8]>,
    before: Option<ChangePosition>,
    limit: usize,
) -> Result<Vec<(ChangePosition, Change)>, Error> {
    let (lower, upper) = layout::change_bounds();
    let upper = before.map_or(upper, layout::change_key);
    let floor = TypeFloors::load(rows)?.of(record);
    let (mut found, mut bytes) = (Vec::new(), 0);
    for row in rows.scan(Bound::Included(&lower), Bound::Excluded(&upper), true)? {
        let (row_key, row) = row?;
        let changes = decode_row(&row_key, row).map_err(StoreError::into_error)?;
        rows.on_rows(changes.len())?;

        for (place, change) in changes.into_iter().rev() {
            if place.round < floor || found.len() >= limit || bytes >= super::PAGE_BYTES / 2 {
                return Ok(found);
            }
            if change.record == record
                && before.is_none_or(|before| place < before)
                && key.is_none_or(|key| change.key == key)
            {
                bytes += change.encoded_bytes();
                found.push((place, change.detached()));
            }
        }
    }
    Ok(found)
}

/// Returns the changes in a row.
fn decode_row(key: &[u8], mut row: Bytes) -> Result<Vec<(ChangePosition, Change)>, StoreError> {
    let mut place = place_of(key)?;
    row.try_get_u64().map_err(|_| damaged("a row is too short"))?;
    let mut changes = Vec::new();
    while !row.is_empty() {
        changes.push((place, Change::decode_from(&mut row).ok_or_else(|| damaged("a change cannot be decoded"))?));
        place = place.next();
    }
    Ok(changes)
}

fn damaged(what: &str) -> StoreError {
    StoreError::Damaged(format!("change table: {what}"))
}

#[cfg(test)]
mod tests;
