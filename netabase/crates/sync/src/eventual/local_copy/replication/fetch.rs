//! The receiving side of a session: stores the pages of another node, and removes what was removed there.
//!
//! A node that was away for long may lack removals whose tombstones the others have dropped. It then has a *complete*
//! session, whose pages name every row of the sender. A row that this node has and the sender lacks was either removed, if
//! the vector of the sender covers it, or is new.
//!
//! Invariants:
//! - Nothing is removed before all pages have arrived. `local_copy/replication/finish.rs` then removes the records and adopts the vector.
//! - This node drops no tombstones during a session: an earlier write to the same key might follow.

use super::finish::Finish;
use super::received::{RefusedRow, RowOutcome, adopt, in_order_of_storing, lacks, merge_row};
use super::spans::{Span, find_unnamed};
use crate::error::Result;
use crate::eventual::local_copy::merged::{hand_over_overruled, overruled_records};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::message::{Page, SessionStart, Then, WriteRange};
use crate::eventual::row::{Row, Vector, WritePosition};
use crate::storage::Rows;

/// The result of storing a page.
#[derive(Debug, Default)]
pub(in crate::eventual) struct Received {
    /// Whether this node lacked anything in it.
    pub(in crate::eventual) is_new: bool,
    /// The first row that was refused. The others were stored, but the vector will not be adopted.
    pub(in crate::eventual) refused: Option<RefusedRow>,
}

/// The result of storing a push. The rows before the first one that fails are stored.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::eventual) enum PushOutcome {
    Stored,
    /// The sender must be asked for a page: writes are missing before a row, its record may have been removed or replaced,
    /// or the last session is not finished.
    NeedsFetch,
    Refused(RefusedRow),
}

/// The session in which this node receives pages. Pushes pass through it, because a session must account for them.
pub(crate) struct Fetching {
    state: State,
}

enum State {
    Idle,
    Receiving(Fetch),
    /// All pages have arrived.
    Finishing(Finish),
}

impl Fetching {
    pub(crate) fn load(rows: &dyn Rows) -> Result<Self> {
        Ok(Fetching { state: Finish::load(rows)?.map_or(State::Idle, State::Finishing) })
    }

    pub(crate) fn is_active(&self) -> bool {
        !matches!(self.state, State::Idle)
    }

    pub(crate) fn is_finishing(&self) -> bool {
        matches!(self.state, State::Finishing(_))
    }

    /// Starts to receive pages. Returns the vector of this node, and that of its dropped tombstones. `None` if this node is
    /// still removing records after the last session.
    pub(crate) fn begin(&mut self, writes: &Writes) -> Option<(Vector, Vector)> {
        if self.is_finishing() {
            return None;
        }

        self.state = State::Receiving(Fetch::default());
        Some((writes.vector().clone(), writes.dropped().writes.clone()))
    }

    /// Ends a session, also if pages are missing. The stored rows remain.
    pub(crate) fn end(&mut self) {
        if !self.is_finishing() {
            self.state = State::Idle;
        }
    }

    /// Stores the next page.
    pub(crate) fn receive(&mut self, parts: &mut Parts<'_>, page: &Page) -> Result<Received> {
        let State::Receiving(fetch) = &mut self.state else { return Ok(Received::default()) };
        let mut received = fetch.store(parts, page)?;

        match &page.then {
            Then::Continue(next) => fetch.next = *next,
            // The vector would cover the refused row.
            Then::Adopt(_) if fetch.has_refused => self.state = State::Idle,
            Then::Adopt(vector) => {
                let finish = Finish::new(&fetch.missing, vector.clone(), std::mem::take(&mut fetch.start.dropped));
                received.is_new |= finish.has_removals() || lacks(parts.writes, parts.own, vector);
                self.state = State::Finishing(finish);
                self.finish_step(parts)?;
            }
        }
        Ok(received)
    }

    /// Makes the next step, if there is a session that is not finished.
    pub(crate) fn finish_step(&mut self, parts: &mut Parts<'_>) -> Result<()> {
        if let State::Finishing(finish) = &mut self.state
            && finish.step(&mut parts.draft, parts.writes, parts.own)?.is_break()
        {
            self.state = State::Idle;
        }
        Ok(())
    }

