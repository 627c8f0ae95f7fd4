//! Which writes of the members this device has made. After an upload, a write has the number of the member.
//!
//! A write that replaces a marked one inherits the mark. If the members lose both, it is the only row that still has the change
//! of this device, or that has overruled it. But a device repeats no removal of others.
//!
//! Invariant: a mark is removed together with its write.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Content, HybridTime, Row, WritePosition};
use crate::eventual::scopes::WriterSecret;
use crate::schema::codec;
use crate::storage::{Rows, WriteSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    /// That of the writer of this device.
    pub(super) secret: WriterSecret,
    /// The write as which a member has accepted the upload.
    pub(super) accepted_as: WritePosition,
}

/// Marks a write as that of a writer of this device, unless a later one has replaced it.
pub(super) fn mark_uploaded(draft: &mut CopyDraft<'_>, position: WritePosition, secret: WriterSecret) -> Result<()> {
    if draft.rows().get(&layout::write_key(position.0, position.1))?.is_some() {
        let mark = codec::encode(&Mark { secret, accepted_as: position }).map_err(|_| damaged())?;
        draft.set_row(layout::uploaded_key(position), Some(mark.into()));
    }
    Ok(())
}

pub(in crate::eventual::local_copy) fn is_marked(rows: &dyn Rows, position: WritePosition) -> Result<bool> {
    Ok(rows.get(&layout::uploaded_key(position))?.is_some())
}

/// Adds the changes for the mark of a write that this row replaces.
pub(in crate::eventual::local_copy) fn pass_mark_on(
    rows: &dyn Rows,
    replaced: WritePosition,
    row: &Row,
    changes: &mut WriteSet,
) -> Result<()> {
    let Some(mark) = rows.get(&layout::uploaded_key(replaced))? else { return Ok(()) };
    changes.remove(layout::uploaded_key(replaced));
    // A new contribution of this device has all changes of the marked one, and is unsent itself.
    if !matches!(row.content, Content::Contribution(_)) || row.author.is_some() {
        changes.put(layout::uploaded_key(row.position()), mark);
    }
    Ok(())
}

/// Returns the marked writes of a writer, from this one on.
pub(super) fn uploaded_from(
    rows: &dyn Rows,
    (writer, first): WritePosition,
) -> Result<impl Iterator<Item = Result<(WritePosition, Mark)>>> {
    let first = layout::uploaded_key((writer, first));
    let last = layout::uploaded_key((writer, u64::MAX));
    Ok(rows.scan(Bound::Included(&first), Bound::Included(&last), false)?.map(|row| {
        let (row_key, mark) = row?;
        Ok((layout::split_write_key(&row_key).ok_or_else(damaged)?, codec::decode(&mark).map_err(|_| damaged())?))
    }))
}

/// Returns whether a row of a member that takes the place of an unsent write at this time is the removal of someone else.
pub(super) fn is_other_removal(row: &Row, unsent: HybridTime) -> bool {
    row.content == Content::Removal && row.timestamp.time != unsent
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::WriterId;

    /// The fixture of these rows.
    #[test]
    fn stored_marks_stay_valid() {
        let position = (WriterId(2), 3);
        assert_eq!(layout::uploaded_key(position)[..], [0x1c, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3]);

        let secret = codec::decode(&[7; 16]).expect("a secret has 16 bytes");
        let stored = codec::decode::<Mark>(&[&[7; 16][..], &[2, 3]].concat()).expect("a mark");
        assert_eq!(stored, Mark { secret, accepted_as: position });
    }
}
