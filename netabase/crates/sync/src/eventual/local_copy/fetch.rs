//! The receiving side of a session: stores the pages of another node, and removes what was removed there.
//!
//! A node that was away for long may lack removals whose tombstones the others have dropped. It then has a *complete*
//! session, whose pages name every row of the sender. A row that this node has and the sender lacks was either removed, if
//! the vector of the sender covers it, or is new.
//!
//! Invariants:
//! - Nothing is removed before all pages have arrived. `local_copy/finish.rs` then removes the records and adopts the vector.
//! - This node drops no tombstones during a session: an earlier write to the same key might follow.

use std::ops::Bound;

use bytes::Bytes;

use super::effect::Effect;
use super::fetch_state::Fetch;
use super::pages::read_content;
use super::stored::damaged;
use super::{Batch, RefusedRow};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::{Page, SessionStart, Then, WritePosition, WriteRange};
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Vector, WriterId};
use crate::schema::RecordId;
use crate::storage::{Rows, WriteSet};

/// The result of storing a page.
#[derive(Debug, Default)]
pub(in crate::eventual) struct Received {
    /// Whether this node lacked anything in it.
    pub(in crate::eventual) is_new: bool,
    /// The first row that was refused. The others were stored, but the vector will not be adopted.
    pub(in crate::eventual) refused: Option<RefusedRow>,
}

impl Batch<'_> {
    /// Starts to receive pages. Returns the vector of this node, and that of its dropped tombstones. `None` if this node is
    /// still removing records after the last session.
    pub(in crate::eventual) fn begin_fetch(&mut self) -> Option<(Vector, Vector)> {
        if self.finish.is_some() {
            return None;
        }
        let start = SessionStart::default();
        *self.fetch = Some(Fetch { start, next: (WriterId(0), 0), missing: Vec::new(), has_refused: false });
        Some((self.vector.clone(), self.dropped.writes.clone()))
    }

    /// Ends a session, also if pages are missing. The stored rows remain.
    pub(in crate::eventual) fn end_fetch(&mut self) {
        *self.fetch = None;
    }

    /// Stores the next page.
    pub(in crate::eventual) fn receive(&mut self, page: &Page) -> Result<Received> {
        let Some(mut fetch) = self.fetch.take() else { return Ok(Received::default()) };
        if let Some(start) = &page.start {
            // At once, so that the writes of this node during the session are later.
            self.raise_dropped_until(start.dropped.until);
            fetch.start = start.clone();
        }
        let mut received = Received::default();
        for row in &page.rows {
            let merged = if fetch.start.is_sender_behind { self.merge_doubtful(row)? } else { self.merge(row)? };
            match merged {
                Ok(is_new) => received.is_new |= is_new,
                Err(refused) => received.refused = received.refused.or(Some(refused)),
            }
        }
        fetch.has_refused |= received.refused.is_some();
        if fetch.start.is_complete {
            self.find_missing(&mut fetch, page)?;
        }
        match &page.then {
            Then::Continue(next) => {
                fetch.next = *next;
                *self.fetch = Some(fetch);
            }
            // The vector would cover the refused row.
            Then::Adopt(vector) if !fetch.has_refused => {
                received.is_new |= self.begin_finish(fetch.missing, vector, fetch.start.dropped)?;
            }
            Then::Adopt(_) => {}
        }
        Ok(received)
    }

    /// Stores a row of a node that lacks removals. If the record may have been removed, this node writes it again, so that
    /// it wins over the tombstones that other nodes have.
    fn merge_doubtful(&mut self, row: &Row) -> Result<std::result::Result<bool, RefusedRow>> {
        let may_be_removed = self.may_be_removed(row)?;
        let merged = self.merge(row)?;
        if may_be_removed && merged == Ok(true) {
            self.write_again(row.record, &row.key)?;
        }
        Ok(merged)
    }

    /// Adds the rows of this node that the page should name, but does not.
    fn find_missing(&self, fetch: &mut Fetch, page: &Page) -> Result<()> {
        let rows = page.rows.iter().map(|row| (row.timestamp.writer, row.sequence, row.sequence));
        let known_ranges = page.known_ranges.iter().map(|range| (range.writer, range.first, range.last));
        let mut named: Vec<(WriterId, u64, u64)> = rows.chain(known_ranges).collect();
        named.sort_unstable();
        let is_named = |(writer, sequence): WritePosition| {
            let after = named.partition_point(|(of, first, _)| (*of, *first) <= (writer, sequence));
            after.checked_sub(1).is_some_and(|last| named[last].0 == writer && sequence <= named[last].2)
        };
        let end = match page.then {
            Then::Continue((writer, sequence)) => layout::write_key(writer, sequence),
            Then::Adopt(_) => Bytes::copy_from_slice(&layout::write_end()),
        };
        let start = layout::write_key(fetch.next.0, fetch.next.1);
        for row in self.draft.scan(Bound::Included(&start), Bound::Excluded(&end), false)? {
            let position = layout::split_write_key(&row?.0).ok_or_else(damaged)?;
            if !is_named(position) {
                WriteRange::extend(&mut fetch.missing, position);
            }
        }
        Ok(())
    }

    /// Stores a record once more, as a new write of this node. Does nothing if it was removed.
    pub(super) fn write_again(&mut self, record: RecordId, key: &Bytes) -> Result<()> {
        let Some(write) = self.current(record, key)? else { return Ok(()) };
        let content = read_content(&self.draft, record, key, &write)?;
        if content == Content::Removal {
            return Ok(());
        }
        self.repeat((record, key), write.clone(), self.next_time(record, Some(&write)), content)
    }

    /// Replaces the current write to a key by one of this node with the same content.
    pub(super) fn repeat(
        &mut self,
        (record, key): (RecordId, &Bytes),
        write: CurrentWrite,
        time: HybridTime,
        content: Content,
    ) -> Result<()> {
        let row = self.next_row(record, key.clone(), time, content)?;
        let row = Row { field_times: self.times_of(record, &write)?, ..row };
        // The record does not change, so this also works if this program cannot read it.
        let effect =
            Effect { changes: WriteSet::default(), original: write.original, stuck: self.stuck_mark(record, key)? };
        self.store_own(row, effect)
    }

    /// Returns whether this node may have dropped a later tombstone of the same key.
    pub(super) fn may_be_removed(&self, row: &Row) -> Result<bool> {
        let is_old = !matches!(row.content, Content::Contribution(_)) && row.timestamp.time <= self.dropped.until;
        Ok(is_old && self.drops_tombstones(row.record, &row.key)? && self.current(row.record, &row.key)?.is_none())
    }
}
