//! Upgrades a [`Store`] to the program that opens it: first in a rehearsal, and then for good.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{RECORD_BYTES_MAX, Store, Writer};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::machine::{
    Branch, LocalUpgrade, Migrator, Preparer, Progress, Rehearsal, Rehearsals, Room, StepRun, Versions, WriteRules,
    bind_standalone, is_upgrade_pending, stored_descriptor,
};
use crate::migrations::{Migrations, StepList};
use crate::schema::{Catalog, Descriptor, Schema};
use crate::storage::{self, StoreKind, View, free_bytes_in};

/// The rounds of an upgrade share a disk sync until they take this much memory. A crash only repeats their work.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;
/// Room for the pages that even a small commit copies.
const RESERVED_BYTES: u64 = 1 << 20;

impl<S: Schema> Store<S> {
    /// Like [`open`](Self::open), and first runs the migration steps that this store has not finished.
    ///
    /// # Errors
    /// [`Error::MigrationFailed`](crate::Error::MigrationFailed) names a step that has failed in the rehearsal. The previous
    /// program still opens the store then. Otherwise as for [`open`](Self::open).
    pub fn open_with_migrations(path: impl AsRef<Path>, kind: StoreKind, migrations: Migrations<S>) -> Result<Self> {
        Store::options().migrations(migrations).open(path, kind)
    }
}

/// Fails if the upgrade would. Changes no file.
pub(super) fn rehearse(view: View, catalog: &Catalog, steps: &StepList, folder: Option<PathBuf>) -> Result<()> {
    if !is_upgrade_pending(catalog, &Versions::load(&view)?) {
        return Ok(());
    }
    let mut branch = Branch::of(view)?;
    bind_standalone(&mut branch.store, catalog, &catalog.founding_versions())?;

    let migrator = migrator(&branch.store, catalog, steps)?;
    let room = Room {
        free_bytes: Box::new(move || free_bytes_in(folder.as_deref()?)),
        reserved_bytes: RESERVED_BYTES,
        other_growth_bytes: 0,
    };
    let mut rehearsal = Rehearsal::new(branch, migrator, preparer(catalog), room)?;
    loop {
        if let Some(verdict) = rehearsal.advance()? {
            return verdict.into_result();
        }
    }
}

/// Runs the pending migration steps, and converts every record type to its newest version.
pub(super) fn to_newest(
    writer: &mut Writer,
    catalog: &Catalog,
    steps: &StepList,
    versions: Versions,
) -> Result<Versions> {
    let mut upgrade = LocalUpgrade::new(migrator(&writer.store, catalog, steps)?, preparer(catalog), versions);
    let failure = loop {
        match upgrade.advance(&mut writer.store, StepRun::Retry)? {
            Progress::Continues => {}
            Progress::Ended => break upgrade.refusal(),
            Progress::StepFailed(failure) => break Some(failure.to_error()),
        }
        if writer.store.unflushed().memory >= batch_size(UNSYNCED_BYTES_MAX) {
            writer.flush()?;
        }
    };

    writer.flush()?;
    failure.map_or(Ok(upgrade.into_versions()), Err)
}

/// Returns the record types of the program, and those that only the store has.
pub(super) fn whole_schema(store: &storage::Store, catalog: &Catalog) -> Result<Descriptor> {
    Ok(catalog.descriptor().clone().merged(stored_descriptor(store)?.as_ref()))
}

fn migrator(store: &storage::Store, catalog: &Catalog, steps: &StepList) -> Result<Arc<Migrator>> {
    let rules = WriteRules::new(catalog).with_references_of(&whole_schema(store, catalog)?);
    Ok(Arc::new(Migrator::new(catalog, rules, &steps.steps, RECORD_BYTES_MAX)))
}

fn preparer(catalog: &Catalog) -> Preparer {
    Preparer::new(catalog, RECORD_BYTES_MAX, false, Rehearsals::Unneeded)
}
