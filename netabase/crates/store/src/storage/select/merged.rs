//! Merges the ranges of a cover by the keys of their records: the articles of 500 authors, the newest first.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use bytes::Bytes;

use super::cover::Cover;
use super::judge::Judge;
use super::own_rows::{index_row, record_key, step_at_key};
use super::{ROWS_PER_SEEK, Row, Step, as_slice};
use crate::error::Result;
use crate::schema::{After, Bounds};
use crate::storage::{Rows, Scan};

pub(super) struct Merged<'a> {
    /// The ranges that have more rows, the next one on top.
    heads: BinaryHeap<Head<'a>>,
    /// The one index key that all records of the result have, if the plan has an index.
    index_key: Option<Bytes>,
    last: Option<Vec<u8>>,
}

impl<'a> Merged<'a> {
    pub(super) fn new<R: Rows + ?Sized>(
        judge: &Judge<'a, R>,
        cover: &Cover,
        keys: &Bounds,
        index_key: Option<Bytes>,
        reverse: bool,
    ) -> Result<Self> {
        let mut heads = Vec::with_capacity(cover.len());
        for range in cover.all_rows(judge.record, Some(keys)) {
            judge.source.on_rows(ROWS_PER_SEEK)?;
            let rows = Box::new(judge.source.scan(as_slice(&range.rows.0), as_slice(&range.rows.1), reverse)?);
            let mut head = Head { key: Vec::new(), rows, over_index: range.index.is_some(), reverse };
            if head.advance()? {
                heads.push(head);
            }
        }
        Ok(Merged { heads: heads.into(), index_key, last: None })
    }

    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'a, R>) -> Result<Step> {
        let Some(next) = self.heads.peek() else { return Ok(Step::End) };
        let key = self.last.get_or_insert_default();
        key.clone_from(&next.key);

        // Several ranges may have the same record.
        while let Some(mut head) = self.heads.peek_mut().filter(|head| head.key == *key) {
            if !head.advance()? {
                PeekMut::pop(head);
            }
        }

        Ok(match step_at_key(judge, key)? {
            Step::Selected(row) if judge.selector.position_in_bounds(key, &row.value)?.is_some() => {
                Step::Selected(Row { index_key: self.index_key.clone(), ..row })
            }
            _ => Step::Skipped,
        })
    }

    /// Returns the position of the last record, if a step has looked at one.
    pub(super) fn position(&self) -> Option<After> {
        let key = self.last.clone()?;
        Some(match &self.index_key {
            Some(index_key) => After::Row { index_key: index_key.to_vec(), key },
            None => After::Key(key),
        })
    }
}

/// A range, and the key of its next record.
struct Head<'a> {
    key: Vec<u8>,
    rows: Box<Scan<'a>>,
    over_index: bool,
    reverse: bool,
}

impl Head<'_> {
    /// Returns `false` at the end.
    fn advance(&mut self) -> Result<bool> {
        let Some((row_key, row_value)) = self.rows.advance()? else { return Ok(false) };
        let key = if self.over_index { index_row(row_key, row_value)?.1 } else { record_key(row_key)? };
        key.clone_into(&mut self.key);
        Ok(true)
    }
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.reverse { self.key.cmp(&other.key) } else { other.key.cmp(&self.key) }
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Head<'_> {}
