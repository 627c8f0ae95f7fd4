//! Upgrades a [`Store`] to the program that opens it, in the same steps as a cluster.

use std::collections::HashSet;
use std::path::Path;

use super::{RECORD_BYTES_MAX, Store, Writer};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::machine::{
    Migrator, Preparer, Stage, Versions, WriteRules, clean_up_standalone, migrate, next_standalone_clean_up, prepare,
};
use crate::migrations::Migrations;
use crate::schema::{Catalog, Schema};
use crate::storage::StoreKind;

/// The rounds of an upgrade share a disk sync until they take this much memory. A crash only repeats their work.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

impl<S: Schema> Store<S> {
    /// Like [`open`](Self::open), and first runs the migration steps that this store has not finished.
    ///
    /// # Errors
    /// [`Error::MigrationFailed`](crate::Error::MigrationFailed) names a step that has failed. Otherwise as for [`open`](Self::open).
    pub fn open_with_migrations(path: impl AsRef<Path>, kind: StoreKind, migrations: Migrations<S>) -> Result<Self> {
        Store::options().migrations(migrations).open(path, kind)
    }
}

/// Runs the pending migration steps, and converts every record type to its newest version. If a record prevents that, the old
/// versions stay in use until the store is opened again. With pending steps, that is an error.
pub(super) fn to_newest(
    writer: &mut Writer,
    catalog: &Catalog,
    write_rules: &WriteRules,
    migrator: &Migrator,
    mut versions: Versions,
) -> Result<Versions> {
    let mut preparer = Preparer::new(catalog, RECORD_BYTES_MAX, false);
    let mut walked = HashSet::new();
    loop {
        let command = preparer.next(&writer.store.view(), catalog, false)?;
        let batch = if command.is_none() { migrator.next(&writer.store.view(), true)? } else { None };

        let round = writer.store.applied() + 1;
        let mut draft = writer.store.draft();
        if let Some(command) = command {
            prepare(catalog, catalog, &mut versions, &mut draft, &command, round)?;
            walked.clear();
        } else if let Some(batch) = &batch {
            let outcome = migrate(catalog, write_rules, &mut versions, &mut draft, batch, round)?;
            outcome.map_err(|refusal| refusal.into_error(catalog))?;
        } else if let Some(record) = next_standalone_clean_up(catalog, &versions, &walked) {
            if clean_up_standalone((catalog, write_rules), &mut versions, &mut draft, record)? {
                walked.insert(record);
            }
        } else {
            break;
        }
        draft.install(round)?;

        if let Some(failure) = batch.as_ref().and_then(|batch| batch.failure()) {
            writer.flush()?;
            return Err(failure.to_error());
        }
        if writer.store.unflushed().memory >= batch_size(UNSYNCED_BYTES_MAX) {
            writer.flush()?;
        }
    }

    writer.flush()?;
    Stage::check_not_blocked(catalog, &versions)?;
    Ok(versions)
}
