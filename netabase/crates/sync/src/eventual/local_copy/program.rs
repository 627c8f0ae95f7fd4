//! The record types of this program, and what follows from them for a copy. Nothing here changes while the copy is open.

use bytes::Bytes;

use crate::command::{Outcome, Write};
use crate::error::Result;
use crate::eventual::row::CurrentWrite;
use crate::eventual::scopes::ScopeId;
use crate::machine::{Versions, WriteRules};
use crate::schema::merge::{JoinedFields, NewMergedFields, SeparateFields, record_hash};
use crate::schema::{Catalog, RecordId, ValueVersion};
use crate::storage::{Rows, WriteSet};

pub(super) struct Program {
    catalog: Catalog,
    write_rules: WriteRules,
    versions: Versions,
    record_bytes_max: usize,
}

impl Program {
    pub(super) fn new(catalog: &Catalog, record_bytes_max: usize) -> Self {
        Program {
            catalog: catalog.clone(),
            write_rules: WriteRules::new(catalog),
            versions: Versions::of_program(catalog),
            record_bytes_max,
        }
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the size above which a record of another node is refused.
    pub(super) fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    /// Returns the key that a write changes. `None` if the write is invalid.
    pub(super) fn key_of(&self, write: &Write) -> Option<Bytes> {
        self.write_rules.key(write)
    }

    /// Returns what a write would do to the record rows and the index rows.
    pub(super) fn changes_of(&self, rows: &dyn Rows, write: &Write, round: u64) -> Result<(WriteSet, Outcome)> {
        self.write_rules.apply(rows, &self.versions, write, round)
    }

    /// Returns the merged fields of a record type. `None` if it has none.
    pub(super) fn merged_fields(&self, record: RecordId) -> Option<NewMergedFields> {
        self.catalog.record(record)?.merged
    }

    pub(super) fn separate_fields(&self, record: RecordId) -> Option<SeparateFields> {
        self.catalog.record(record)?.separate
    }

    /// Returns whether a record type has no merged fields, and `merge_fields = false`.
    pub(super) fn is_written_whole(&self, record: RecordId) -> bool {
        self.merged_fields(record).is_none() && self.separate_fields(record).is_none()
    }

    /// Returns a value that can be decoded: these plain fields, and empty merged ones if the record type has any.
    pub(super) fn with_merged_fields(&self, record: RecordId, plain: &Bytes) -> Option<Bytes> {
        self.merged_fields(record).map_or(Some(plain.clone()), |fields| JoinedFields::new(fields).value(plain).ok())
    }

    /// Returns `None` for an unknown record type.
    pub(super) fn record_hash(&self, record: RecordId, key: &[u8]) -> Option<u64> {
        Some(record_hash(self.catalog.record(record)?.name, key))
    }

    /// Returns the scope of a record. `None` if its type has no scopes in this program.
    pub(super) fn scope_of(&self, record: RecordId, key: &[u8]) -> Option<ScopeId> {
        self.catalog.record(record)?.scope_of(key).map(ScopeId::of)
    }

    /// Returns whether this program has the record type, but only earlier versions than that of a value.
    pub(super) fn has_later_version(&self, record: RecordId, value: &[u8]) -> bool {
        self.catalog.record(record).is_some_and(|vtable| ValueVersion::of(value) > vtable.version)
    }

    /// The same for the value of a stored write.
    pub(super) fn is_too_new(&self, record: RecordId, write: &CurrentWrite) -> bool {
        write.original.as_ref().is_some_and(|written| self.has_later_version(record, written))
    }

    /// Whether this program does not know the record type or the version of a value, or would lose a part of it.
    pub(super) fn needs_other_program(&self, record: RecordId, value: Option<&Bytes>) -> bool {
        let known = self.catalog.record(record);
        let is_unknown = |value: &Bytes| {
            known.is_none_or(|known| {
                (!value.is_empty() && known.of_value(value).is_none()) || known.check_foreign(value).is_err()
            })
        };
        value.is_some_and(is_unknown)
    }
}
