//! The writers of scopes. A copy writes to each scope as another writer, so that sequences reveal nothing about other scopes.
//!
//! The first write of such a writer is its *declaration*: a tombstone that is never dropped, whose key has the scope and the
//! writer. So all nodes pass it on, also those whose program has no scopes, and the declarations of a scope are one range.
//!
//! Invariants:
//! - All other writes of a declared writer are in its scope.
//! - A member repeats each write to a scope whose writer is not declared: one from a program without `scope`.
//! - The writers of a device are not declared, and in no vector. Their stored writes are the unsent ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Batch;
use super::effect::Effect;
use super::pages::read_content;
use super::stored::{contribution_at, damaged};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Timestamp, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::RecordId;
use crate::storage::Rows;

/// What a copy does for scopes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyRole {
    /// It has all records: a node of a private network, or a client without scopes.
    #[default]
    Peer,
    /// It has all records, and serves devices.
    Member,
    /// It has only the scopes to which it subscribes.
    Device,
}

#[derive(Default)]
pub(super) struct ScopeWriters {
    role: CopyRole,
    declared: BTreeMap<WriterId, ScopeId>,
    /// The writer of this start for each scope.
    own: BTreeMap<ScopeId, WriterId>,
    /// The last sequence of each writer of this start, on a device.
    device_sequences: BTreeMap<WriterId, u64>,
    /// The scopes whose vectors have grown, on a member.
    changed: BTreeSet<ScopeId>,
}

/// Returns the declarations whose key begins with these bytes.
pub(super) fn declarations(rows: &dyn Rows, prefix: &[u8]) -> Result<Vec<(ScopeId, WriterId)>> {
    let mut declarations = Vec::new();
    for row in rows.scan_prefix(&layout::timestamp_key(RecordId::SCOPES, prefix))? {
        let (_, key) = layout::split_timestamp_key(&row?.0).ok_or_else(damaged)?;
        declarations.extend(layout::split_declaration_key(&key));
    }
    Ok(declarations)
}

impl ScopeWriters {
    pub(super) fn load(rows: &dyn Rows) -> Result<Self> {
        let declared = declarations(rows, &[])?.into_iter().map(|(scope, writer)| (writer, scope)).collect();
        Ok(ScopeWriters { declared, ..ScopeWriters::default() })
    }

    pub(super) fn role(&self) -> CopyRole {
        self.role
    }

    pub(super) fn set_role(&mut self, role: CopyRole) {
        self.role = role;
    }

    /// Must be called for each stored row. Returns the scope of its writer.
    pub(super) fn note_stored(&mut self, row: &Row) -> Option<ScopeId> {
        if row.record == RecordId::SCOPES {
            self.declared.extend(layout::split_declaration_key(&row.key).map(|(scope, writer)| (writer, scope)));
        }
        self.declared.get(&row.timestamp.writer).copied()
    }

    pub(super) fn note_raised(&mut self, writer: WriterId) {
        self.changed.extend(self.declared.get(&writer).filter(|_| self.role == CopyRole::Member));
    }

    /// Returns the scopes whose vectors have grown. Until that is durable, the next call returns them again.
    pub(super) fn take_changed(&mut self, is_durable: bool) -> BTreeSet<ScopeId> {
        if is_durable { std::mem::take(&mut self.changed) } else { self.changed.clone() }
    }

    /// Lets the next write to a scope begin a new writer.
    pub(super) fn retire(&mut self, scope: ScopeId) {
        self.own.remove(&scope).and_then(|writer| self.device_sequences.remove(&writer));
    }
}

