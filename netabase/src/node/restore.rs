//! Creates a new cluster of one from a backup: a new cluster id, but the same records. If the backup
//! is from a private network, the directory belongs to no cluster. The file of a `Store` also serves as a backup.
//!
//! Invariants:
//! - Until the restore is complete, the directory is marked as incomplete: a start refuses it, and the next restore
//!   starts over.
//! - Existing files are never changed.
//! - The directory is locked while files in it are created or removed. So two restores, or a restore and a node, never remove
//!   each other's files.

mod options;
mod source;

use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;

pub use self::options::Restore;
use self::options::RestoreSource;
pub(crate) use self::source::{BackupContents, OpenBackup};
use self::source::{SourceKeys, received_path};
use super::backup::{BackupParts, LEFT_OUT};
use super::consistency;
use super::eventual_starts::count_start;
use super::lost_votes::create_log;
use super::metadata::{NodeMetadata, StoredMetadata, partly_restored};
use super::store_file::StoreFile;
use super::volume::{ReplacedStore, Volume};
use crate::cluster::{Founder, Genesis, Incarnation};
use crate::directory::{Directory, LOCK};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::eventual::{EventualRecords, adopt_records};
use crate::machine::{Machine, Roster, RoundSource, adopt_standalone};
use crate::memory::{Budget, Memory};
use crate::network::{Identity, IdentityInternal as _};
use crate::schema::{Catalog, Descriptor, codec};
use crate::sealing::{Encryption, SmallFile};
use crate::storage::archive::{ArchiveError, ArchiveReader, FilePart};
use crate::storage::{Store, StoreError, StoreKind};
use crate::tasks;

/// The kind of store in a restored directory.
const KIND: StoreKind = StoreKind::Redb;

/// Creates the directory of a cluster of one that holds the records of the backup. `catalog` gets the open backup.
pub(crate) async fn restore(
    options: Restore,
    directory: &Path,
    catalog: impl FnOnce(&OpenBackup) -> Result<Catalog> + Send + 'static,
) -> Result<()> {
    let (directory, (_caller, is_awaited)) = (directory.to_owned(), tasks::caller());
    // In a task, so that the directory is also removed if the caller is cancelled.
    let restored =
        tasks::spawn(
            async move { restore_or_clear(options, &directory, Box::new(catalog), Arc::new(is_awaited)).await },
        );
    restored.await.unwrap_or(Err(Error::ShutDown))
}

/// Returns whether the caller still waits for the restore.
type IsAwaited = Arc<dyn Fn() -> bool + Send + Sync>;
type CatalogOf = Box<dyn FnOnce(&OpenBackup) -> Result<Catalog> + Send>;

async fn restore_or_clear(options: Restore, directory: &Path, catalog: CatalogOf, is_awaited: IsAwaited) -> Result<()> {
    let encryption = options.encryption.clone();
    check_new(directory, &encryption)?;
    // An operator may have given it an owner and a mode.
    let has_existed = directory.exists();
    let volume: Arc<dyn Volume> = Arc::new(Directory::lock(directory, Memory::new(Budget::of_app(None)?), encryption)?);
    // Again, now that no other restore and no node can use the directory.
    check_new(directory, volume.encryption())?;
    clear(directory);
    let made = make(options, directory, &volume, catalog, is_awaited).await;
    if made.is_err() {
        clear(directory);
        let _ = std::fs::remove_file(directory.join(LOCK));
        if !has_existed {
            let _ = std::fs::remove_dir(directory);
        }
    }
    made
}

