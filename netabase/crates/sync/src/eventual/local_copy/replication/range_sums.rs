//! Sums over ranges of rows, by which two nodes find the rows in which their copies differ.
//!
//! The sums cover the current writes as they were made, so they do not depend on the program. They do not cover tombstones,
//! which healthy nodes drop at different times.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::Bound;

use bytes::Bytes;

use super::pages::content_of;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::stored::{contribution_row, damaged};
use crate::eventual::message::{KeyRange, RangePage, RangeSum, RowKey};
use crate::eventual::row::{Content, Row, Vector};
use crate::schema::codec;
use crate::storage::{Rows, Scan};

/// The number of rows in a sum of each level. On the last level, each row has its own sum.
const ROWS_PER_SUM: [usize; 3] = [1_024, 32, 1];
/// The number of levels.
pub(in crate::eventual) const LEVELS: u8 = ROWS_PER_SUM.len() as u8;

/// The maximum number and the maximum size of the rows that are read for an answer. The last one may exceed it.
const READ_ROWS_MAX: usize = 32_768;
const READ_BYTES_MAX: usize = 16 << 20;
/// The size of an answer. The last row may exceed it.
const ANSWER_BYTES: usize = 256 << 10;

/// The current writes in a range, as they were made, in the order of their keys.
pub(crate) struct CurrentRows<'r> {
    rows: &'r dyn Rows,
    records: Peekable<Scan<'r>>,
    writes: Peekable<Scan<'r>>,
    contributions: Peekable<Scan<'r>>,
}

impl<'r> CurrentRows<'r> {
    pub(crate) fn new(rows: &'r dyn Rows, range: &KeyRange) -> Result<Self> {
        let [records, writes, contributions] = layout::bounds_in(range).map(|(start, end)| {
            rows.scan(Bound::Included(&start), Bound::Excluded(&end), false).map(Iterator::peekable)
        });
        Ok(CurrentRows { rows, records: records?, writes: writes?, contributions: contributions? })
    }

    fn next_contribution(&mut self) -> Option<Result<(RowKey, Row)>> {
        Some(self.contributions.next()?.and_then(|(row_key, row)| {
            let (writer, sequence, contribution) =
                layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
            let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            let key = key.slice(..key.len().checked_sub(size_of_val(&writer)).ok_or_else(damaged)?);
            Ok((row_key.slice(1..), contribution_row(self.rows, (record, key), (writer, sequence), contribution)?))
        }))
    }

    fn next_write(&mut self) -> Option<Result<(RowKey, Row)>> {
        Some(self.writes.next()?.and_then(|(row_key, row)| {
            let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            let write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
            let row_key = row_key.slice(1..);
            let stored = self.stored_record(&row_key)?;
            let (timestamp, sequence) = (write.timestamp, write.sequence);
            Ok((row_key, Row::new(record, key, timestamp, sequence, content_of(&write, stored.as_ref()))))
        }))
    }