impl Batch<'_> {
    /// Returns the scope of a record. `None` if its type has no scopes in this program.
    pub(super) fn scope_of(&self, record: RecordId, key: &[u8]) -> Option<ScopeId> {
        self.catalog.record(record)?.scope_of(key).map(ScopeId::of)
    }

    /// Returns whether this is a writer of this start that other nodes know.
    pub(super) fn is_own(&self, writer: WriterId) -> bool {
        let own = self.scopes.declared.get(&writer).and_then(|scope| self.scopes.own.get(scope));
        writer == self.writer || own == Some(&writer)
    }

    /// Returns the number of the next write of this copy to a key.
    pub(super) fn next_position(&mut self, record: RecordId, key: &[u8]) -> Result<WritePosition> {
        let writer = match self.scope_of(record, key).map(|scope| (scope, self.scopes.own.get(&scope))) {
            Some((_, Some(writer))) => *writer,
            Some((scope, None)) => self.begin_writer(scope)?,
            None => self.writer,
        };
        let last = self.scopes.device_sequences.get(&writer).copied().unwrap_or_else(|| self.vector.get(writer));
        Ok((writer, last + 1))
    }

    /// Records that the write with the next number is stored.
    pub(super) fn count_own(&mut self, (writer, sequence): WritePosition) {
        match self.scopes.device_sequences.get_mut(&writer) {
            Some(last) => *last = sequence,
            None => _ = self.raise(writer, sequence),
        }
    }

    fn begin_writer(&mut self, scope: ScopeId) -> Result<WriterId> {
        let secret = WriterSecret::new();
        let writer = secret.writer(scope);
        if self.scopes.role != CopyRole::Device {
            return self.declare(scope, writer).map(|()| writer);
        }
        self.scopes.own.insert(scope, writer);
        self.scopes.device_sequences.insert(writer, 0);
        self.add_secret(scope, secret).map(|()| writer)
    }

    /// Lets a new writer make the next writes of this node to a scope.
    fn declare(&mut self, scope: ScopeId, writer: WriterId) -> Result<()> {
        self.scopes.own.insert(scope, writer);
        let timestamp = Timestamp { time: self.next_time(RecordId::SCOPES, None), writer };
        let key = layout::declaration_key(scope, writer);
        self.store_own(Row::new(RecordId::SCOPES, key, timestamp, 1, Content::Removal), Effect::default())
    }

    /// Returns whether this copy is a member, and devices would not get the writes of this writer to this record.
    fn is_outside_scope(&self, record: RecordId, key: &[u8], writer: WriterId) -> bool {
        self.scopes.role == CopyRole::Member
            && !self.scopes.declared.contains_key(&writer)
            && self.scope_of(record, key).is_some()
    }

    /// Repeats the stored write at this position if devices would not get it.
    pub(super) fn move_into_scope(&mut self, record: RecordId, key: &Bytes, position: WritePosition) -> Result<()> {
        if !self.is_outside_scope(record, key, position.0) {
            return Ok(());
        }
        let Some(write) = self.current(record, key)?.filter(|write| write.position() == position) else {
            return contribution_at(&self.draft, position, record, key)?.map_or(Ok(()), |row| self.relay(row));
        };
        // At the same time, the greater writer wins. A later time could beat the next write of the first writer.
        let scope = self.scope_of(record, key).ok_or_else(damaged)?;
        if self.scopes.own.get(&scope).is_none_or(|own| *own <= position.0) {
            self.declare(scope, position.0.any_greater())?;
        }
        let time = write.timestamp.time;
        let content = read_content(&self.draft, record, key, &write)?;
        self.repeat((record, key), write, time, content)
    }

    /// The same for all writes to a record. Returns whether it has replaced `write`, the current one.
    pub(super) fn move_record_into_scope(
        &mut self,
        record: RecordId,
        key: &Bytes,
        write: &CurrentWrite,
    ) -> Result<bool> {
        let vtable = self.catalog.record(record).filter(|_| self.scopes.role == CopyRole::Member);
        if vtable.is_some_and(|vtable| vtable.scope.is_some() && vtable.merged.is_some()) {
            for row in self.contribution_rows(record, key)? {
                self.move_into_scope(record, key, row.position())?;
            }
        }
        let is_outside = self.is_outside_scope(record, key, write.timestamp.writer);
        self.move_into_scope(record, key, write.position()).map(|()| is_outside)
    }

    /// Stores a contribution of another author as the next write of this member. The join of its record must have it.
    pub(super) fn relay(&mut self, row: Row) -> Result<()> {
        let author = Some(row.author());
        let row = Row { author, ..self.next_row(row.record, row.key, HybridTime::default(), row.content)? };
        self.store_own(row, Effect::default())
    }
}
