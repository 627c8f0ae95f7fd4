//! What a member sends to a device about one scope. It reads only the writes of the writers of that scope.

use bytes::Bytes;

use super::pages::RowReader;
use super::scope_writers::declarations;
use super::stored::{damaged, writes_from};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::WriteRange;
use crate::eventual::row::{Vector, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, ScopeNames, ScopePage};
use crate::schema::RecordId;
use crate::storage::{Rows, View};

/// Returns the part of the vector with the writers of a scope.
pub(in crate::eventual) fn scope_vector(rows: &dyn Rows, scope: ScopeId) -> Result<Vector> {
    sequences(rows, declarations(rows, &scope.0)?.into_iter().map(|(_, writer)| writer), layout::vector_key)
}

/// Returns the sequences that these writers have in the vector rows, or in the rows of dropped tombstones.
pub(super) fn sequences(
    rows: &dyn Rows,
    writers: impl Iterator<Item = WriterId>,
    row_key: fn(WriterId) -> Bytes,
) -> Result<Vector> {
    let mut vector = Vector::default();
    for writer in writers {
        if let Some(row) = rows.get(&row_key(writer))? {
            vector.raise(writer, layout::split_number_value(&row).ok_or_else(damaged)?);
        }
    }
    Ok(vector)
}

/// Reads the first rows of a scope that the vector `above` does not cover.
pub(in crate::eventual) fn scope_page(
    view: &View,
    scope: ScopeId,
    above: &Vector,
    bytes_max: usize,
) -> Result<ScopePage> {
    let (vector, mut reader) = (scope_vector(view, scope)?, RowReader::new(view)?);
    let dropped = sequences(view, vector.iter().map(|(writer, _)| writer), layout::dropped_key)?;
    let dropped = if above.covers_all(&dropped) { Vector::default() } else { dropped };
    let (mut rows, mut bytes, mut covered) = (Vec::new(), 0, Vector::default());
    for (writer, last) in vector.iter() {
        for write in writes_from(view, (writer, above.get(writer).saturating_add(1)))? {
            let (position, record, key) = write?;
            if position.1 > last {
                break;
            }
            if bytes >= bytes_max {
                covered.raise(writer, position.1 - 1);
                return Ok(ScopePage { rows, covered, is_last: false, dropped });
            }
            if record != RecordId::SCOPES
                && let Some(row) = reader.read(position, record, key)?
            {
                bytes += row.bytes();
                rows.push(row);
            }
        }
        covered.raise(writer, last);
    }
    Ok(ScopePage { rows, covered, is_last: true, dropped })
}

/// Names the rows of a scope, from this write on.
pub(in crate::eventual) fn scope_names(
    view: &View,
    scope: ScopeId,
    from: WritePosition,
    bytes_max: usize,
) -> Result<ScopeNames> {
    let (vector, mut ranges, mut bytes) = (scope_vector(view, scope)?, Vec::new(), 0);
    for (writer, _) in vector.clone().iter().filter(|(writer, _)| *writer >= from.0) {
        for write in writes_from(view, from.max((writer, 0)))? {
            let (position, ..) = write?;
            if bytes >= bytes_max {
                return Ok(ScopeNames { ranges, next: Some(position), vector });
            }
            bytes += WriteRange::extend(&mut ranges, position);
        }
    }
    Ok(ScopeNames { ranges, next: None, vector })
}
