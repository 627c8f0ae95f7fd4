//! The options with which a [`Store`] is opened.

use std::fmt;
use std::path::Path;

use super::{Store, open};
use crate::error::{ErrorInternal as _, Result};
use crate::memory::{Budget, Memory};
use crate::migrations::Migrations;
use crate::schema::{Catalog, Schema, assert_no_merged_fields};
use crate::storage::{NamedFile, StoreKind};
use crate::system::directory_of;

/// The options of a store, from [`Store::options`].
///
/// ```
/// use netabase::prelude::*;
/// use netabase::store::Store;
/// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64 }
/// # fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let path = directory.path().join("accounts.redb");
/// let store = Store::<Account>::options().memory_bytes(64 << 20).open(path, StoreKind::Redb)?;
/// # assert_eq!(store.count(Account::all())?, 0);
/// # Ok(())
/// # }
/// ```
#[must_use = "call `open` to open the store"]
pub struct StoreOptions<S> {
    memory_bytes: Option<usize>,
    migrations: Migrations<S>,
}

impl<S: Schema> Store<S> {
    /// Returns the default options, which [`open`](Self::open) uses.
    pub fn options() -> StoreOptions<S> {
        StoreOptions { memory_bytes: None, migrations: Migrations::new() }
    }
}

impl<S: Schema> StoreOptions<S> {
    /// Sets the [memory budget](crate::docs::sizing#memory) of the store, in bytes: at least 64 MiB. The default is a third of the
    /// machine or the container, and at most 192 MiB.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.memory_bytes = Some(bytes);
        self
    }

    /// Sets the migration steps. Opening first runs those that the store has not finished.
    pub fn migrations(mut self, migrations: Migrations<S>) -> Self {
        self.migrations = migrations;
        self
    }

    /// Like [`Store::open`], with these options.
    ///
    /// # Errors
    /// - [`Error::Configuration`](crate::Error::Configuration) if the budget is too small.
    /// - [`Error::MigrationFailed`](crate::Error::MigrationFailed) names a step that has failed.
    /// - Otherwise as for [`Store::open`].
    pub fn open(self, path: impl AsRef<Path>, kind: StoreKind) -> Result<Store<S>> {
        const { assert_no_merged_fields::<S>() };
        let path = path.as_ref();
        let catalog = Catalog::of::<S>()?;
        let memory = Memory::new(Budget::of_app(self.memory_bytes)?);

        let engine = open::open_engine(path, kind, &memory)?;
        // The program may change its working directory later.
        let folder = if kind == StoreKind::Memory { None } else { std::path::absolute(directory_of(path)).ok() };
        Store::from_engine(engine, catalog, &self.migrations.into_list(), &memory, folder)
            .map_err(|error| NamedFile::of_standalone(path).add_path(error))
            .map_err(|error| error.or_start_over(&format!("`{}`", path.display())))
    }
}

impl<S> fmt::Debug for StoreOptions<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions").field("memory_bytes", &self.memory_bytes).finish_non_exhaustive()
    }
}
