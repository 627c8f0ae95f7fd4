//! The end of a session, after its last page: removes what was removed at the sender, and adopts the vector of the sender.
//!
//! ```text
//! last page ─▶ make doubtful writes again ─▶ remove records ─▶ adopt the vector
//!                                            └─ a restart continues here ─┘
//! ```
//! After a long absence there may be millions of such records. So each batch makes one step of limited size.
//!
//! Invariants:
//! - A new write that is not later than the dropped tombstones is made again, with a later time. Otherwise nodes that
//!   still have such a tombstone would ignore it. If this is interrupted, the next session does the rest: until the vector is
//!   adopted, this node lacks the removals, and so every session with a node that has them is complete.
//! - Other nodes see all removals of a session together with the vector that explains them, or none. Otherwise two nodes
//!   could have the same vector and different records, if the sender is lost. So the first step that does not remove
//!   everything also stores [`Finish`]. While it is stored, this node sends its records to no other one, and a restart
//!   continues with it. The last step removes it, and adopts the vector.
//! - Meanwhile this node receives no writes of others: the lists do not have them.
//! - A step can be repeated: a record that was removed, or written since, is skipped.

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::received::adopt;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::own_writers::OwnWriters;
use crate::eventual::local_copy::stored::{STEP_BYTES, STEP_ROWS, damaged};
use crate::eventual::local_copy::writes::{Writes, drops_tombstones, erase_record};
use crate::eventual::message::WriteRange;
use crate::eventual::row::{CurrentWrite, DroppedTombstones, Row, Vector, WritePosition};
use crate::schema::{RecordId, codec};
use crate::storage::Rows;

/// The writes that are left to look at, and the vector to adopt afterwards.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Finish {
    /// Writes of this node which the sender has never received.
    new: Vec<WriteRange>,
    /// Writes which the sender has received, but no longer has.
    removed: Vec<WriteRange>,
    /// The vector of the sender.
    vector: Vector,
    /// The tombstones that the sender has dropped.
    dropped: DroppedTombstones,
    /// Whether the copy has a row with this.
    #[serde(skip)]
    is_stored: bool,
}

impl Finish {
    /// `missing` are the writes that the sender lacks.
    pub(crate) fn new(missing: &[WriteRange], vector: Vector, dropped: DroppedTombstones) -> Self {
        let mut new = Vec::new();
        let mut removed = Vec::new();
        for range in missing {
            // If the sender lacks the writes 3 to 8 and its vector covers 5, then 3 to 5 were removed, and 6 to 8 are new.
            let covered = vector.get(range.writer);
            if range.first <= covered {
                removed.push(WriteRange { last: range.last.min(covered), ..*range });
            }
            if range.last > covered {
                new.push(WriteRange { first: range.first.max(covered + 1), ..*range });
            }
        }
        Finish { new, removed, vector, dropped, is_stored: false }
    }

    /// Returns what a restarted node must continue with.
    pub(crate) fn load(rows: &dyn Rows) -> Result<Option<Finish>> {
        let Some(row) = rows.get(&layout::finish_key())? else { return Ok(None) };
        let finish: Finish = codec::decode(&row).map_err(|_| damaged())?;
        Ok(Some(Finish { is_stored: true, ..finish }))
    }

    pub(crate) fn has_removals(&self) -> bool {
        !self.removed.is_empty()
    }

    /// Makes the next step. Returns `Break` after the last one.
    pub(crate) fn step(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        own: &mut OwnWriters,
    ) -> Result<ControlFlow<()>> {
        let mut rows = 0;
        let mut bytes = 0;
        let mut has_removed = false;
        while let Some((position, is_removed)) = self.pop() {
            // A removal is later than what it removes. So if the sender lacks a record that is later than all its dropped
            // tombstones, its disk has lost it. The next audit restores it there.
            let write = write_at(draft, position)?.filter(|(_, _, write)| write.timestamp.time <= self.dropped.until);
            if let Some((record, key, write)) = write {
                if is_removed {
                    bytes += erase_record(draft, record, &key, &write)?;
                    has_removed = true;
                } else {
                    own.write_again(draft, writes, record, &key)?;
                    bytes += own.last_row().map_or(0, Row::bytes);
                }
            }

            rows += 1;
            if rows == STEP_ROWS || bytes >= STEP_BYTES {
                if has_removed && !self.is_stored {
                    self.is_stored = true;
                    let row = codec::encode(self).map_err(|_| damaged())?;
                    draft.set_row(layout::finish_key(), Some(row.into()));
                }
                return Ok(ControlFlow::Continue(()));
            }
        }

        adopt(draft, writes, own, &self.vector);
        for (writer, sequence) in self.dropped.writes.iter() {
            writes.raise_dropped(draft, writer, sequence);
        }
        if self.is_stored {
            draft.set_row(layout::finish_key(), None);
        }
        Ok(ControlFlow::Break(()))
    }

    /// Removes the next write from the lists. Returns whether its record must be removed.
    fn pop(&mut self) -> Option<(WritePosition, bool)> {
        let new = pop(&mut self.new).map(|position| (position, false));
        new.or_else(|| Some((pop(&mut self.removed)?, true)))
    }
}

fn pop(ranges: &mut Vec<WriteRange>) -> Option<WritePosition> {
    let range = ranges.last_mut()?;
    let position = (range.writer, range.last);
    if range.first < range.last {
        range.last -= 1;
    } else {
        ranges.pop();
    }
    Some(position)
}

/// Returns the key that this write was the last to change. `None` if there is a later write, and for records whose
/// tombstones are never dropped.
fn write_at(draft: &CopyDraft<'_>, position: WritePosition) -> Result<Option<(RecordId, Bytes, CurrentWrite)>> {
    let Some(target) = draft.rows().get(&layout::write_key(position.0, position.1))? else { return Ok(None) };
    let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;

    let write = draft.current(record, &key)?.filter(|write| write.position() == position);
    let write = if drops_tombstones(draft, record, &key)? { write } else { None };
    Ok(write.map(|write| (record, key, write)))
}
