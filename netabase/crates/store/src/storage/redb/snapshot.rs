//! The rows of a redb database as of one commit.

use std::ops::Bound;

use bytes::Bytes;
use redb::{AccessGuard, Database, Range, ReadOnlyTable, ReadableDatabase};

use super::recent_blocks::RecentBlocks;
use super::tables::{BLOCKS, PLAIN_ROWS};
use super::{Slice, UncheckedDatabase, block_cursor, from_redb};
use crate::storage::catch_panic::catch_page_panic;
use crate::storage::cursor::{BoxedCursor, IsSkipped, RowCursor};
use crate::storage::engine::{Snapshot, StoreError, is_empty_range};

pub(super) struct RedbSnapshot {
    /// It keeps its transaction open, so all readers of a snapshot share one. Beginning a transaction takes a lock and costs as much
    /// as reading one row.
    table: ReadOnlyTable<Slice, Slice>,
    is_plain: bool,
    recent: RecentBlocks,
    /// The database of an uncached snapshot. It must be dropped after the table.
    _database: Option<UncheckedDatabase>,
}

impl RedbSnapshot {
    pub(super) fn of(database: &Database, is_plain: bool) -> Result<Self, StoreError> {
        let name = if is_plain { PLAIN_ROWS } else { BLOCKS };
        let table = catch_page_panic(|| database.begin_read().map_err(from_redb)?.open_table(name).map_err(from_redb))?;
        Ok(RedbSnapshot { table, is_plain, recent: RecentBlocks::default(), _database: None })
    }

    pub(super) fn owning(database: UncheckedDatabase, is_plain: bool) -> Result<Self, StoreError> {
        let snapshot = RedbSnapshot::of(&database, is_plain)?;
        Ok(RedbSnapshot { _database: Some(database), ..snapshot })
    }
}

impl Snapshot for RedbSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        catch_page_panic(|| {
            if self.is_plain {
                return Ok(self.table.get(key).map_err(from_redb)?.map(|value| Bytes::copy_from_slice(value.value())));
            }
            self.recent.get(&self.table, key)
        })
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        if !self.is_plain && !is_empty_range(lower, upper) {
            return block_cursor::open(&self.table, lower, upper, reverse);
        }
        let open = || self.table.range::<&[u8]>((lower, upper)).map_err(from_redb);
        let rest = if is_empty_range(lower, upper) { None } else { Some(catch_page_panic(open)?) };
        Ok(Box::new(PlainCursor { rest, row: None, reverse }))
    }
}

struct PlainCursor {
    rest: Option<Range<'static, Slice, Slice>>,
    row: Option<(AccessGuard<'static, Slice>, AccessGuard<'static, Slice>)>,
    reverse: bool,
}

impl RowCursor for PlainCursor {
    fn advance(&mut self) -> Result<(), StoreError> {
        self.advance_past(&mut |_, _| false)
    }

    fn advance_past(&mut self, is_skipped: IsSkipped<'_>) -> Result<(), StoreError> {
        self.row = None;
        let Some(rest) = &mut self.rest else { return Ok(()) };
        let advanced = catch_page_panic(|| {
            loop {
                let next = if self.reverse { rest.next_back() } else { rest.next() };
                match &next {
                    // In a damaged page, the row may end outside of it. That panics here, and so not in `row`.
                    Some(Ok((key, value))) if is_skipped(key.value(), value.value()) => {}
                    _ => return next.transpose().map(|row| self.row = row).map_err(from_redb),
                }
            }
        });

        if self.row.is_none() {
            self.rest = None;
        }
        advanced
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.row.as_ref().map(|(key, value)| (key.value(), value.value()))
    }
}
