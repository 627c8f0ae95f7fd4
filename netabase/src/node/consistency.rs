//! Refuses a program that has changed the consistency of a record type, in a directory that does not list the
//! consistencies: one of an earlier release, a restored one, or one of a private network. `bind_schema` checks the others.
//!
//! Each consistency has a store of its own. A record type is refused if only the other store has records of it. If both have
//! some, an earlier release has accepted the change, and the program has worked since then.

use std::sync::Arc;

use crate::directory::{Directory, Disk, REDB};
use crate::error::Result;
#[cfg(feature = "paxos")]
use crate::machine::stored_consistencies;
use crate::machine::{has_records, other_consistency};
use crate::memory::Memory;
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{RedbEngine, Store, StoreError};

/// Checks the directory of a member of a cluster.
#[cfg(feature = "paxos")]
pub(super) fn check_member(disk: &dyn Disk, replicated: &Store, catalog: &Catalog) -> Result<()> {
    let listed = stored_consistencies(replicated)?;
    let unlisted: Vec<_> = catalog.records().filter(|(record, _)| !listed.contains_key(record)).collect();
    if unlisted.is_empty() || !catalog.has_types() { Ok(()) } else { check(disk, Some(replicated), unlisted) }
}

/// Checks the directory of a node of a private network, which may have belonged to a cluster.
pub(crate) fn check_private_node(directory: &Directory, catalog: &Catalog) -> Result<()> {
    let path = directory.file(REDB);
    if !path.exists() {
        return Ok(());
    }
    let replicated = Store::open(Arc::new(
        RedbEngine::open_file(&path, &Memory::default(), directory.encryption()).map_err(StoreError::into_error)?,
    ))?;
    check(directory, Some(&replicated), catalog.records().collect())
}

pub(super) fn check(
    disk: &dyn Disk,
    replicated: Option<&Store>,
    records: Vec<(RecordId, &RecordVtable)>,
) -> Result<()> {
    let eventual = disk.has_eventual_store().then(|| Store::open(disk.open_eventual_store()?)).transpose()?;
    for (record, vtable) in records {
        let has = |store: Option<&Store>| store.map_or(Ok(false), |store| has_records(&store.view(), record));
        let (declared, other) =
            if vtable.eventual { (eventual.as_ref(), replicated) } else { (replicated, eventual.as_ref()) };
        if has(other)? && !has(declared)? {
            return Err(other_consistency(vtable));
        }
    }
    Ok(())
}
