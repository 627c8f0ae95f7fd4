//! The pages that this node sends to a peer that lacks writes. All pages of a session come from one view.

use bytes::Bytes;

use super::spans::Span;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::checksums::has_changed;
use crate::eventual::local_copy::in_order::InOrder;
use crate::eventual::local_copy::stored::{contribution_at, current_write, damaged, stored_times};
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
    let Part { rows, known_ranges, next } = read_part(view, [Span::of_all(from)], above, is_complete, bytes_max)?;
    let then = match next {
        Some(next) => Then::Continue(next),
        None => Then::Adopt(load_vector(view)?),
    };
    Ok(Page { start: None, rows, known_ranges, then })
}

/// The contents of a page, for a node or a device.
#[derive(Default)]
pub(crate) struct Part {
    pub(crate) rows: Vec<Row>,
    /// The writes that the receiver has got earlier.
    pub(crate) known_ranges: Vec<WriteRange>,
    /// The first write that did not fit.
    pub(crate) next: Option<WritePosition>,
}

/// Reads the first rows in the spans that the vector `above` does not cover. If it `names_known` ones, it lists the others.
pub(crate) fn read_part(
    view: &View,
    spans: impl IntoIterator<Item = Span>,
    above: &Vector,
    names_known: bool,
    bytes_max: usize,
) -> Result<Part> {
    let mut part = Part::default();
    let mut bytes = 0;
    let mut reader = RowReader::new(view);
    for mut span in spans {
        'scan: while span.first <= span.last {
            for write in span.writes(view)? {
                let (position @ (writer, sequence), record, key) = write?;
                let is_known = above.covers(writer, sequence);
                if is_known && !names_known {
                    // Skip all known writes of this writer at once.
                    let Some(next) = write_after((writer, above.get(writer))) else { break 'scan };
                    span.first = next;
                    continue 'scan;
                }
                if bytes >= bytes_max {
                    return Ok(Part { next: Some(position), ..part });
                }

                // If the disk has lost a row, an audit restores it, also on the other node.
                if is_known {
                    bytes += WriteRange::extend(&mut part.known_ranges, position);
                } else if let Some(row) = reader.read(position, record, key)? {
                    bytes += row.bytes();
                    part.rows.push(row);
                }
            }
            break;
        }
    }
    Ok(part)
}

fn write_after((writer, sequence): WritePosition) -> Option<WritePosition> {
    match sequence.checked_add(1) {
        Some(next) => Some((writer, next)),
        None => Some((WriterId(writer.0.checked_add(1)?), 0)),
    }
}

/// Reads the rows of writes, and is fast if they were made one after the other.
pub(crate) struct RowReader<'v> {
    view: &'v View,
    timestamps: InOrder<'v>,
    records: InOrder<'v>,
    checksums: InOrder<'v>,
}

impl<'v> RowReader<'v> {
    pub(crate) fn new(view: &'v View) -> Self {
        RowReader { view, timestamps: InOrder::new(view), records: InOrder::new(view), checksums: InOrder::new(view) }
    }

    /// Returns `None` if the disk has lost the row. Fails if the row does not match its checksum.
    pub(crate) fn read(&mut self, position: WritePosition, record: RecordId, key: Bytes) -> Result<Option<Row>> {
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
        let field_times = stored_times(self.view, &write)?;
        Ok((!is_damaged).then_some(Row { field_times, ..Row::new(record, key, write.timestamp, position.1, content) }))
    }
}

/// Returns the row of the current write to a key.
pub(crate) fn written_row(rows: &dyn Rows, record: RecordId, key: &Bytes) -> Result<Option<Row>> {
    let Some(write) = current_write(rows, record, key)? else { return Ok(None) };
    let row = Row::new(record, key.clone(), write.timestamp, write.sequence, read_content(rows, record, key, &write)?);
    Ok(Some(Row { field_times: stored_times(rows, &write)?, ..row }))
}

/// Returns the content of the current write to a key, as its writer made it.
pub(crate) fn read_content(rows: &dyn Rows, record: RecordId, key: &[u8], write: &CurrentWrite) -> Result<Content> {
    Ok(content_of(write, rows.get(&store_layout::record_key(record, key))?.as_ref()))
}

/// Returns the content of a write. `record` is the row that the record has now. A damaged one looks like a removal.
pub(crate) fn content_of(write: &CurrentWrite, record: Option<&Bytes>) -> Content {
    let stored = || store_layout::split_record_value(record?).map(|(_round, value)| value);
    let plain = |value: Bytes| if write.generation.is_some() { merge::plain(&value) } else { Some(value) };
    match (write.original.clone().or_else(|| stored().and_then(plain)), write.generation) {
        (None, _) => Content::Removal,
        (Some(value), None) => Content::Record(value),
        (Some(value), Some(generation)) => Content::PlainFields { generation, value },
    }
}