async fn make(
    Restore { source, identity, encryption, backup_identity }: Restore,
    directory: &Path,
    volume: &Arc<dyn Volume>,
    catalog: CatalogOf,
    is_awaited: IsAwaited,
) -> Result<()> {
    // Mark the directory first, so that a start refuses a partial restore.
    volume.write_metadata(&StoredMetadata::Restoring.encode()?)?;
    let keys = SourceKeys { encryption, identity: backup_identity };
    let (copy, may_go_on) = (received_path(directory), Arc::clone(&is_awaited));
    let opened = tasks::spawn_blocking(move || {
        let backup = match source {
            RestoreSource::File(path) => keys.open_file(path)?,
            RestoreSource::Reader(reader) => keys.receive(reader, copy, &*may_go_on)?,
        };
        catalog(&backup).map(|catalog| (backup, catalog))
    });
    let (backup, catalog) = opened.await??;

    let create_identity = || Identity::load_or_create_with(&directory.join(Identity::FILE), volume.encryption());
    let identity = identity.map_or_else(create_identity, Ok)?;
    let founder = Founder { peer: identity.peer_id(), incarnation: Incarnation::new(&identity) };
    let incarnation = founder.incarnation;
    let genesis = Genesis::new(vec![founder], &catalog);
    let mut metadata = NodeMetadata::new(genesis, incarnation, identity.peer_id(), Vec::new());
    let (files, copy) = (Arc::clone(volume), received_path(directory));
    let filled = tasks::spawn_blocking(move || {
        // A copy that remains does no harm.
        fill(backup, &*files, catalog, &is_awaited).inspect(|_| drop(std::fs::remove_file(copy)))
    });
    let Some(round) = filled.await?? else {
        return volume.write_metadata(&StoredMetadata::New { incarnation, rejoins: None }.encode()?);
    };
    let failure = "the consensus log of the new directory cannot be written: check the disk";
    create_log(&**volume, metadata.log_owner(), round, failure).await?;
    if volume.has_eventual_store() {
        count_start(&mut metadata, &mut Store::open(volume.open_eventual_store()?)?)?;
    }
    metadata.write(&**volume)
}

/// Creates the stores. Returns the round of the replicated records, if the backup has any.
fn fill(
    OpenBackup { path, contents }: OpenBackup,
    volume: &dyn Volume,
    catalog: Catalog,
    is_awaited: &IsAwaited,
) -> Result<Option<u64>> {
    let file = match contents {
        BackupContents::Store(file) => return fill_from_store(&file, volume, &catalog, is_awaited).map(Some),
        BackupContents::Archives(file) => file,
    };

    let backup = &path;
    let unusable = |error: ArchiveError| unusable(backup, error);
    let BackupParts { replicated, eventual } = BackupParts::open(file).map_err(unusable)?;
    if let Some(archive) = eventual {
        let rows = begin(&archive, backup, &catalog)?;
        let engine = volume.open_eventual_store()?;
        rows.into_engine(&*engine, RoundSource::Eventual.name().as_bytes(), &**is_awaited).map_err(unusable)?;
    }
    let store =
        replicated.map(|archive| fill_replicated(&archive, backup, volume, &catalog, is_awaited)).transpose()?;
    // Open both stores now, so that an error shows before the first start.
    if catalog.has_types() {
        consistency::check(volume, store.as_ref(), catalog.records().collect())?;
        if let Some(catalog) = catalog.only_eventual()?.filter(|_| volume.has_eventual_store()) {
            EventualRecords::check(volume.open_eventual_store()?, &catalog)?;
        }
    }
    store.map(|store| Ok(Machine::open(store, catalog, Roster::default())?.applied())).transpose()
}

fn fill_from_store(file: &StoreFile, volume: &dyn Volume, catalog: &Catalog, is_awaited: &IsAwaited) -> Result<u64> {
    let eventual_types = if catalog.has_types() { catalog.only_eventual()? } else { None };
    file.check_pages()?;
    let source = Store::open_for_reading(file.engine())?;

    let Some(engine) = volume.create_new_store(KIND)? else { return Err(Error::ShutDown) };
    let round = adopt_standalone(&source, catalog, &*engine, &**is_awaited)?;
    drop(engine);
    volume.install_new_store(KIND, round, ReplacedStore::Gone)?;
    // This reports a program that the first start would refuse.
    Machine::open(Store::open(volume.open_store(KIND)?)?, catalog.clone(), Roster::default())?;

    if let Some(types) = eventual_types {
        adopt_records(&source.view(), &types, volume.open_eventual_store()?, &**is_awaited)?;
    }
    Ok(round)
}