    /// Returns the row of the stored record with this key. The keys must be in order.
    fn stored_record(&mut self, wanted: &RowKey) -> Result<Option<Bytes>> {
        let is_wanted_or_earlier =
            |row: &Result<(Bytes, Bytes)>| !matches!(row, Ok((row_key, _)) if row_key[1..] > wanted[..]);
        // A record without a timestamp row has lost it. It counts as lost, too.
        while let Some(row) = self.records.next_if(is_wanted_or_earlier) {
            let (row_key, row) = row?;
            if row_key[1..] == wanted[..] {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

impl Iterator for CurrentRows<'_> {
    type Item = Result<(RowKey, Row)>;

    fn next(&mut self) -> Option<Self::Item> {
        match (self.writes.peek(), self.contributions.peek()) {
            (Some(Ok((write, _))), Some(Ok((contribution, _)))) if contribution[1..] < write[1..] => {
                self.next_contribution()
            }
            (Some(_), _) => self.next_write(),
            (None, _) => self.next_contribution(),
        }
    }
}

/// Returns the current write of this node with the same key as `row`.
pub(crate) fn current_row(rows: &dyn Rows, row: &Row) -> Result<Option<Row>> {
    let start = layout::key_of(row);
    let end = [&start[..], &[0]].concat().into();
    let is_contribution = |row: &Row| matches!(row.content, Content::Contribution(_));
    for current in CurrentRows::new(rows, &KeyRange { start, end: Some(end) })? {
        let (_, current) = current?;
        if is_contribution(&current) == is_contribution(row) {
            return Ok(Some(current));
        }
    }
    Ok(None)
}

/// Returns the current writes with the same keys as `rows` that differ from them, or the first ones if there are many.
pub(in crate::eventual) fn other_rows(view: &dyn Rows, rows: &[Row]) -> Result<Vec<Row>> {
    let (mut others, mut answer_bytes) = (Vec::new(), 0);
    for row in rows {
        let other = current_row(view, row)?.filter(|current| current != row);
        answer_bytes += other.as_ref().map_or(0, Row::bytes);
        others.extend(other);
        if answer_bytes >= ANSWER_BYTES {
            break;
        }
    }
    Ok(others)
}

/// The sum of the rows in a range.
#[derive(Default)]
struct Sum {
    hasher: blake3::Hasher,
    rows: usize,
}

impl Sum {
    fn add(&mut self, row: &Row) -> Result<()> {
        if row.content != Content::Removal {
            self.hasher.update(&codec::encode(row).map_err(|_| damaged())?);
            self.rows += 1;
        }
        Ok(())
    }

    fn end(&self) -> [u8; 16] {
        let mut sum = [0; 16];
        self.hasher.finalize_xof().fill(&mut sum);
        sum
    }
}

/// How much was read for an answer.
#[derive(Default)]
struct ReadSize {
    rows: usize,
    bytes: usize,
}

impl ReadSize {
    fn add(&mut self, row: &Row) {
        self.rows += 1;
        self.bytes += row.bytes();
    }

    fn is_full(&self) -> bool {
        self.rows >= READ_ROWS_MAX || self.bytes >= READ_BYTES_MAX
    }
}

/// Returns the sums of the first ranges in `range`, each with as many rows as the level says. The last one may end earlier.
pub(in crate::eventual) fn range_sums(view: &dyn Rows, range: &KeyRange, level: u8) -> Result<Vec<RangeSum>> {
    let rows_per_sum = ROWS_PER_SUM.get(usize::from(level)).copied().unwrap_or(1);
    let (mut sums, mut sum) = (Vec::new(), Sum::default());
    let (mut read, mut answer_bytes) = (ReadSize::default(), 0);
    for row in CurrentRows::new(view, range)? {
        let (key, row) = row?;
        if sum.rows == rows_per_sum || read.is_full() {
            answer_bytes += key.len() + size_of::<RangeSum>();
            sums.push(RangeSum { end: Some(key), sum: std::mem::take(&mut sum).end() });
            if read.is_full() || answer_bytes >= ANSWER_BYTES {
                return Ok(sums);
            }
        }
        read.add(&row);
        sum.add(&row)?;
    }
    sums.push(RangeSum { end: range.end.clone(), sum: sum.end() });
    Ok(sums)
}

/// The ranges in which two nodes differ, and the part of the range without sums.
pub(in crate::eventual) type Different = (Vec<KeyRange>, Option<KeyRange>);

/// Compares the sums of another node with the rows of this one. Returns `None` if they are not sums of this range.
pub(in crate::eventual) fn compare_sums(
    view: &dyn Rows,
    range: KeyRange,
    sums: Vec<RangeSum>,
) -> Result<Option<Different>> {
    if sums.is_empty() {
        return Ok(None);
    }
    let (mut different, mut rest): (Vec<KeyRange>, _) = (Vec::new(), Some(range));
    for RangeSum { end, sum: theirs } in sums {
        let Some((part, next)) = rest.and_then(|rest| rest.split(end)) else { return Ok(None) };
        rest = next;
        let mut ours = Sum::default();
        for row in CurrentRows::new(view, &part)? {
            ours.add(&row?.1)?;
        }
        if ours.end() == theirs {
            continue;
        }
        match different.last_mut().filter(|last| last.end.as_ref() == Some(&part.start)) {
            Some(last) => last.end = part.end,
            None => different.push(part),
        }
    }
    Ok(Some((different, rest)))
}

/// Returns the records and contributions in a range that a node with this vector should have.
pub(in crate::eventual) fn covered_rows(view: &dyn Rows, range: &KeyRange, vector: &Vector) -> Result<RangePage> {
    read_page(view, range, vector, |_, row| row.content != Content::Removal)
}

/// Returns the rows in a range that a node with this vector should have, but which are not among its rows.
pub(in crate::eventual) fn lacking_rows(
    view: &dyn Rows,
    range: &KeyRange,
    vector: &Vector,
    theirs: &BTreeMap<RowKey, Row>,
) -> Result<RangePage> {
    read_page(view, range, vector, |key, row| match theirs.get(key) {
        Some(their) => their != row,
        // The other node may have dropped the tombstone.
        None => row.content != Content::Removal,
    })
}

fn read_page(
    view: &dyn Rows,
    range: &KeyRange,
    vector: &Vector,
    is_wanted: impl Fn(&RowKey, &Row) -> bool,
) -> Result<RangePage> {
    let (mut rows, mut read, mut answer_bytes) = (Vec::new(), ReadSize::default(), 0);
    for row in CurrentRows::new(view, range)? {
        let (key, row) = row?;
        if read.is_full() || answer_bytes >= ANSWER_BYTES {
            return Ok(RangePage { rows, end: Some(key) });
        }
        read.add(&row);
        if vector.covers(row.timestamp.writer, row.sequence) && is_wanted(&key, &row) {
            answer_bytes += row.bytes();
            rows.push(row);
        }
    }
    Ok(RangePage { rows, end: range.end.clone() })
}
