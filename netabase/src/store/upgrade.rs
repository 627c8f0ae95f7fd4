//! Upgrades a [`Store`](super::Store) to the program that opens it, in the same steps as a cluster.

use std::collections::HashSet;

use super::{RECORD_BYTES_MAX, Writer};
use crate::error::Result;
use crate::machine::{Preparer, Versions, WriteRules, clean_up_standalone, next_standalone_clean_up, prepare};
use crate::schema::Catalog;

/// Converts every record type to its newest version. If a record prevents that, the old versions stay in use until the store is
/// opened again.
pub(super) fn to_newest(
    writer: &mut Writer,
    catalog: &Catalog,
    write_rules: &WriteRules,
    mut versions: Versions,
) -> Result<Versions> {
    let mut preparer = Preparer::new(catalog, RECORD_BYTES_MAX, false);
    let mut walked = HashSet::new();
    loop {
        let command = preparer.next(&writer.store.view(), catalog, false)?;
        let round = writer.store.applied() + 1;
        let mut draft = writer.store.draft();
        if let Some(command) = command {
            prepare(catalog, catalog, &mut versions, &mut draft, &command, round)?;
            walked.clear();
        } else if let Some(record) = next_standalone_clean_up(catalog, &versions, &walked) {
            if clean_up_standalone((catalog, write_rules), &mut versions, &mut draft, record)? {
                walked.insert(record);
            }
        } else {
            return Ok(versions);
        }
        draft.install(round)?;
        writer.flush()?;
    }
}
