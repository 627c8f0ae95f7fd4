//! The state of a fetch: while its pages arrive (`fetch.rs`), and afterwards (`finish.rs`).

use serde::{Deserialize, Serialize};

use super::stored::damaged;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::{SessionStart, WritePosition, WriteRange};
use crate::eventual::row::{DroppedTombstones, Vector};
use crate::schema::codec;
use crate::storage::{Rows, View};

/// A session in which this node receives pages.
pub(in crate::eventual) struct Fetch {
    pub(super) start: SessionStart,
    /// The next page starts at this write.
    pub(super) next: WritePosition,
    /// The rows of this node before that position which the sender lacks. Only in a complete session.
    pub(super) missing: Vec<WriteRange>,
    pub(super) has_refused: bool,
}

impl Fetch {
    /// Records that a push has stored this write. Later pages are compared with it anyway.
    pub(super) fn note_push(&mut self, position: WritePosition) {
        if self.start.is_complete && position < self.next {
            WriteRange::extend(&mut self.missing, position);
        }
    }
}

/// The writes that are left to look at, and the vector to adopt afterwards.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Finish {
    /// Writes of this node which the sender has never received.
    pub(super) new: Vec<WriteRange>,
    /// Writes which the sender has received, but no longer has.
    pub(super) removed: Vec<WriteRange>,
    /// The vector of the sender.
    pub(super) vector: Vector,
    /// The tombstones that the sender has dropped.
    pub(super) dropped: DroppedTombstones,
    /// Whether the copy has a row with this.
    #[serde(skip)]
    pub(super) is_stored: bool,
}

impl Finish {
    /// Returns what a restarted node must continue with.
    pub(super) fn load(view: &View) -> Result<Option<Finish>> {
        let Some(row) = view.get(&layout::finish_key())? else { return Ok(None) };
        let finish: Finish = codec::decode(&row).map_err(|_| damaged())?;
        Ok(Some(Finish { is_stored: true, ..finish }))
    }

    /// Removes the next write from the lists. Returns whether its record must be removed.
    pub(super) fn pop(&mut self) -> Option<(WritePosition, bool)> {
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
