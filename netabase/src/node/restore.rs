//! Creates a new cluster of one from a backup: a new cluster id, but the same records. If the backup
//! is from a private network, the directory belongs to no cluster. The file of a `Store` also serves as a backup.
//!
//! Invariants:
//! - Until the restore is complete, the directory is marked as incomplete: a start refuses it, and the next restore
//!   starts over.
//! - Existing files are never changed.
//! - The directory is locked while files in it are created or removed. So two restores, or a restore and a node, never remove
//!   each other's files.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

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
use crate::network::Identity;
use crate::schema::{Catalog, Descriptor, codec};
use crate::storage::archive::{ArchiveError, ArchiveReader, CHUNK_BYTES, FilePart};
use crate::storage::{Store, StoreError, StoreKind, file_backend};
use crate::system::access::create_private_file;
use crate::tasks;

/// The kind of store in a restored directory.
const KIND: StoreKind = StoreKind::Redb;

/// The copy of a backup that comes from a reader. Its hashes and its header are at its end, so it is stored before it is used.
const RECEIVED: &str = "received.backup";

/// The place from which a backup is read.
pub(crate) enum RestoreSource {
    File(PathBuf),
    Reader(Box<dyn Read + Send>),
}

/// Creates the directory of a cluster of one that holds the records of the backup. `catalog` gets the file of the backup.
/// Without an `identity`, the directory gets a new key.
pub(crate) async fn restore(
    source: RestoreSource,
    directory: &Path,
    identity: Option<Identity>,
    catalog: impl FnOnce(&Path) -> Result<Catalog> + Send + 'static,
) -> Result<()> {
    let (directory, (_caller, is_awaited)) = (directory.to_owned(), tasks::caller());
    // In a task, so that the directory is also removed if the caller is cancelled.
    let restored = tasks::spawn(async move {
        restore_or_clear(source, &directory, identity, Box::new(catalog), Arc::new(is_awaited)).await
    });
    restored.await.unwrap_or(Err(Error::ShutDown))
}

/// Returns whether the caller still waits for the restore.
type IsAwaited = Arc<dyn Fn() -> bool + Send + Sync>;
type CatalogOf = Box<dyn FnOnce(&Path) -> Result<Catalog> + Send>;

async fn restore_or_clear(
    source: RestoreSource,
    directory: &Path,
    identity: Option<Identity>,
    catalog: CatalogOf,
    is_awaited: IsAwaited,
) -> Result<()> {
    check_new(directory)?;
    // An operator may have given it an owner and a mode.
    let has_existed = directory.exists();
    let volume: Arc<dyn Volume> = Arc::new(Directory::open(directory, Memory::new(Budget::of_app(None)?))?);
    // Again, now that no other restore and no node can use the directory.
    check_new(directory)?;
    clear(directory);
    let made = make(source, directory, identity, &volume, catalog, is_awaited).await;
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
    source: RestoreSource,
    directory: &Path,
    identity: Option<Identity>,
    volume: &Arc<dyn Volume>,
    catalog: CatalogOf,
    is_awaited: IsAwaited,
) -> Result<()> {
    // Mark the directory first, so that a start refuses a partial restore.
    volume.write_metadata(&StoredMetadata::Restoring.encode()?)?;
    let (copy, may_go_on) = (directory.join(RECEIVED), Arc::clone(&is_awaited));
    let opened = tasks::spawn_blocking(move || {
        let backup = match source {
            RestoreSource::File(path) => path,
            RestoreSource::Reader(reader) => receive(reader, &copy, &may_go_on).map(|()| copy)?,
        };
        catalog(&backup).map(|catalog| (backup, catalog))
    });
    let (backup, catalog) = opened.await??;
    let identity = identity.map_or_else(|| Identity::load_or_create(directory), Ok)?;
    let founder = Founder { peer: identity.peer_id(), incarnation: Incarnation::new(&identity) };
    let incarnation = founder.incarnation;
    let genesis = Genesis::new(vec![founder], &catalog);
    let mut metadata = NodeMetadata::new(genesis, incarnation, identity.peer_id(), Vec::new());
    let (files, copy) = (Arc::clone(volume), directory.join(RECEIVED));
    let filled = tasks::spawn_blocking(move || {
        // A copy that remains does no harm.
        fill(&backup, &*files, catalog, &is_awaited).inspect(|_| drop(std::fs::remove_file(copy)))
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

fn receive(mut reader: Box<dyn Read + Send>, copy: &Path, is_awaited: &IsAwaited) -> Result<()> {
    let unwritten = |error| Error::storage(format!("`{}` cannot be written ({error})", copy.display()), error);
    let (mut file, mut chunk) = (create_private_file(copy).map_err(unwritten)?, Vec::new());
    while is_awaited() {
        chunk.clear();
        let read = reader.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
        let read = read.map_err(|error| Error::storage(format!("the backup cannot be read ({error})"), error))?;
        file.write_all(&chunk).map_err(unwritten)?;
        if read < CHUNK_BYTES {
            return Ok(());
        }
    }
    Err(Error::ShutDown)
}

/// Creates the stores. Returns the round of the replicated records, if the backup has any.
fn fill(backup: &Path, volume: &dyn Volume, catalog: Catalog, is_awaited: &IsAwaited) -> Result<Option<u64>> {
    if StoreFile::is_at(backup) {
        return fill_from_store(backup, volume, &catalog, is_awaited).map(Some);
    }

    let file = std::fs::File::open(backup)
        .map_err(|error| Error::storage(format!("the backup `{}` cannot be opened", backup.display()), error))?;
    let file = file_backend(file).map_err(StoreError::into_error)?;
    let unusable = |error: ArchiveError| unusable(backup, error);
    let BackupParts { replicated, eventual } = BackupParts::open(Arc::new(file)).map_err(unusable)?;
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

fn fill_from_store(path: &Path, volume: &dyn Volume, catalog: &Catalog, is_awaited: &IsAwaited) -> Result<u64> {
    let eventual_types = if catalog.has_types() { catalog.only_eventual()? } else { None };
    let file = StoreFile::open(path)?;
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
fn check_new(directory: &Path) -> Result<()> {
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
    let is_half_done = std::fs::read(directory.join("node"))
        .is_ok_and(|metadata| matches!(StoredMetadata::decode(&metadata), Ok(StoredMetadata::Restoring)));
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
        ArchiveError::Disk(error) => StoreError::Io(error).into_error(),
        ArchiveError::Store(error) => error.into_error(),
        ArchiveError::Source(error) => error,
    }
}
