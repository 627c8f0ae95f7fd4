//! Replaces the log by its rewrite, and the store by one that was built from a snapshot.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use redb::Database;

use super::{REDB_NEW, REDB_REPLACED, ReplacedStore};
use crate::consensus::{LogInUse, NewLog};
use crate::directory::{Directory, Disk as _, LOG, REDB, WatchedFiles};
use crate::sealing::Encryption;
use crate::storage::archive::{self, RandomAccessFile};
use crate::storage::{Contents, SharedFile, StoreError, file_backend, open_database};
use crate::system::replace::{OldFile, Replacement, Target, beside, follow_links};
use crate::system::{DirectoryEntry, sync_entry};

pub(super) struct NewLogFile {
    replacement: Replacement,
    watched: Arc<WatchedFiles>,
    encryption: Encryption,
}

impl NewLogFile {
    pub(super) fn create(directory: &Directory) -> io::Result<Self> {
        let replacement = directory.target(LOG, "log.new")?.begin()?;
        Ok(NewLogFile {
            replacement,
            watched: Arc::clone(&directory.watched),
            encryption: directory.encryption().clone(),
        })
    }

    fn open_and_rename(self, bytes: &[u8]) -> Result<(Database, DirectoryEntry), StoreError> {
        let file: RandomAccessFile = Arc::new(file_backend(self.replacement.file().try_clone()?)?);
        archive::write(&*Contents::open(Arc::clone(&file), &self.encryption)?.file, 0, bytes)?;
        let database = open_database(SharedFile::new(file), &self.encryption)?;
        self.replacement.file().sync_all()?;

        let installed = self.watched.replace(LOG, || self.replacement.install(), |installed| installed.id)?;
        Ok((database, installed.entry))
    }
}

impl NewLog for NewLogFile {
    fn install(self: Box<Self>, old: Database, bytes: &[u8]) -> io::Result<LogInUse> {
        match self.open_and_rename(bytes) {
            Ok((database, entry)) => {
                // A vote in the new file would be lost with its name (D14). The wrapper hides the kind of the error, since a
                // failed sync never counts as a full disk (D13).
                entry.sync().map_err(io::Error::other)?;
                Ok(LogInUse::New(database))
            }
            Err(error) => Ok(LogInUse::Old(old, error)),
        }
    }
}

/// Returns where to build the next `store.redb`. Fails if it could not be installed.
pub(super) fn new_redb_path(directory: &Directory) -> io::Result<PathBuf> {
    let target = store_target(directory, REDB, REDB_NEW)?;
    target.check()?;
    beside(&target.path, &target.temporary)
}

/// Installs a store of one file, durably. After a crash, another call completes that.
pub(super) fn install_file(directory: &Directory, name: &str, new: &str, replaced: ReplacedStore) -> io::Result<()> {
    let mut target = store_target(directory, name, new)?;
    let place = follow_links(&target.path)?;
    let candidates = [beside(&target.path, &target.temporary)?, target.temporary.clone()];
    let Some(new) = candidates.into_iter().find(|path| path.exists()) else { return sync_entry(&place) };

    let moves_aside = replaced == ReplacedStore::Kept && place.exists();
    if moves_aside {
        target.check()?;
        target.old = OldFile::Closed;
    }
    let replacement = target.resume(new)?;
    replacement.file().sync_all()?;

    directory.watched.forget(name);
    if moves_aside {
        fs::rename(&place, beside(&target.path, &directory.file(REDB_REPLACED))?)?;
    }
    replacement.install()?.entry.sync()
}

/// Installs a store of several files. Readers of the old store can still write files under its name, so the new store gets another one.
#[cfg(any(feature = "fjall", feature = "sled"))]
pub(super) fn install_directory(directory: &Directory, name: &str, new: &str, round: u64) -> io::Result<()> {
    let target = directory.target(&format!("{name}.{round:020}"), new)?;
    directory.watched.forget(name);
    if target.temporary.exists() {
        fs::rename(&target.temporary, &target.path)?;
    }
    crate::system::sync_directory(&directory.path)
}

fn store_target(directory: &Directory, name: &str, new: &str) -> io::Result<Target> {
    let mut target = directory.target(name, new)?;
    // A snapshot repairs a deleted store, and overwrites nothing then.
    if !target.path.try_exists()? {
        target.old = OldFile::Closed;
    }
    Ok(target)
}