fn fill_replicated(
    archive: &FilePart,
    backup: &Path,
    volume: &dyn Volume,
    catalog: &Catalog,
    is_awaited: &IsAwaited,
) -> Result<Store> {
    let unusable = |error: ArchiveError| unusable(backup, error);
    // The backups of 0.1.2 and earlier contain these rows.
    let rows = begin(archive, backup, catalog)?.skipping_spaces(LEFT_OUT);
    let Some(engine) = volume.create_new_store(KIND)? else { return Err(Error::ShutDown) };
    let header = rows.into_engine(&*engine, RoundSource::Node.name().as_bytes(), &**is_awaited).map_err(unusable)?;
    drop(engine);
    volume.install_new_store(KIND, header.round, ReplacedStore::Gone)?;
    Store::open(volume.open_store(KIND)?)
}

/// Begins to read an archive, and checks its schema.
fn begin<'a>(archive: &'a FilePart, backup: &Path, catalog: &Catalog) -> Result<ArchiveReader<'a>> {
    let rows = ArchiveReader::begin(archive).map_err(|error| unusable(backup, error))?;
    let theirs: Descriptor = codec::decode(&rows.header().descriptor)
        .map_err(|_| unusable(backup, ArchiveError::Damaged("its schema cannot be decoded")))?;
    catalog.check_stored(&theirs)?;
    Ok(rows)
}

/// Refuses a directory to which a backup was only partly restored.
pub(crate) fn check_restored(directory: &Directory) -> Result<()> {
    match StoredMetadata::read(directory) {
        Ok(Some(StoredMetadata::Restoring)) => Err(directory.with_path(partly_restored())),
        _ => Ok(()),
    }
}

/// A directory that some file systems create in their root.
const LOST_AND_FOUND: &str = "lost+found";

/// Checks that the directory is missing or empty, or contains only the files of an interrupted restore.
fn check_new(directory: &Path, encryption: &Encryption) -> Result<()> {
    let read = |error| Error::storage(format!("`{}` cannot be read", directory.display()), error);
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(read(error)),
    };
    let names =
        entries.map(|entry| entry.map(|entry| entry.file_name())).collect::<Result<Vec<_>, _>>().map_err(read)?;
    if names.iter().all(|name| is_unrelated_file(name)) {
        return Ok(());
    }
    let file = std::fs::read(directory.join("node")).ok().and_then(|file| SmallFile::decode(file, encryption).ok());
    let is_half_done =
        file.is_some_and(|file| matches!(StoredMetadata::decode(&file.into_contents()), Ok(StoredMetadata::Restoring)));
    if is_half_done {
        return Ok(());
    }
    Err(Error::Configuration {
        option: "data_dir",
        reason: format!("`{}` is not empty: restore the backup to a new directory", directory.display()),
    })
}

/// Whether a file is not one of the restore.
fn is_unrelated_file(name: &OsStr) -> bool {
    name == LOST_AND_FOUND || name == LOCK
}

/// Removes the files of a restore. If that fails, the next restore tries again. The directory must be locked.
fn clear(directory: &Path) {
    let Ok(entries) = std::fs::read_dir(directory) else { return };
    // Remove the node metadata file last: it identifies the others as files of a restore.
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.file_name().is_some_and(|name| !is_unrelated_file(name)));
    paths.sort_unstable_by_key(|path| path.file_name().is_some_and(|name| name == "node"));
    for path in paths {
        let _ = if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
    }
}

pub(crate) fn unusable(backup: &Path, error: ArchiveError) -> Error {
    match error {
        ArchiveError::Damaged(what) => Error::Storage {
            reason: format!("the backup `{}` is damaged ({what}): use another copy of it", backup.display()),
            source: None,
        },
        ArchiveError::Foreign(what) => {
            Error::InvalidCall { call: "backup", reason: format!("`{}`: {what}", backup.display()) }
        }
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => match StoreError::from(error) {
            StoreError::Damaged(_) => unusable(backup, ArchiveError::Damaged("an encrypted part was changed")),
            error => error.into_error(),
        },
        ArchiveError::Store(error) => error.into_error(),
        ArchiveError::Source(error) => error,
    }
}
