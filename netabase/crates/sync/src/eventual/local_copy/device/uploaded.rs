//! Which writes of the members this device has made. After an upload, a write has the number of the member.
//!
//! Invariant: the mark of a write is removed together with the write.

use std::ops::Bound;

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::WritePosition;
use crate::eventual::scopes::WriterSecret;
use crate::schema::{RecordId, codec};
use crate::storage::{Rows, layout as store_layout};

/// Marks a write as that of a writer of this device, unless a later one has replaced it.
pub(super) fn mark_uploaded(draft: &mut CopyDraft<'_>, position: WritePosition, secret: WriterSecret) -> Result<()> {
    begin_marks(draft)?;
    if draft.rows().get(&layout::write_key(position.0, position.1))?.is_some() {
        draft.set_row(layout::uploaded_key(position), Some(codec::encode(&secret).map_err(|_| damaged())?.into()));
    }
    Ok(())
}

/// Records that all uploads from now on have a mark. Those of 0.1.2 have none.
pub(super) fn begin_marks(draft: &mut CopyDraft<'_>) -> Result<()> {
    if draft.rows().get(&layout::uploads_since_key())?.is_none() {
        draft.set_row(layout::uploads_since_key(), Some(layout::number_value(draft.round())));
    }
    Ok(())
}

/// Returns the marked writes of a writer, from this one on.
pub(super) fn uploaded_from(
    rows: &dyn Rows,
    (writer, first): WritePosition,
) -> Result<impl Iterator<Item = Result<(WritePosition, WriterSecret)>>> {
    let first = layout::uploaded_key((writer, first));
    let last = layout::uploaded_key((writer, u64::MAX));
    Ok(rows.scan(Bound::Included(&first), Bound::Included(&last), false)?.map(|row| {
        let (row_key, secret) = row?;
        Ok((layout::split_write_key(&row_key).ok_or_else(damaged)?, codec::decode(&secret).map_err(|_| damaged())?))
    }))
}

/// Returns whether a record was last changed before the marks began. Then this device may have written it.
pub(super) fn predates_marks(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<bool> {
    let Some(row) = rows.get(&store_layout::record_key(record, key))? else { return Ok(false) };
    let (round, _) = store_layout::split_record_value(&row).ok_or_else(damaged)?;
    let since = rows.get(&layout::uploads_since_key())?.and_then(|row| layout::split_number_value(&row));
    Ok(since.is_none_or(|since| round < since))
}
