//! The pages that this node sends to one that lacks writes. All pages of a session come from one view.

use std::ops::Bound;

use bytes::Bytes;

use super::checksums::has_changed;
use super::in_order::InOrder;
use super::stored::{contribution_at, current_write, damaged, stored_times};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::{Page, SessionStart, Then, WritePosition, WriteRange};
use crate::eventual::row::{Content, CurrentWrite, DroppedTombstones, HybridTime, Row, Vector, WriterId};
use crate::schema::{RecordId, merge};
use crate::storage::{Rows, View, layout as store_layout};

/// Returns the vector of the node as of this view.
pub(in crate::eventual) fn load_vector(view: &View) -> Result<Vector> {
    read_vector(view, &layout::vector_prefix())
}

/// Returns the vector of the node, and whether the node has rows that the vector does not cover. They are left of a fetch
/// that ended early.
pub(in crate::eventual) fn load_vector_and_rest(view: &View) -> Result<(Vector, bool)> {
    let vector = load_vector(view)?;
    let first = page(view, &vector, false, (WriterId(0), 0), 1)?;
    Ok((vector, !first.rows.is_empty()))
}

/// Returns which tombstones the node has dropped as of this view.
pub(in crate::eventual) fn load_dropped(view: &View) -> Result<DroppedTombstones> {
    let until = match view.get(&layout::dropped_until_key())? {
        Some(row) => layout::split_time_value(&row).ok_or_else(damaged)?,
        None => HybridTime::default(),
    };
    Ok(DroppedTombstones { writes: read_vector(view, &layout::dropped_prefix())?, until })
}

fn read_vector(view: &View, prefix: &[u8]) -> Result<Vector> {
    let mut vector = Vector::default();
    for row in view.scan_prefix(prefix)? {
        let (key, value) = row?;
        let (writer, sequence) = layout::split_vector_row(&key, &value).ok_or_else(damaged)?;
        vector.raise(writer, sequence);
    }
    Ok(vector)
}

/// Decides what a node needs that has the writes in `above` and has dropped the tombstones in `dropped`. Returns `None` if
/// that node has to wait: only this one lacks removals, or it has not removed all records of its last session.
pub(in crate::eventual) fn start_session(
    view: &View,
    above: &Vector,
    dropped: &Vector,
) -> Result<Option<SessionStart>> {
    if view.get(&layout::finish_key())?.is_some() {
        return Ok(None);
    }
    let own = load_dropped(view)?;
    let is_complete = !above.covers_all(&own.writes);
    let is_sender_behind = !load_vector(view)?.covers_all(dropped);
    // If both lack removals, one has to begin.
    Ok((is_complete || !is_sender_behind).then_some(SessionStart { is_complete, is_sender_behind, dropped: own }))
}

/// Reads a page of the rows that the vector `above` does not cover, in the order of their writers and sequences. A
/// complete session also lists the others.
pub(in crate::eventual) fn page(
    view: &View,
    above: &Vector,
    is_complete: bool,
    from: WritePosition,
    bytes_max: usize,
) -> Result<Page> {
    let (mut rows, mut known_ranges, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut reader = RowReader::new(view)?;
    let mut start = Bound::Included(layout::write_key(from.0, from.1));
    'scan: loop {
        for row in view.scan(start.as_ref().map(|key| &key[..]), Bound::Excluded(&layout::write_end()), false)? {
            let (row_key, target) = row?;
            let (writer, sequence) = layout::split_write_key(&row_key).ok_or_else(damaged)?;
            let is_covered = above.covers(writer, sequence);
            if is_covered && !is_complete {
                // Skip all covered writes of this writer at once.
                start = Bound::Excluded(layout::write_key(writer, above.get(writer)));
                continue 'scan;
            }
            if bytes >= bytes_max {
                return Ok(Page { start: None, rows, known_ranges, then: Then::Continue((writer, sequence)) });
            }
            if is_covered {
                bytes += WriteRange::extend(&mut known_ranges, (writer, sequence));
                continue;
            }
            let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;
            // The disk has lost or damaged it. An audit restores it, also on the other node.
            let Some(row) = reader.read((writer, sequence), record, key)? else { continue };
            bytes += row.bytes();
            rows.push(row);
        }
        return Ok(Page { start: None, rows, known_ranges, then: Then::Adopt(load_vector(view)?) });
    }
}

