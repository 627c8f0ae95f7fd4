//! A record type keeps its name and its consistency. Both decide where its rows are, so a program that changes one of them
//! would start with an empty type, and the old records would seem lost.

use std::collections::BTreeMap;

use crate::Error;
use crate::schema::{Catalog, Descriptor, RecordId, RecordVtable, codec};
use crate::storage::{Rows, Store, StoreError, layout};

use super::versions::{RoundSource, Versions};

/// Whether each record type is eventually consistent.
pub type Consistencies = BTreeMap<RecordId, bool>;

/// Returns an error if the program seems to have renamed a record type: it lacks one with records, and has one that the store has
/// never had. Either alone is normal, since a program may use only some record types of a store.
pub(super) fn check_names(
    rows: &dyn Rows,
    catalog: &Catalog,
    (stored, versions, last_program): (&Descriptor, &Versions, &Consistencies),
    round_source: RoundSource,
) -> Result<(), Error> {
    let is_known = |name: &str| stored.records().iter().any(|known| known.name == name);
    let is_new = |vtable: &&RecordVtable| !vtable.retired && !is_known(vtable.name);
    let new: Vec<_> = catalog.records().map(|(_, vtable)| vtable).filter(is_new).map(|vtable| vtable.name).collect();
    if new.is_empty() {
        return Ok(());
    }
    for name in stored.records().iter().map(|known| &known.name) {
        let record = RecordId::named(name);
        // The records of a node may also be in its log, or on other nodes.
        let is_used =
            versions.get(record).is_some() && (round_source == RoundSource::Node || has_records(rows, record)?);
        // A `Store` keeps the versions of a type that its programs have dropped long ago.
        let was_dropped =
            round_source == RoundSource::Standalone && !last_program.is_empty() && !last_program.contains_key(&record);
        if !is_used || was_dropped || catalog.record(record).is_some() {
            continue;
        }
        let otherwise = match round_source {
            RoundSource::Node => format!("keep `{name}` in the schema"),
            RoundSource::Standalone | RoundSource::Eventual => {
                format!("open the data once with a schema that has both `{name}` and the new record types")
            }
        };
        return Err(Error::SchemaMismatch {
            ours: format!("one without `{name}`, and with the new `{}`", new.join("`, `")),
            theirs: format!(
                "one with records of `{name}`; if you renamed that struct, write `#[netabase(name = \"{name}\")]` on it; \
                 otherwise {otherwise}"
            ),
        });
    }
    Ok(())
}

/// Returns whether there is at least one record of this type.
pub fn has_records(rows: &dyn Rows, record: RecordId) -> Result<bool, Error> {
    Ok(rows.scan_prefix(&layout::record_prefix(record))?.next().transpose()?.is_some())
}

/// Returns the consistencies of the last program that opened this store, or those of the cluster of a client's copy.
/// Empty if an earlier release wrote the store, and after a restore.
pub fn stored_consistencies(store: &Store) -> Result<Consistencies, Error> {
    let Some(row) = store.meta(layout::META_CONSISTENCY)? else { return Ok(Consistencies::new()) };
    codec::decode(&row)
        .map_err(|error| StoreError::Damaged(format!("the stored schema cannot be decoded: {error}")).into_error())
}

pub fn consistencies(catalog: &Catalog) -> Consistencies {
    catalog.records().map(|(record, vtable)| (record, vtable.eventual)).collect()
}

/// Returns the first record type of the program that has another consistency in `theirs`.
pub fn with_other_consistency(catalog: &Catalog, theirs: &Consistencies) -> Option<&'static RecordVtable> {
    catalog.records().find(|(record, vtable)| theirs.get(record) == Some(&!vtable.eventual)).map(|(_, vtable)| vtable)
}

/// Returns the error for a record type that has the other consistency in the data, or at a peer.
pub fn other_consistency(vtable: &RecordVtable) -> Error {
    let name = vtable.name;
    let (ours, theirs) = if vtable.eventual { ("with", "without") } else { ("without", "with") };
    Error::SchemaMismatch {
        ours: format!("`{name}` {ours} `consistency = \"eventual\"`"),
        theirs: format!(
            "`{name}` {theirs} it; a record type keeps its consistency, so undo that change, add a record type with another \
             name and the new consistency, and copy the records to it in your program (migration steps take only agreed types)"
        ),
    }
}
