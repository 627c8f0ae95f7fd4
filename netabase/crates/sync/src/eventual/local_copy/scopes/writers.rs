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

use super::sizes::ScopeSizes;
use super::waiting::WaitingRows;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Row, WriterId};
use crate::eventual::scopes::ScopeId;
use crate::schema::RecordId;
use crate::storage::{Change, Rows};

/// What a copy does for scopes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CopyRole {
    /// It has all records: a node of a private network, or a client without scopes.
    #[default]
    Peer,
    /// It has all records, and serves devices.
    Member,
    /// It has only the scopes to which it subscribes.
    Device,
}

/// Returns the declarations whose key begins with these bytes.
pub(crate) fn declarations(rows: &dyn Rows, prefix: &[u8]) -> Result<Vec<(ScopeId, WriterId)>> {
    let mut declarations = Vec::new();
    for row in rows.scan_prefix(&layout::timestamp_key(RecordId::SCOPES, prefix))? {
        let (_, key) = layout::split_timestamp_key(&row?.0).ok_or_else(damaged)?;
        declarations.extend(layout::split_declaration_key(&key));
    }
    Ok(declarations)
}

/// The scope of each declared writer, and what the writes of these writers have changed.
#[derive(Default)]
pub(crate) struct Scopes {
    role: CopyRole,
    declared: BTreeMap<WriterId, ScopeId>,
    /// The scopes whose vectors have grown, on a member.
    changed: BTreeSet<ScopeId>,
    sizes: ScopeSizes,
    waiting: WaitingRows,
}

impl Scopes {
    pub(crate) fn load(rows: &dyn Rows) -> Result<Self> {
        let declared = declarations(rows, &[])?.into_iter().map(|(scope, writer)| (writer, scope)).collect();
        Ok(Scopes { declared, ..Scopes::default() })
    }

    pub(crate) fn role(&self) -> CopyRole {
        self.role
    }

    pub(crate) fn set_role(&mut self, role: CopyRole) {
        self.role = role;
    }

    /// Returns the scope that a writer has declared.
    pub(crate) fn of_writer(&self, writer: WriterId) -> Option<ScopeId> {
        self.declared.get(&writer).copied()
    }

    /// Returns whether this copy is a member, and devices would not get the writes of this writer to this record.
    pub(crate) fn is_outside(&self, program: &Program, record: RecordId, key: &[u8], writer: WriterId) -> bool {
        self.role == CopyRole::Member && !self.declared.contains_key(&writer) && program.scope_of(record, key).is_some()
    }

    pub(crate) fn sizes_mut(&mut self) -> &mut ScopeSizes {
        &mut self.sizes
    }

    pub(crate) fn waiting_mut(&mut self) -> &mut WaitingRows {
        &mut self.waiting
    }

    /// Must be called for each stored row, with the change to its record.
    pub(crate) fn note_stored(&mut self, row: &Row, change: Option<&Change>) {
        if row.record == RecordId::SCOPES {
            self.declared.extend(layout::split_declaration_key(&row.key).map(|(scope, writer)| (writer, scope)));
        }

        if let Some(scope) = self.of_writer(row.timestamp.writer) {
            self.sizes.note_stored(scope, row, change);
        }
    }

    pub(crate) fn note_raised(&mut self, writer: WriterId) {
        self.changed.extend(self.declared.get(&writer).filter(|_| self.role == CopyRole::Member));
    }

    /// Returns the scopes whose vectors have grown. Until that is durable, the next call returns them again.
    pub(crate) fn take_changed(&mut self, is_durable: bool) -> BTreeSet<ScopeId> {
        if is_durable { std::mem::take(&mut self.changed) } else { self.changed.clone() }
    }
}
