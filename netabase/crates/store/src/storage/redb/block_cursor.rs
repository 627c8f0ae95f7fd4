//! Scans the rows in blocks. Keys can only be decoded forwards, so a scan in reverse first lists those of each block.

use std::ops::{Bound, Range};

use redb::{AccessGuard, Cursor, ReadOnlyTable, ReadableTable};

use super::block::{Reader, damaged};
use super::{Slice, from_redb};
use crate::storage::catch_panic::catch_page_panic;
use crate::storage::cursor::{BoxedCursor, IsSkipped, RowCursor};
use crate::storage::engine::StoreError;

/// Room for the rows of a short page, so that the lists of a scan in reverse rarely grow.
const LISTED_ROWS: usize = 32;
const LISTED_KEYS_BYTES: usize = 1_024;

pub(super) type Stored<'t> = (AccessGuard<'t, Slice>, AccessGuard<'t, Slice>);

pub(super) fn open<'t>(
    table: &'t ReadOnlyTable<Slice, Slice>,
    lower: Bound<&[u8]>,
    upper: Bound<&[u8]>,
    reverse: bool,
) -> Result<BoxedCursor<'t>, StoreError> {
    let after = |key: &[u8]| [key, &[0]].concat();
    let start = match lower {
        Bound::Included(key) => key.to_vec(),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => Vec::new(),
    };
    let end = match upper {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(key.to_vec()),
        Bound::Unbounded => None,
    };

    let cursor = || match if reverse { end.as_ref() } else { Some(&start) } {
        Some(key) => table.lower_bound(Bound::Included(&key[..])),
        None => table.upper_bound(Bound::<&[u8]>::Unbounded),
    };
    let blocks = Some(catch_page_panic(|| cursor().map_err(from_redb))?);
    if reverse {
        return Ok(Box::new(Backwards { blocks, start, end, ..Backwards::default() }));
    }
    Ok(Box::new(Forwards { blocks, key: start, end, ..Forwards::default() }))
}

#[inline]
fn is_before(key: &[u8], end: Option<&Vec<u8>>) -> bool {
    end.is_none_or(|end| key < &end[..])
}

/// In a damaged page, a block may end outside of it. That panics here, and so not later.
fn read<'t>(step: impl FnOnce() -> redb::Result<Option<Stored<'t>>>) -> Result<Option<Stored<'t>>, StoreError> {
    catch_page_panic(|| Ok(step().map_err(from_redb)?.inspect(|(key, block)| _ = (key.value(), block.value()))))
}

#[derive(Default)]
struct Forwards<'t> {
    /// It is after the current block. `None` when the scan has ended.
    blocks: Option<Cursor<'t, Slice, Slice>>,
    block: Option<AccessGuard<'t, Slice>>,
    reader: Reader,
    /// The start of the scan, until there is a block.
    key: Vec<u8>,
    end: Option<Vec<u8>>,
    /// Whether the scan ends in the current block.
    is_last: bool,
}

impl Forwards<'_> {
    /// Moves to the first row that the next block has for this scan, if there is one.
    fn enter_block(&mut self) -> Result<bool, StoreError> {
        let Some(blocks) = &mut self.blocks else { return Ok(false) };
        let Some((last_key, block)) = read(|| blocks.next())? else { return Ok(false) };
        self.is_last = !is_before(last_key.value(), self.end.as_ref());
        self.reader = Reader::new(block.value())?;
        let (shared, rest) = self.reader.seek(block.value(), &self.key)?.ok_or_else(damaged)?;
        self.key.truncate(shared);
        self.key.extend_from_slice(rest);
        self.block = Some(block);
        Ok(true)
    }

    #[inline]
    fn find(&mut self, mut is_skipped: impl FnMut(&[u8], &[u8]) -> bool) -> Result<bool, StoreError> {
        loop {
            let mut is_at_new_row = !self.reader.has_more() && self.enter_block()?;
            let Some(block) = self.block.as_ref().filter(|_| is_at_new_row || self.reader.has_more()) else {
                return Ok(false);
            };

            let block = block.value();
            while is_at_new_row || self.reader.has_more() {
                if !std::mem::take(&mut is_at_new_row) {
                    self.reader.advance(block, &mut self.key)?;
                }
                let is_wanted = !self.is_last || is_before(&self.key, self.end.as_ref());
                if !is_wanted || !is_skipped(&self.key, &block[self.reader.value.clone()]) {
                    return Ok(is_wanted);
                }
            }
        }
    }

    #[inline]
    fn move_on(&mut self, is_skipped: impl FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        let found = self.find(is_skipped);
        if !matches!(found, Ok(true)) {
            *self = Forwards::default();
        }
        found.map(drop)
    }
}

impl RowCursor for Forwards<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        self.move_on(|_, _| false)
    }

    fn advance_past(&mut self, is_skipped: IsSkipped<'_>) -> Result<(), StoreError> {
        self.move_on(is_skipped)
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        Some((&self.key, &self.block.as_ref()?.value()[self.reader.value.clone()]))
    }
}

#[derive(Default)]
struct Backwards<'t> {
    /// `None` if no earlier block has rows for this scan.
    blocks: Option<Cursor<'t, Slice, Slice>>,
    block: Option<AccessGuard<'t, Slice>>,
    keys: Vec<u8>,
    /// The places of keys and values. The last row is the current one.
    rows: Vec<(Range<usize>, Range<usize>)>,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Backwards<'_> {
    fn list_previous_block(&mut self) -> Result<(), StoreError> {
        let Some(mut blocks) = self.blocks.take() else { return Ok(()) };
        // Only the first block can reach beyond the end.
        let end = self.end.take();
        let at_end = if end.is_some() { read(|| blocks.peek_next())? } else { None };
        let Some((_, stored)) = at_end.map_or_else(|| read(|| blocks.prev()), |block| Ok(Some(block)))? else {
            return Ok(());
        };
        let block = stored.value();
        let mut reader = Reader::new(block)?;
        let Some((shared, rest)) = reader.seek(block, &self.start)? else { return Ok(()) };

        let mut key = [&self.start[..shared], rest].concat();
        self.keys.clear();
        self.keys.reserve(LISTED_KEYS_BYTES);
        self.rows.reserve(LISTED_ROWS);
        while is_before(&key, end.as_ref()) {
            self.rows.push((self.keys.len()..self.keys.len() + key.len(), reader.value.clone()));
            self.keys.extend_from_slice(&key);
            if !reader.has_more() {
                break;
            }
            reader.advance(block, &mut key)?;
        }

        self.blocks = Some(blocks);
        self.block = Some(stored);
        Ok(())
    }
}

impl RowCursor for Backwards<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        self.rows.pop();
        while self.rows.is_empty() && self.blocks.is_some() {
            self.list_previous_block().inspect_err(|_| self.rows.clear())?;
        }
        Ok(())
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        let (key, value) = self.rows.last()?.clone();
        Some((&self.keys[key], &self.block.as_ref()?.value()[value]))
    }
}