    /// Stores all rows of another node that this one lacks, and adopts its vector. A running session continues, as after a push.
    /// Returns `false` if these rows need a session of their own.
    pub(crate) fn overtake(&self, parts: &mut Parts<'_>, rows: &[Row], vector: &Vector) -> Result<bool> {
        // A complete session has lists of the rows of this node, which would lack the new ones.
        let has_lists = match &self.state {
            State::Idle => false,
            State::Receiving(fetch) => fetch.start.is_complete,
            State::Finishing(_) => true,
        };
        // This node may have dropped a tombstone since its request. A sender without it could bring the record back.
        if has_lists || !vector.covers_all(&parts.writes.dropped().writes) {
            return Ok(false);
        }

        hand_over_overruled(parts, rows)?;
        for row in in_order_of_storing(rows) {
            if let RowOutcome::Refused(_) = merge_row(parts, row)? {
                return Ok(false);
            }
        }
        adopt(&mut parts.draft, parts.writes, parts.own, vector);
        Ok(true)
    }

    /// Stores new writes of another node.
    pub(crate) fn push(&mut self, parts: &mut Parts<'_>, rows: &[Row]) -> Result<PushOutcome> {
        // A push has only the writes of its sender, so it can overtake the removal by a third node. A fetch brings both.
        if !overruled_records(parts, rows)?.is_empty() {
            return Ok(PushOutcome::NeedsFetch);
        }

        for row in rows {
            if parts.writes.covers(row) {
                continue;
            }

            let writer = row.timestamp.writer;
            let is_next = row.sequence == parts.writes.vector().get(writer) + 1;
            if !is_next || self.is_finishing() || parts.writes.may_be_removed(&parts.draft, row)? {
                return Ok(PushOutcome::NeedsFetch);
            }

            match (merge_row(parts, row)?, &mut self.state) {
                (RowOutcome::Refused(refused), _) => return Ok(PushOutcome::Refused(refused)),
                (RowOutcome::Stored, State::Receiving(fetch)) => fetch.note_push(row.position()),
                _ => {}
            }
            parts.writes.raise(&mut parts.draft, writer, row.sequence);
        }
        Ok(PushOutcome::Stored)
    }
}

/// A session whose pages are arriving.
#[derive(Default)]
struct Fetch {
    start: SessionStart,
    /// The next page starts at this write.
    next: WritePosition,
    /// The rows of this node before that position which the sender lacks. Only in a complete session.
    missing: Vec<WriteRange>,
    has_refused: bool,
}

impl Fetch {
    fn store(&mut self, parts: &mut Parts<'_>, page: &Page) -> Result<Received> {
        if let Some(start) = &page.start {
            // At once, so that the writes of this node during the session are later.
            parts.writes.raise_dropped_until(&mut parts.draft, start.dropped.until);
            self.start = start.clone();
        }

        hand_over_overruled(parts, &page.rows)?;
        let mut received = Received::default();
        for row in in_order_of_storing(&page.rows) {
            let outcome =
                if self.start.is_sender_behind { merge_doubtful(parts, row)? } else { merge_row(parts, row)? };
            match outcome {
                RowOutcome::Stored => received.is_new = true,
                RowOutcome::Skipped => {}
                RowOutcome::Refused(refused) => received.refused = received.refused.or(Some(refused)),
            }
        }
        self.has_refused |= received.refused.is_some();

        if self.start.is_complete {
            self.find_missing(parts.draft.rows(), page)?;
        }
        Ok(received)
    }

    /// Adds the rows of this node that the page should name, but does not.
    fn find_missing(&mut self, rows: &dyn Rows, page: &Page) -> Result<()> {
        let range_of = |row: &Row| WriteRange { writer: row.timestamp.writer, first: row.sequence, last: row.sequence };
        let mut named: Vec<WriteRange> = page.rows.iter().map(range_of).chain(page.known_ranges.clone()).collect();
        named.sort_unstable_by_key(|range| (range.writer, range.first, range.last));

        let end = if let Then::Continue(end) = page.then { Some(end) } else { None };
        find_unnamed(rows, [Span::of_all(self.next)], end, &named, |(position, ..)| {
            WriteRange::extend(&mut self.missing, position);
            true
        })?;
        Ok(())
    }

    /// Records that a push has stored this write. Later pages are compared with it anyway.
    fn note_push(&mut self, position: WritePosition) {
        if self.start.is_complete && position < self.next {
            WriteRange::extend(&mut self.missing, position);
        }
    }
}

/// Stores a row of a node that lacks removals. If the record may have been removed, this node writes it again, so that
/// it wins over the tombstones that other nodes have.
fn merge_doubtful(parts: &mut Parts<'_>, row: &Row) -> Result<RowOutcome> {
    let may_be_removed = parts.writes.may_be_removed(&parts.draft, row)?;
    let outcome = merge_row(parts, row)?;
    if may_be_removed && outcome == RowOutcome::Stored {
        parts.own.write_again(&mut parts.draft, parts.writes, row.record, &row.key)?;
    }
    Ok(outcome)
}