/// Reads the rows of writes, and is fast if they were made one after the other.
pub(super) struct RowReader<'v> {
    view: &'v View,
    timestamps: InOrder<'v>,
    records: InOrder<'v>,
    checksums: InOrder<'v>,
    has_field_times: bool,
}

impl<'v> RowReader<'v> {
    pub(super) fn new(view: &'v View) -> Result<Self> {
        let has_field_times = view.scan_prefix(&layout::field_times_prefix())?.next().is_some();
        Ok(RowReader {
            view,
            timestamps: InOrder::new(view),
            records: InOrder::new(view),
            checksums: InOrder::new(view),
            has_field_times,
        })
    }

    /// Returns `None` if the disk has lost the row. Fails if the row does not match its checksum.
    pub(super) fn read(&mut self, position: WritePosition, record: RecordId, key: Bytes) -> Result<Option<Row>> {
        let row = self.read_unchecked(position, record, key)?.filter(|row| row.position() == position);
        let Some(row) = row else { return Ok(None) };

        let checksum = self.checksums.get(&layout::checksum_key(position))?;
        if checksum.is_some_and(|checksum| has_changed(&row, &checksum)) {
            return Err(damaged());
        }
        Ok(Some(row))
    }

    fn read_unchecked(&mut self, position: WritePosition, record: RecordId, key: Bytes) -> Result<Option<Row>> {
        let stored = self.timestamps.get(&layout::timestamp_key(record, &key))?;
        let write = stored.map(|stored| layout::split_timestamp_value(&stored).ok_or_else(damaged)).transpose()?;
        let Some(write) = write.filter(|write| write.position() == position) else {
            return contribution_at(self.view, position, record, &key);
        };
        let stored = self.records.get(&store_layout::record_key(record, &key))?;
        let content = content_of(&write, stored.as_ref());
        let is_damaged = content == Content::Removal && stored.is_some();
        let field_times = if self.has_field_times { stored_times(self.view, position)? } else { None };
        Ok((!is_damaged).then_some(Row { field_times, ..Row::new(record, key, write.timestamp, position.1, content) }))
    }
}

/// Returns the row of the current write to a key.
pub(super) fn written_row(rows: &dyn Rows, record: RecordId, key: &Bytes) -> Result<Option<Row>> {
    let Some(write) = current_write(rows, record, key)? else { return Ok(None) };
    let row = Row::new(record, key.clone(), write.timestamp, write.sequence, read_content(rows, record, key, &write)?);
    Ok(Some(Row { field_times: stored_times(rows, write.position())?, ..row }))
}

/// Returns the content of the current write to a key, as its writer made it.
pub(super) fn read_content(rows: &dyn Rows, record: RecordId, key: &[u8], write: &CurrentWrite) -> Result<Content> {
    Ok(content_of(write, rows.get(&store_layout::record_key(record, key))?.as_ref()))
}

/// Returns the content of a write. `record` is the row that the record has now. A damaged one looks like a removal.
pub(super) fn content_of(write: &CurrentWrite, record: Option<&Bytes>) -> Content {
    let stored = || store_layout::split_record_value(record?).map(|(_round, value)| value);
    let plain = |value: Bytes| if write.generation.is_some() { merge::plain(&value) } else { Some(value) };
    match (write.original.clone().or_else(|| stored().and_then(plain)), write.generation) {
        (None, _) => Content::Removal,
        (Some(value), None) => Content::Record(value),
        (Some(value), Some(generation)) => Content::PlainFields { generation, value },
    }
}
