//! What a member sends to a device about one scope. It reads only the writes of the writers of that scope.

use bytes::Bytes;

use super::writers::declarations;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::replication::{Part, Span, read_part};
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Vector, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, ScopeNames, ScopePage};
use crate::storage::{Rows, View};

/// Returns the part of the vector with the writers of a scope.
pub(in crate::eventual) fn scope_vector(rows: &dyn Rows, scope: ScopeId) -> Result<Vector> {
    sequences(rows, declarations(rows, &scope.0)?.into_iter().map(|(_, writer)| writer), layout::vector_key)
}

/// Returns the sequences that these writers have in the vector rows, or in the rows of dropped tombstones.
pub(crate) fn sequences(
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
    let vector = scope_vector(view, scope)?;
    let dropped = sequences(view, vector.iter().map(|(writer, _)| writer), layout::dropped_key)?;
    let dropped = if above.covers_all(&dropped) { Vector::default() } else { dropped };

    // The first write of a writer is its declaration, which a device does not need.
    let spans = vector.iter().map(|last| Span { first: (last.0, above.get(last.0).max(1).saturating_add(1)), last });
    let Part { rows, next, .. } = read_part(view, spans, above, false, bytes_max)?;

    let Some((next_writer, next_sequence)) = next else {
        return Ok(ScopePage { rows, covered: vector, is_last: true, dropped });
    };
    let mut covered = Vector::default();
    vector.iter().filter(|(writer, _)| *writer < next_writer).for_each(|(writer, last)| covered.set(writer, last));
    covered.set(next_writer, next_sequence - 1);
    Ok(ScopePage { rows, covered, is_last: false, dropped })
}

/// Names the rows of a scope, from this write on.
pub(in crate::eventual) fn scope_names(
    view: &View,
    scope: ScopeId,
    from: WritePosition,
    bytes_max: usize,
) -> Result<ScopeNames> {
    let vector = scope_vector(view, scope)?;
    let Part { known_ranges, next, .. } = read_part(view, Span::of_vector(&vector, from), &vector, true, bytes_max)?;
    Ok(ScopeNames { ranges: known_ranges, next, vector })
}
