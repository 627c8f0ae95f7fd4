//! Changes only the merged fields of a shown record, as the save of an editor and an undo do.

use bytes::Bytes;

use super::authors::{next_author, store_contribution};
use super::join::Join;
use super::merges::{check_growth, check_size};
use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::eventual::local_copy::device::later_writes::value_to_read;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::eventual::local_copy::versions::refuse_unread;
use crate::eventual::row::{Contribution, CurrentWrite, WritePosition};
use crate::schema::RecordId;
use crate::schema::merge::{Inverse, JoinedFields, OwnWrite};
use crate::storage::as_written;

/// A record that the user may read.
pub(super) struct OpenRecord<'k> {
    record: RecordId,
    key: &'k Bytes,
    pub(super) stored: Bytes,
    write: CurrentWrite,
    /// A refusal drops it, since it may then have a contribution that is not stored.
    pub(super) join: Join,
}

impl<'k> OpenRecord<'k> {
    pub(super) fn load(parts: &mut Parts<'_>, user: &User, record: RecordId, key: &'k Bytes) -> Result<Option<Self>> {
        let Parts { draft, writes, merges, .. } = parts;
        merges.join_changed(draft, writes)?;

        let Some(vtable) = draft.program().catalog().record(record) else { return Ok(None) };
        let Some((stored, write)) = stored_value(draft.rows(), record, key)?.zip(draft.current(record, key)?) else {
            return Ok(None);
        };
        let Some((fields, generation)) = vtable.merged.zip(write.generation) else { return Ok(None) };
        if !user.is_trusted() && !user.may_read(record, &as_written(draft.rows(), record, vtable, key, stored.clone())?)
        {
            return Ok(None);
        }

        let join = merges.take_join(draft, writes.folds(), fields, record, key, generation)?;
        Ok(Some(OpenRecord { record, key, stored, write, join }))
    }

    /// Keeps the join for the next call. It must be unchanged.
    pub(super) fn close(self, parts: &mut Parts<'_>) {
        parts.merges.put_join(self.record, self.key, self.join);
    }

    /// Changes the contribution of this copy in memory. Returns its author next to the result of `change`.
    pub(super) fn change<T>(
        &mut self,
        parts: &mut Parts<'_>,
        change: impl FnOnce(&mut JoinedFields, OwnWrite) -> Result<T, String>,
    ) -> Result<Result<(WritePosition, T), Refusal>> {
        let OpenRecord { record, key, .. } = *self;
        let role = parts.writes.scopes().role();
        if let Some(refusal) = refuse_unread(&parts.draft, role, record, key, Some(&self.write))? {
            return Ok(Err(refusal));
        }

        let (writer, sequence) = next_author(parts, record, key, self.join.generation, &self.join.verdict)?;
        let change = |join: &mut Join| change(&mut join.fields, OwnWrite { writer: writer.0, sequence });
        Ok(match self.join.change(parts.draft.rows(), record, key, writer, change)? {
            Ok(changed) => Ok(((writer, sequence), changed)),
            Err(reason) => Err(Refusal::undecodable(record, reason)),
        })
    }

    /// Stores that contribution, unless `check` refuses the new value of the record. Returns that value.
    pub(super) fn store(
        self,
        parts: &mut Parts<'_>,
        user: &User,
        author: WritePosition,
        changes: Bytes,
        check: impl FnOnce(&Bytes) -> Result<(), Refusal>,
    ) -> Result<Result<Bytes, Refusal>> {
        let OpenRecord { record, key, stored, write, mut join } = self;
        let draft = &parts.draft;
        let content = read_content(draft.rows(), record, key, &write)?;
        let plain = value_to_read(draft, record, key, content.value().ok_or_else(damaged)?)?;
        let value = check_size(Some(&changes)).and_then(|()| join.fields.value(&plain));
        let value = match value.and_then(|value| check_growth(Some(&stored), &value).map(|()| value)) {
            Ok(value) => value,
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        if !user.may_change(draft, (record, key), Some(&stored), Some(&value)) {
            return Ok(Err(Refusal::NotAllowed { record }));
        }

        let (row_changes, outcome) = draft.changes_of(&Write::Put { record, value })?;
        let after = row_changes.change.as_ref().and_then(|change| change.after.clone()).unwrap_or(stored);
        if let Err(refusal) = outcome.and_then(|_| check(&after)) {
            return Ok(Err(refusal));
        }

        join.note_change(author.0, changes.len());
        let effect = Effect { changes: row_changes, original: write.original, stuck: None };
        store_contribution(parts, record, key, author, Contribution { generation: join.generation, changes }, effect)?;
        parts.merges.put_join(record, key, join);
        Ok(Ok(after))
    }
}

/// Undoes the changes of a write of this copy to the merged fields.
pub(crate) fn withdraw_changes(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    inverse: &Inverse,
) -> Result<Result<(), Refusal>> {
    let user = User::default();
    let Some(mut open) = OpenRecord::load(parts, &user, record, key)? else { return Ok(Ok(())) };
    match open.change(parts, |fields, write| fields.withdraw(inverse, write))? {
        Ok((author, changes)) => Ok(open.store(parts, &user, author, changes, |_| Ok(()))?.map(drop)),
        Err(refusal) => Ok(Err(refusal)),
    }
}
