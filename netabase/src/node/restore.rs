//! Creates a new cluster of one from a backup: a new cluster id, but the same records. If the backup
//! is from a private network, the directory belongs to no cluster. The file of a `Store` also serves as a backup.
//!
//! Invariants:
//! - Until the restore is complete, the directory is marked as incomplete: a start refuses it, and the next restore
//!   starts over.
//! - Existing files are never changed.
//! - The directory is locked while files in it are created or removed. So two restores, or a restore and a node, never remove
//!   each other's files.

mod at_start;
mod fill;

use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;

pub(crate) use self::at_start::restore_if_empty;
use self::fill::{Filled, fill};
use super::eventual_starts::count_start;
use super::lost_votes::create_log;
use super::metadata::{NodeMetadata, StoredMetadata, partly_restored};
use super::volume::{METADATA_FILE, Volume};
use crate::backup::{IsAwaited, OpenBackup, Restore, Restored, SourceKeys, open_backup, received_path};
use crate::cluster::{Founder, Genesis, Incarnation};
use crate::directory::{Directory, LOCK};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::memory::{Budget, Memory};
use crate::network::{Identity, IdentityInternal as _};
use crate::schema::Catalog;
use crate::sealing::{Encryption, SmallFile};
use crate::storage::Store;
use crate::tasks;

/// Creates the directory of a cluster of one that holds the records of the backup. `catalog` gets the open backup.
pub(crate) async fn restore(
    options: Restore,
    directory: &Path,
    catalog: impl FnOnce(&OpenBackup) -> Result<Catalog> + Send + 'static,
) -> Result<Restored> {
    let (directory, (_caller, is_awaited)) = (directory.to_owned(), tasks::caller());
    // In a task, so that the directory is also removed if the caller is cancelled.
    let restored =
        tasks::spawn(
            async move { restore_or_clear(options, &directory, Box::new(catalog), Arc::new(is_awaited)).await },
        );
    restored.await.unwrap_or(Err(Error::ShutDown))
}

type CatalogOf = Box<dyn FnOnce(&OpenBackup) -> Result<Catalog> + Send>;

async fn restore_or_clear(
    options: Restore,
    directory: &Path,
    catalog: CatalogOf,
    is_awaited: IsAwaited,
) -> Result<Restored> {
    let encryption = options.encryption.clone();
    let target = Target { directory, keeps_key: options.keeps_key };
    target.check_new(&encryption)?;
    // An operator may have given it an owner and a mode.
    let has_existed = directory.exists();
    let volume: Arc<dyn Volume> = Arc::new(Directory::lock(directory, Memory::new(Budget::of_app(None)?), encryption)?);
    // Again, now that no other restore and no node can use the directory.
    target.check_new(volume.encryption())?;
    target.clear();

    let made = make(options, directory, &volume, catalog, is_awaited).await;
    match &made {
        Ok(Restored { time, series, round, records, skipped_numbers, warnings }) => {
            let time = time.map(|time| humantime::format_rfc3339_millis(time).to_string());
            tracing::info!(time, series, round, ?records, skipped_numbers, "restored a backup");
            warnings
                .iter()
                .for_each(|warning| tracing::warn!(warning, "the restored state may not be the expected one"));
        }
        Err(_) => {
            target.clear();
            let _ = std::fs::remove_file(directory.join(LOCK));
            if !has_existed {
                let _ = std::fs::remove_dir(directory);
            }
        }
    }
    made
}

