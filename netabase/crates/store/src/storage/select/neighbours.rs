//! Finds the records that index rows name. If their keys follow each other, one cursor replaces a search for each of them.
//!
//! That is common: the times of orders grow with their numbers, and most orders have the same state.

use std::ops::Bound::Included;

use bytes::Bytes;

use super::round_and_value;
use crate::error::Result;
use crate::schema::RecordId;
use crate::storage::{Rows, Scan, layout};

/// Two keys are neighbours if they differ only in their last byte, and by at most this much.
const DISTANCE_MAX: u8 = 4;
/// A cursor costs several searches. So after a gap, this many keys must directly follow each other before the next one opens it.
const SEARCHES_AFTER_GAP: u8 = 3;

#[derive(Default)]
pub(super) struct Neighbours<'a> {
    /// That of the last record.
    row_key: Vec<u8>,
    run: Option<Box<Run<'a>>>,
    searches_before_run: u8,
}

/// The rows from the last record on whose keys differ only in the last byte.
struct Run<'a> {
    rows: Scan<'a>,
    reverse: bool,
}

impl<'a> Neighbours<'a> {
    /// Returns the round and the value. All calls must have the same source and record type.
    pub(super) fn find<R: Rows + ?Sized>(
        &mut self,
        source: &'a R,
        record: RecordId,
        key: &[u8],
    ) -> Result<Option<(u64, Bytes)>> {
        let distance = self.distance_to(key);
        if matches!(distance, Some(-1 | 1)) {
            self.searches_before_run = self.searches_before_run.saturating_sub(1);
        } else if !self.row_key.is_empty() {
            self.searches_before_run = SEARCHES_AFTER_GAP;
        }

        self.row_key.clear();
        self.row_key.reserve(layout::RECORD_PREFIX_BYTES + key.len());
        self.row_key.extend_from_slice(&layout::record_prefix(record));
        self.row_key.extend_from_slice(key);

        if let Some(distance) = distance
            && (self.run.is_some() || self.searches_before_run == 0)
            && let Some(row) = self.find_in_run(source, distance < 0)?
        {
            return round_and_value(row).map(Some);
        }
        self.run = None;
        source.get(&self.row_key)?.map(round_and_value).transpose()
    }

    /// Returns `None` unless the key is a neighbour of the last one.
    #[inline]
    fn distance_to(&self, key: &[u8]) -> Option<i16> {
        let (from, last_stem) = self.row_key.get(layout::RECORD_PREFIX_BYTES..)?.split_last()?;
        let (to, stem) = key.split_last()?;
        let is_neighbour = (1..=DISTANCE_MAX).contains(&from.abs_diff(*to)) && stem == last_stem;
        is_neighbour.then(|| i16::from(*to) - i16::from(*from))
    }

    /// Returns `None` unless `row_key` is among the next rows.
    fn find_in_run<R: Rows + ?Sized>(&mut self, source: &'a R, reverse: bool) -> Result<Option<Bytes>> {
        let wanted = &self.row_key[..];
        let run = match &mut self.run {
            Some(run) if run.reverse == reverse => run,
            other => {
                let end = [&wanted[..wanted.len() - 1], &[if reverse { u8::MIN } else { u8::MAX }]].concat();
                let (lower, upper) = if reverse { (&end[..], wanted) } else { (wanted, &end[..]) };
                other.insert(Box::new(Run { rows: source.scan(Included(lower), Included(upper), reverse)?, reverse }))
            }
        };

        for _ in 0..DISTANCE_MAX {
            if run.rows.advance()?.is_some_and(|(row_key, _)| row_key == wanted) {
                return Ok(run.rows.owned_value());
            }
        }
        Ok(None)
    }
}
