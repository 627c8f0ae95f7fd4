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

use bytes::Bytes;

use super::fetch_state::Finish;
use super::stored::damaged;
use super::{Batch, STEP_BYTES, STEP_ROWS};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::{WritePosition, WriteRange};
use crate::eventual::row::{CurrentWrite, DroppedTombstones, Vector};
use crate::schema::{RecordId, codec};
use crate::storage::{Change, Rows};

impl Batch<'_> {
    /// Makes the first step after the last page. `missing` are the writes that the sender lacks. Returns whether the end of
    /// this session changes anything.
    pub(super) fn begin_finish(
        &mut self,
        missing: Vec<WriteRange>,
        vector: &Vector,
        dropped: DroppedTombstones,
    ) -> Result<bool> {
        let (mut new, mut removed) = (Vec::new(), Vec::new());
        for range in missing {
            let covered = vector.get(range.writer);
            if range.first <= covered {
                removed.push(WriteRange { last: range.last.min(covered), ..range });
            }
            if range.last > covered {
                new.push(WriteRange { first: range.first.max(covered + 1), ..range });
            }
        }
        let is_new = !removed.is_empty() || self.lacks(vector);
        *self.finish = Some(Finish { new, removed, vector: vector.clone(), dropped, is_stored: false });
        self.finish_step()?;
        Ok(is_new)
    }

    /// Makes the next step, if there is a session that is not finished.
    pub(in crate::eventual) fn finish_step(&mut self) -> Result<()> {
        let Some(mut finish) = self.finish.take() else { return Ok(()) };
        let (mut rows, mut bytes, mut has_removed) = (0, 0, false);
        while let Some((position, is_removed)) = finish.pop() {
            rows += 1;
            // A removal is later than what it removes. So if the sender lacks a record that is later than all its dropped
            // tombstones, its disk has lost it. The next audit restores it there.
            let write = self.write_at(position)?.filter(|(_, _, write)| write.timestamp.time <= finish.dropped.until);
            if let Some((record, key, write)) = write {
                if is_removed {
                    bytes += self.remove_row(record, &key, &write)?;
                    has_removed = true;
                } else {
                    self.write_again(record, &key)?;
                    bytes += self.own_rows.last().map_or(0, |row| row.bytes());
                }
            }
            if rows == STEP_ROWS || bytes >= STEP_BYTES {
                if has_removed && !finish.is_stored {
                    finish.is_stored = true;
                    let row = codec::encode(&finish).map_err(|_| damaged())?;
                    self.set_row(layout::finish_key(), Some(row.into()));
                }
                *self.finish = Some(finish);
                return Ok(());
            }
        }
        self.adopt(&finish.vector);
        self.raise_dropped(&finish.dropped.writes);
        if finish.is_stored {
            self.set_row(layout::finish_key(), None);
        }
        Ok(())
    }

    /// Returns the key that this write was the last to change. `None` if there is a later write, and for records whose
    /// tombstones are never dropped.
    fn write_at(&self, position: WritePosition) -> Result<Option<(RecordId, Bytes, CurrentWrite)>> {
        let Some(target) = self.draft.get(&layout::write_key(position.0, position.1))? else { return Ok(None) };
        let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;
        let write = self.current(record, &key)?;
        let write = write.filter(|write| (write.timestamp.writer, write.sequence) == position);
        let write = if self.drops_tombstones(record, &key)? { write } else { None };
        Ok(write.map(|write| (record, key, write)))
    }

    /// Removes a record without a tombstone. Returns the approximate size of the change.
    pub(super) fn remove_row(&mut self, record: RecordId, key: &Bytes, write: &CurrentWrite) -> Result<usize> {
        let mut changes = self.hide(record, key)?;
        let bytes = changes.change.as_ref().map_or(0, Change::encoded_bytes);
        if self.can_be_stuck(record) {
            changes.remove(layout::stuck_key(record, key));
        }
        changes.remove(layout::timestamp_key(record, key));
        changes.remove(layout::write_key(write.timestamp.writer, write.sequence));
        changes.remove(layout::checksum_key(write.position()));
        changes.remove(layout::field_times_key(write.timestamp.writer, write.sequence));
        self.draft.write(changes);
        self.is_changed = true;
        self.count_unread(record, write.original.as_ref(), None)?;
        Ok(bytes)
    }
}
