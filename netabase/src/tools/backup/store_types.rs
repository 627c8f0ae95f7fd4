//! Finds the record types with which a tool restores the file of a `Store`.

use std::path::Path;

use crate::backup::StoreFile;
use crate::error::{Error, Result};
use crate::machine::{Versions, has_records, stored_consistencies, stored_descriptor};
use crate::schema::{Catalog, Descriptor, RecordId};
use crate::storage::Store;

/// Returns the types of the last program that has opened the store. Fails if the restore needs the Rust types.
pub(super) fn catalog_of(file: &StoreFile, path: &Path) -> Result<Catalog> {
    let needs_program = |cause: &str| Error::InvalidCall {
        call: "restore",
        reason: format!("`{}` {cause}: call `Netabase::restore` in a program with its record types", path.display()),
    };
    let store = Store::open_for_reading(file.engine())?;

    let last_program = stored_consistencies(&store)?;
    if last_program.is_empty() {
        return Err(needs_program("is from an early release"));
    }

    let view = store.view();
    let mut in_use = Vec::new();
    let mut eventual = Vec::new();
    for definition in stored_descriptor(&store)?.iter().flat_map(Descriptor::records) {
        let name = &definition.name;
        let record = RecordId::named(name);
        match (last_program.get(&record).copied(), has_records(&view, record)?) {
            (None, false) => continue,
            (None, true) => {
                return Err(needs_program(&format!("has records of `{name}`, which its last program lacks")));
            }
            (Some(true), true) => return Err(needs_program(&format!("has eventually consistent records of `{name}`"))),
            (Some(true), false) => eventual.push(record),
            (Some(false), _) => {}
        }
        in_use.push(definition.clone());
    }

    let versions = Versions::load(&view)?;
    let descriptor = Descriptor::new(in_use).only_active(|name| versions.active(RecordId::named(name)));
    Ok(Catalog::described(descriptor, &eventual))
}
