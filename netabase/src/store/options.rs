//! The options with which a [`Store`] is opened.

use std::fmt;
use std::path::Path;

use super::backup::BackupFormat;
use super::{Store, open};
use crate::backup::BackupEncryption;
#[cfg(feature = "age")]
use crate::backup::BackupIdentity;
use crate::error::{ErrorInternal as _, Result};
use crate::memory::{Budget, Memory};
use crate::migrations::Migrations;
use crate::schema::{Catalog, Schema, assert_no_merged_fields};
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;
use crate::storage::{NamedFile, ScratchFolder, StoreKind, StoreKindInternal as _};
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
    encryption: Encryption,
    backup_encryption: Option<BackupEncryption>,
}

impl<S: Schema> Store<S> {
    /// Returns the default options, which [`open`](Self::open) uses.
    pub fn options() -> StoreOptions<S> {
        StoreOptions {
            memory_bytes: None,
            migrations: Migrations::new(),
            encryption: Encryption::OFF,
            backup_encryption: None,
        }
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

    /// [Encrypts](crate::docs::encryption) the file of the store, and its temporary files. Needs the cargo feature `encryption`.
    #[cfg(feature = "encryption")]
    pub fn encryption_key(mut self, key: impl Into<EncryptionKey>) -> Self {
        self.encryption = key.into().into();
        self
    }

    /// Sets the encryption of [`Store::backup`]. By default, a backup has the key of its store, if any. Needs the cargo feature `encryption`.
    #[cfg(feature = "encryption")]
    pub fn backup_encryption(mut self, encryption: BackupEncryption) -> Self {
        self.backup_encryption = Some(encryption);
        self
    }

    /// Creates the file of a store from a backup that is encrypted for this identity, and opens it with these options. Needs the cargo
    /// feature `age`.
    ///
    /// # Errors
    /// - [`Error::EncryptionKey`](crate::Error::EncryptionKey) if the backup needs another identity.
    /// - [`Error::InvalidCall`](crate::Error::InvalidCall) if the path exists, or the backup is not that of a `Store`.
    /// - Otherwise as for [`open`](Self::open).
    #[cfg(feature = "age")]
    pub fn restore(
        self,
        backup: impl AsRef<Path>,
        identity: &BackupIdentity,
        path: impl AsRef<Path>,
    ) -> Result<Store<S>> {
        super::restore::restore(backup.as_ref(), identity, path.as_ref(), &self.encryption)?;
        self.open(path, StoreKind::Redb)
    }

    /// Like [`Store::open_in_browser`], with these options.
    ///
    /// # Cancel safety
    /// As for that call.
    ///
    /// # Errors
    /// Those of that call, and of [`open`](Self::open).
    #[cfg(target_family = "wasm")]
    pub async fn open_in_browser(self, name: &str) -> Result<Store<S>> {
        const { assert_no_merged_fields::<S>() };
        let catalog = Catalog::of::<S>()?;
        let memory = Memory::new(Budget::of_app(self.memory_bytes)?);
        let engine = std::sync::Arc::new(crate::storage::opfs::open(name, &memory, &self.encryption).await?);
        let backups = BackupFormat::new(self.backup_encryption, self.encryption);
        Store::from_engine(engine, catalog, &self.migrations.into_list(), &memory, None, backups)
    }

    /// Like [`Store::open`], with these options.
    ///
    /// # Errors
    /// - [`Error::Configuration`](crate::Error::Configuration) if the budget is too small, or for a key with sled or fjall.
    /// - [`Error::EncryptionKey`](crate::Error::EncryptionKey) if the key is missing or wrong, or the file is not encrypted.
    /// - [`Error::MigrationFailed`](crate::Error::MigrationFailed) names a step that has failed.
    /// - Otherwise as for [`Store::open`].
    pub fn open(self, path: impl AsRef<Path>, kind: StoreKind) -> Result<Store<S>> {
        const { assert_no_merged_fields::<S>() };
        let path = path.as_ref();
        let catalog = Catalog::of::<S>()?;
        let memory = Memory::new(Budget::of_app(self.memory_bytes)?);
        kind.check_encryption(&self.encryption)?;

        let engine = open::open_engine(path, kind, &memory, &self.encryption)?;
        // The program may change its working directory later.
        let folder = if kind == StoreKind::Memory { None } else { std::path::absolute(directory_of(path)).ok() };
        let folder = folder.map(|path| ScratchFolder { path, encryption: self.encryption.clone() });
        let backups = BackupFormat::new(self.backup_encryption, self.encryption);
        Store::from_engine(engine, catalog, &self.migrations.into_list(), &memory, folder, backups)
            .map_err(|error| NamedFile::of_standalone(path).add_path(error))
            .map_err(|error| error.or_start_over(&format!("`{}`", path.display())))
    }
}

impl<S> fmt::Debug for StoreOptions<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions").field("memory_bytes", &self.memory_bytes).finish_non_exhaustive()
    }
}
