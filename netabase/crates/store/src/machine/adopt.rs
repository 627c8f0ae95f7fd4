//! Makes the rows of a `Store` the replicated state of a new cluster. Both have the same format, so indexes, counters, versions and
//! finished migration steps are copied as they are.
//!
//! ```text
//!                                  Store              node
//! eventually consistent records    among the others   in another store
//! a type that the program lacks    stays in use       is refused, so it is dropped here if it has no records
//! protocol level                   none               that of this program, whose rules the `Store` has followed
//! ```

use super::identity::has_records;
use super::schema::stored_descriptor;
use super::versions::{RoundSource, StoredVersions, Versions};
use crate::Error;
use crate::command::RECORD_BYTES_CEILING;
use crate::level::Level;
use crate::schema::{Catalog, RecordId};
use crate::storage::{Engine, Store, StoreError, layout};

/// Fills an empty engine with the replicated state, and returns its round. That is never 0, so other nodes begin with a snapshot.
pub fn adopt_standalone(
    store: &Store,
    catalog: &Catalog,
    engine: &dyn Engine,
    should_continue: &dyn Fn() -> bool,
) -> Result<u64, Error> {
    let view = store.view();
    let versions = Versions::load(&view)?;
    check_upgraded(store, catalog, &versions)?;

    let eventual = catalog.records().filter(|(_, vtable)| vtable.eventual);
    let left_out = Vec::from_iter(eventual.flat_map(|(id, _)| [layout::record_prefix(id), layout::indexes_prefix(id)]));
    let round = view.copy_into(engine, |key, value| {
        if !should_continue() {
            return Err(Error::ShutDown);
        }
        check_size(catalog, key, value)?;
        Ok(!left_out.iter().any(|prefix| key.starts_with(prefix)))
    })?;

    let mut rows = Vec::new();
    for (record, _) in versions.stored() {
        if catalog.record(record).is_none() && !has_records(&view, record)? {
            rows.push((layout::version_key(record), None));
        }
    }
    let (level_key, level) = StoredVersions::new(Level::NEWEST.number()).row(RecordId::LEVEL)?;
    rows.push((level_key, Some(level)));
    rows.push((layout::meta_key(layout::META_ROUND_SOURCE), Some(RoundSource::Node.name().into())));
    engine.write(&mut rows.into_iter(), true).map_err(StoreError::into_error)?;
    Ok(round)
}

/// Refuses another schema, and an upgrade that only the `Store` can make.
fn check_upgraded(store: &Store, catalog: &Catalog, versions: &Versions) -> Result<(), Error> {
    if let Some(stored) = stored_descriptor(store)? {
        catalog.check_stored(&stored)?;
    }

    let remedy = "open it with your program, correct the records or the step that prevent the upgrade, if any, and open it again";
    if versions.preparation().is_some() || versions.migration().is_some() {
        return Err(refused(format!("the `Store` has not finished an upgrade: {remedy}")));
    }

    // These records become new writes, which have the version of their program.
    for (record, vtable) in catalog.records().filter(|(_, vtable)| vtable.eventual) {
        let is_older = versions.get(record).is_some_and(|stored| stored.floor < vtable.version);
        if is_older && has_records(&store.view(), record)? {
            return Err(refused(format!("the `Store` has an earlier version of `{}`: {remedy}", vtable.name)));
        }
    }
    Ok(())
}

/// Refuses a record that fits into no message between nodes.
fn check_size(catalog: &Catalog, row_key: &[u8], row: &[u8]) -> Result<(), Error> {
    if row.len() > RECORD_BYTES_CEILING
        && let Some((_, vtable)) = catalog.records().find(|(id, _)| row_key.starts_with(&layout::record_prefix(*id)))
    {
        return Err(refused(format!(
            "a `{}` in the `Store` has {} bytes, and a node accepts at most {RECORD_BYTES_CEILING}: split or remove it",
            vtable.name,
            row.len()
        )));
    }
    Ok(())
}

fn refused(reason: String) -> Error {
    Error::InvalidCall { call: "restore", reason }
}
