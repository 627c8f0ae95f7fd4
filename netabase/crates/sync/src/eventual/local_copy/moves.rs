//! A move is an insert and a removal in one batch. The removal ends only what this copy has seen, so after an unseen change both
//! records exist.

use bytes::Bytes;

use super::merged::has_later_values;
use super::own_writes::has_value;
use super::parts::Parts;
use super::rights::User;
use super::versions::refuse_unread;
use crate::command::{LossOfChanges, Refusal, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::schema::RecordId;

/// The record under its old key.
pub(in crate::eventual) struct MoveSource<'m> {
    pub(in crate::eventual) record: RecordId,
    pub(in crate::eventual) key: &'m Bytes,
    /// What the writer has read.
    pub(in crate::eventual) stored: &'m Bytes,
    /// That of a client, if it lacks fields.
    pub(in crate::eventual) older_version: Option<u8>,
}

impl MoveSource<'_> {
    pub(super) fn removal(&self) -> Write {
        Write::Remove { record: self.record, key: self.key.clone() }
    }

    pub(super) fn basis(&self) -> Basis {
        Basis::Move { key: self.key.clone(), stored: self.stored.clone() }
    }
}

/// Finds each reason to refuse the removal, before the insert is made.
pub(super) fn move_refusal(parts: &mut Parts<'_>, user: &User, source: &MoveSource<'_>) -> Result<Option<Refusal>> {
    let MoveSource { record, key, stored, older_version } = *source;
    let Parts { draft, writes, merges, .. } = parts;
    merges.join_changed(draft, writes)?;

    if !has_value(draft, record, key, stored)? {
        return Ok(Some(Refusal::Conflict));
    }
    if !user.may_write(draft, &source.removal())? {
        return Ok(Some(Refusal::NotAllowed { record }));
    }
    if has_later_values(draft, record, key, older_version)? {
        return Ok(Some(Refusal::WouldLose { record, loss: LossOfChanges::IncompleteMove }));
    }
    refuse_unread(draft, writes.scopes().role(), record, key, draft.current(record, key)?.as_ref())
}