async fn make(
    Restore { source, wanted, later_writes, identity, encryption, backup_identity, .. }: Restore,
    directory: &Path,
    volume: &Arc<dyn Volume>,
    catalog: CatalogOf,
    is_awaited: IsAwaited,
) -> Result<Restored> {
    // Mark the directory first, so that a start refuses a partial restore.
    volume.write_metadata(&StoredMetadata::Restoring.encode()?)?;
    let keys = SourceKeys { encryption, identity: backup_identity };
    let backup = open_backup(source, &wanted, keys, directory, Arc::clone(&is_awaited)).await?;
    let (backup, catalog) = tasks::spawn_blocking(move || catalog(&backup).map(|catalog| (backup, catalog))).await??;

    let create_identity = || Identity::load_or_create_with(&directory.join(Identity::FILE), volume.encryption());
    let identity = identity.map_or_else(create_identity, Ok)?;
    let founder = Founder { peer: identity.peer_id(), incarnation: Incarnation::new(&identity) };
    let incarnation = founder.incarnation;
    let genesis = Genesis::new(vec![founder], &catalog);
    let mut metadata = NodeMetadata::new(genesis, incarnation, identity.peer_id(), Vec::new());
    let (files, copy) = (Arc::clone(volume), received_path(directory));
    let filled = tasks::spawn_blocking(move || {
        // A copy that remains does no harm.
        fill(backup, &later_writes, &*files, catalog, &is_awaited).inspect(|_| drop(std::fs::remove_file(copy)))
    });
    let Filled { report, has_cluster, origin } = filled.await??;
    if let Some(origin) = origin {
        origin.write(directory)?;
    }
    if !has_cluster {
        volume.write_metadata(&StoredMetadata::New { incarnation, rejoins: None }.encode()?)?;
        return Ok(report);
    }

    let failure = "the consensus log of the new directory cannot be written: check the disk";
    create_log(&**volume, metadata.log_owner(), report.round, failure).await?;
    if volume.has_eventual_store() {
        count_start(&mut metadata, &mut Store::open(volume.open_eventual_store()?)?)?;
    }
    metadata.write(&**volume)?;
    Ok(report)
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

/// The directory to which a backup is restored.
struct Target<'d> {
    directory: &'d Path,
    keeps_key: bool,
}

impl Target<'_> {
    /// Checks that the directory is missing or empty, or contains only the files of an interrupted restore.
    fn check_new(&self, encryption: &Encryption) -> Result<()> {
        let directory = self.directory;
        let read = |error| Error::storage(format!("`{}` cannot be read", directory.display()), error);
        let entries = match std::fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(read(error)),
        };
        let names =
            entries.map(|entry| entry.map(|entry| entry.file_name())).collect::<Result<Vec<_>, _>>().map_err(read)?;
        let Some(name) = names.iter().find(|name| !self.is_unrelated_file(name)) else { return Ok(()) };
        if is_half_restored(directory, encryption) {
            return Ok(());
        }
        Err(Error::Configuration {
            option: "data_dir",
            reason: format!(
                "`{}` is not empty, since it has `{}`: restore the backup to a new directory",
                directory.display(),
                name.display()
            ),
        })
    }

    /// Whether a file is not one of the restore.
    fn is_unrelated_file(&self, name: &OsStr) -> bool {
        name == LOST_AND_FOUND || name == LOCK || (self.keeps_key && name == Identity::FILE)
    }

    /// Removes the files of a restore. If that fails, the next restore tries again. The directory must be locked.
    fn clear(&self) {
        let Ok(entries) = std::fs::read_dir(self.directory) else { return };
        // Remove the node metadata file last: it identifies the others as files of a restore.
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.retain(|path| path.file_name().is_some_and(|name| !self.is_unrelated_file(name)));
        paths.sort_unstable_by_key(|path| path.file_name().is_some_and(|name| name == METADATA_FILE));
        for path in paths {
            let _ = if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
        }
    }
}

fn is_half_restored(directory: &Path, encryption: &Encryption) -> bool {
    let file =
        std::fs::read(directory.join(METADATA_FILE)).ok().and_then(|file| SmallFile::decode(file, encryption).ok());
    file.is_some_and(|file| matches!(StoredMetadata::decode(&file.into_contents()), Ok(StoredMetadata::Restoring)))
}
