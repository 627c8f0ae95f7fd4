//! Chooses the author of a contribution of this copy.
//!
//! An author has one contribution to a record, for all generations. But an old generation can return, so a copy that creates a
//! record again must keep what it has contributed to the removed one. It becomes another author for that.

use bytes::Bytes;

use super::draft::CopyDraft;
use super::own_writers::OwnWriters;
use super::scope_writers::CopyRole;
use super::stored::{damaged, stored_contribution};
use super::writes::Writes;
use crate::error::Result;
use crate::eventual::row::{Generation, WritePosition, WriterId};
use crate::schema::RecordId;

/// To how many generations of a record one start of a node keeps its contributions. Without a limit, a record that is created
/// again every second would make each of its writes slower.
const AUTHORS_MAX: u64 = 16;

/// Returns the author and the sequence of the next contribution of this copy to a generation.
pub(super) fn next_author(
    draft: &mut CopyDraft<'_>,
    writes: &mut Writes,
    own: &mut OwnWriters,
    record: RecordId,
    key: &Bytes,
    generation: Generation,
) -> Result<WritePosition> {
    let (writer, sequence) = own.next_position(draft, writes, record, key)?;
    let is_device = writes.scopes().role() == CopyRole::Device;

    let mut oldest = None;
    for author in (0..AUTHORS_MAX).map(|number| WriterId(writer.0.wrapping_add(number))) {
        let stored = stored_contribution(draft.rows(), record, key, author)?.map(|(_, stored)| stored.generation);
        match stored.filter(|stored| *stored != generation) {
            None => return Ok((author, sequence)),
            // A member takes only the writers of a device as its authors. They are in no vector, so a new one costs nothing.
            Some(_) if is_device => {
                own.retire(draft.program().scope_of(record, key).ok_or_else(damaged)?);
                return own.next_position(draft, writes, record, key);
            }
            Some(other) => oldest = oldest.into_iter().chain([(other, author)]).min(),
        }
    }
    Ok((oldest.map_or(writer, |(_, author)| author), sequence))
}
