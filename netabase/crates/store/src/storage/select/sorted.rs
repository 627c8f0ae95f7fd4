//! Reads all rows of a cover, and keeps the first selected records in the order of the plan.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::cover::Cover;
use super::judge::Judge;
use super::own_rows::{index_row, step_at_key, step_at_record};
use super::{ROWS_PER_SEEK, Row, Step, as_slice};
use crate::collections::HashSet;
use crate::error::{Error, Result};
use crate::schema::After;
use crate::storage::Rows;

/// The most records that a query may sort in memory.
pub(super) const SORTED_MAX: usize = 100_000;
/// A larger value is read again when its turn comes.
const KEPT_BYTES_MAX: usize = 1_024;

/// Which records of the result are needed.
#[derive(Clone, Copy)]
pub(super) struct Needed<'p> {
    pub(super) start: Option<&'p After>,
    pub(super) reverse: bool,
    /// How many this read returns or leaves out.
    pub(super) records: usize,
    /// How many the whole query does, if this read is one of its pages. Each page sorts again.
    pub(super) records_in_all: usize,
}

/// An index key and a key.
type Position = (Bytes, Bytes);

pub(super) struct Sorted {
    /// Each with the round and the value, unless that is large.
    records: BTreeMap<Position, Option<(u64, Bytes)>>,
    reverse: bool,
}

impl Sorted {
    pub(super) fn new<R: Rows + ?Sized>(judge: &Judge<'_, R>, cover: &Cover, needed: Needed<'_>) -> Result<Sorted> {
        let mut sorted = Sorted { records: BTreeMap::new(), reverse: needed.reverse };
        let mut all_keys = (needed.records_in_all > SORTED_MAX).then(HashSet::default);
        let mut add = |row: Row| {
            let Some(index_key) = judge.selector.position_in_bounds(&row.key, &row.value)? else { return Ok(()) };
            if needed.start.is_some_and(|start| !sorted.is_before(start.keys(), (&index_key, &row.key))) {
                return Ok(());
            }
            if all_keys.as_mut().is_some_and(|keys| keys.insert(row.key.clone()) && keys.len() > SORTED_MAX) {
                return Err(too_many());
            }
            sorted.insert(index_key, row, needed.records);
            Ok(())
        };

        for range in cover.all_rows(judge.record, None) {
            judge.source.on_rows(ROWS_PER_SEEK)?;
            // In this direction, a field that grows with the key rarely replaces a record.
            let mut rows = judge.source.scan(as_slice(&range.rows.0), as_slice(&range.rows.1), needed.reverse)?;
            while let Some((row_key, row_value)) = rows.advance()? {
                let step = match range.index {
                    Some(_) => step_at_key(judge, index_row(row_key, row_value)?.1)?,
                    None => step_at_record(judge, row_key, row_value)?,
                };
                if let Step::Selected(row) = step {
                    add(row)?;
                }
            }
        }
        Ok(sorted)
    }

    fn is_before(&self, one: (&[u8], &[u8]), other: (&[u8], &[u8])) -> bool {
        if self.reverse { one > other } else { one < other }
    }

    fn insert(&mut self, index_key: Vec<u8>, Row { key, round, value, .. }: Row, records_max: usize) {
        let last = if self.reverse { self.records.first_key_value() } else { self.records.last_key_value() };
        if self.records.len() >= records_max
            && last.is_none_or(|(last, _)| self.is_before((&last.0, &last.1), (&index_key, &key)))
        {
            return;
        }

        self.records.insert((index_key.into(), key), (value.len() <= KEPT_BYTES_MAX).then_some((round, value)));
        if self.records.len() > records_max {
            drop(if self.reverse { self.records.pop_first() } else { self.records.pop_last() });
        }
    }

    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'_, R>) -> Result<Step> {
        let next = if self.reverse { self.records.pop_last() } else { self.records.pop_first() };
        let Some(((index_key, key), kept)) = next else { return Ok(Step::End) };
        let (round, value) = kept.map_or_else(|| judge.look_up(&key), Ok)?;
        Ok(Step::Selected(Row { key, index_key: judge.selector.index.map(|_| index_key), round, value }))
    }
}

fn too_many() -> Error {
    let reason = format!(
        "it would sort more than {SORTED_MAX} records in memory: lower its `limit` and `offset`, or sort by an index on a field that \
         is no `Option` and no list"
    );
    Error::InvalidCall { call: "query", reason }
}
