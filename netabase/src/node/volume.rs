//! The files of a member of a cluster: a directory, or, in tests, simulated disks that can lose power.
//!
//! ```text
//! identity.key          the node's key
//! node                  the node metadata file: to which node and cluster the directory belongs
//! node.copy             the same, in case that file is damaged
//! log.redb              the consensus log
//! log.journal           its newest entries, while it is open and after a crash
//! log.new               a shorter copy of log.redb, until it replaces that file
//! log.redb.damaged      a log that could not be used, with log.journal.damaged
//! log.redb.<cluster>    the log of a cluster that was left with `recover_alone`, with log.journal.<cluster>
//! store.redb            the records; with sled a directory store.sled, or store.sled.<round> after a snapshot; with
//!                       fjall the same with store.fjall
//! store.redb.replaced   the records before the last `rebuild`
//! store.redb.compact    a shorter copy of store.redb, until it replaces that file
//! store.memory          empty; in place of the records if they are in memory
//! changes.redb          changes for watches, of a node that has had many writes
//! eventual.redb         the eventually consistent records, with eventual.redb.compact like above
//! eventual.journal      their newest writes, unless the node has shut down cleanly
//! left-<cluster>        the files of a cluster that this node had founded before it rejoined an older one
//! lock                  locked by the process that has the directory open
//! reserve               the reserve file: occupies space that is released when the disk is full
//! snapshot.*, store.*.new, install    see `snapshot_files` and `recover_alone`
//! ```
//!
//! Invariant: every file that is created or renamed is synced, together with its directory, before the first vote
//! (D14).

mod replacing;

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;

use super::metadata::intact_metadata;
use crate::consensus::{LogFiles, LogSite, NewLog};
use crate::directory::{
    CHANGES, Directory, Disk, EVENTUAL, EVENTUAL_JOURNAL, JOURNAL, LOCK, LOG, REDB, sync_directory,
};
pub(super) use crate::directory::{FJALL, SLED, stores_in};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::machine::RoundSource;
use crate::sealing::{Encryption, SmallFile};
use crate::storage::archive::{ArchiveError, ArchiveReader, RandomAccessFile};
use crate::storage::journal::JournalFile;
use crate::storage::{
    Contents, Engine, MemoryEngine, RedbEngine, SpillingEngine, StoreError, StoreKind, file_backend, open_database,
};
use crate::system;
use crate::system::access::{create_private_directories, private_file};

/// The disk operations that a member of a cluster needs.
pub(crate) trait Volume: Disk {
    /// Returns the node metadata file, or its copy if only that is intact.
    fn read_metadata(&self) -> Result<Option<Vec<u8>>>;
    /// Replaces the node metadata file and then its copy, each atomically and durably.
    fn write_metadata(&self, metadata: &[u8]) -> Result<()>;
    /// Returns the size of the files of the records, and that of the log.
    fn file_bytes(&self) -> (u64, u64);
    fn has_log(&self) -> bool;
    /// Opens the log, or creates it.
    fn open_log(&self) -> Result<LogFiles, StoreError>;
    /// Returns the disk space of `log.redb`.
    fn log_file_bytes(&self) -> u64;
    /// Creates the file for a rewrite of the open `log.redb`. Fails if that cannot be replaced now.
    fn create_new_log(&self) -> Result<Box<dyn NewLog>>;
    /// Renames a log that cannot be used.
    fn rename_unusable_log(&self) -> Result<()>;
    /// Renames the log of this cluster, durably, and keeps it. If that was done before, the current log belongs to the
    /// unfinished new cluster and is removed.
    fn archive_log(&self, cluster: &str) -> Result<()>;
    fn open_store(&self, kind: StoreKind) -> Result<Arc<dyn Engine>>;

    /// Opens a file next to the log and the store, or creates it with a durable name. The file must not be open.
    fn open_snapshot_file(&self, side: SnapshotFile) -> Result<RandomAccessFile, StoreError>;
    fn has_snapshot_file(&self, side: SnapshotFile) -> bool;
    fn remove_snapshot_file(&self, side: SnapshotFile) -> Result<()>;

    /// Records durably that the new store is about to replace the one in use.
    fn write_marker(&self, marker: &[u8]) -> Result<()>;
    fn read_marker(&self) -> Result<Option<Vec<u8>>>;
    /// Removes the marker durably: there is nothing left to complete.
    fn remove_marker(&self) -> Result<()>;
    /// Creates an empty store next to the one in use, in place of an earlier new store. Returns `None` for a store in
    /// memory, which is loaded from the snapshot file each time it is opened.
    fn create_new_store(&self, kind: StoreKind) -> Result<Option<Arc<dyn Engine>>>;
    /// Replaces the store in use by the new store, which has this round, durably. Does nothing if that was done before.
    fn install_new_store(&self, kind: StoreKind, round: u64, replaced: ReplacedStore) -> Result<()>;
    /// Removes a new store that is not needed.
    fn remove_new_store(&self) -> Result<()>;

    /// Moves all files of this cluster to a directory of their own, with this metadata file. After a crash, another
    /// call completes the move.
    fn archive_cluster_files(&self, cluster: &str, metadata: &[u8]) -> Result<()>;
    /// Returns the path of that directory.
    fn archive_path(&self, cluster: &str) -> String;
}

impl LogSite for Arc<dyn Volume> {
    fn reopen(&self) -> Result<Option<LogFiles>> {
        match self.open_log() {
            Ok(files) => Ok(Some(files)),
            Err(error @ (StoreError::Damaged(_) | StoreError::Foreign(_))) => Err(error.into_error()),
            Err(error) if error.is_failed_sync() => Err(error.into_error()),
            Err(error) => {
                tracing::debug!(%error, "the consensus log cannot be reopened yet");
                Ok(None)
            }
        }
    }

    fn create_new(&self) -> Result<Box<dyn NewLog>> {
        self.create_new_log()
    }
}

/// Whether a replaced store is kept or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplacedStore {
    /// It is removed, since the new store holds everything that it held.
    Gone,
    /// It is kept under another name, until the next store is kept.
    Kept,
}

/// Files next to the log and the store. Their contents can be created again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SnapshotFile {
    /// A snapshot that peers fetch.
    Outgoing,
    /// A snapshot that is being fetched from a peer.
    Incoming,
    /// The id of the incoming snapshot, and how much of it is synced.
    IncomingProgress,
    /// The part of a backup that its client has not read yet.
    Backup,
}

impl SnapshotFile {
    pub(crate) fn name(self) -> &'static str {
        match self {
            SnapshotFile::Outgoing => "snapshot.out",
            SnapshotFile::Incoming => "snapshot.part",
            SnapshotFile::IncomingProgress => "snapshot.mark",
            SnapshotFile::Backup => "snapshot.backup",
        }
    }

    /// Returns the contents of the stored file. A changed part fails the hashes of its snapshot or its backup.
    pub(crate) fn contents(
        self,
        stored: RandomAccessFile,
        encryption: &Encryption,
    ) -> Result<RandomAccessFile, StoreError> {
        // That note has no records.
        if self == SnapshotFile::IncomingProgress { Ok(stored) } else { Ok(Contents::open(stored, encryption)?.file) }
    }
}

pub(crate) const METADATA_FILE: &str = "node";
pub(crate) const METADATA_COPY: &str = "node.copy";
const METADATA_FILE_NEW: &str = "node.new";
pub(crate) const LOG_DAMAGED: &str = "log.redb.damaged";
pub(crate) const JOURNAL_DAMAGED: &str = "log.journal.damaged";
const REDB_REPLACED: &str = "store.redb.replaced";
const REDB_NEW: &str = "store.redb.new";
const SLED_NEW: &str = "store.sled.new";
const FJALL_NEW: &str = "store.fjall.new";
/// The snapshot from which a store in memory is loaded.
pub(super) const MEMORY: &str = "store.snapshot";
/// Tells a directory whose store is in memory from one that has lost its store.
pub(super) const IN_MEMORY: &str = "store.memory";
pub(crate) const MARKER: &str = "install";

/// The name of the records by the name of their [`StoreKind`], including kinds that this program was built without.
const STORES: [(&str, &str); 3] = [("Redb", REDB), ("Sled", SLED), ("Fjall", FJALL)];

/// Fails if the records are in a store of another kind. Otherwise an empty store would be created next to it.
fn check_kind(directory: &Directory, kind: StoreKind) -> Result<()> {
    let kind = format!("{kind:?}");
    match STORES.iter().find(|(other, name)| *other != kind && !directory.stores(name).is_empty()) {
        None => Ok(()),
        Some((other, name)) => Err(directory.with_path(Error::DataDirectory {
            reason: format!(
                "its records are in `{name}`, of `StoreKind::{other}`, but it was opened with `StoreKind::{kind}`: \
                 start it with `StoreKind::{other}`"
            )
            .into(),
        })),
    }
}

fn open_memory(directory: &Directory) -> Result<Arc<dyn Engine>, StoreError> {
    let engine = Arc::new(MemoryEngine::default());
    if directory.file(MEMORY).try_exists()? {
        let file = OpenOptions::new().read(true).write(true).open(directory.file(MEMORY))?;
        load_snapshot(&engine, Arc::new(file_backend(file)?), directory.encryption())?;
    }
    Ok(engine)
}

impl Volume for Directory {
    fn read_metadata(&self) -> Result<Option<Vec<u8>>> {
        Ok(intact_metadata(self.read(METADATA_FILE)?, self.read(METADATA_COPY)?))
    }

    fn write_metadata(&self, metadata: &[u8]) -> Result<()> {
        self.replace(METADATA_FILE, METADATA_FILE_NEW, metadata)?;
        self.replace(METADATA_COPY, METADATA_FILE_NEW, metadata)?;
        self.watched.watch_name(METADATA_FILE);
        self.watched.watch_name(METADATA_COPY);
        Ok(())
    }

    fn file_bytes(&self) -> (u64, u64) {
        file_bytes(&self.path)
    }

    fn has_log(&self) -> bool {
        self.file(LOG).exists()
    }

    fn open_log(&self) -> Result<LogFiles, StoreError> {
        let database = open_database(self.open_or_create(LOG)?, self.encryption())?;
        let journal = JournalFile::open(Arc::new(self.open_or_create(JOURNAL)?), self.encryption())?;
        self.watched.watch(LOG);
        self.watched.watch(JOURNAL);
        system::sync_file(&self.file(LOG))?;
        system::sync_directory(&self.path)?;
        Ok(LogFiles { database, journal })
    }

    fn log_file_bytes(&self) -> u64 {
        system::space::allocated_bytes(&self.file(LOG)).unwrap_or(0)
    }

    fn create_new_log(&self) -> Result<Box<dyn NewLog>> {
        let new = replacing::NewLogFile::create(self).map_err(|error| unreplaced("the consensus log", error))?;
        Ok(Box::new(new))
    }

    fn rename_unusable_log(&self) -> Result<()> {
        for (name, renamed) in [(LOG, LOG_DAMAGED), (JOURNAL, JOURNAL_DAMAGED)] {
            self.rename(name, renamed, "the damaged consensus log cannot be renamed")?;
        }
        sync_directory(&self.path)
    }

    fn archive_log(&self, cluster: &str) -> Result<()> {
        let archived = format!("{LOG}.{cluster}");
        if self.file(&archived).exists() {
            self.remove(LOG)?;
        } else {
            let failure = "the consensus log of the old cluster cannot be renamed";
            self.rename(JOURNAL, &format!("{JOURNAL}.{cluster}"), failure)?;
            self.rename(LOG, &archived, failure)?;
        }
        sync_directory(&self.path)
    }

    fn open_store(&self, kind: StoreKind) -> Result<Arc<dyn Engine>> {
        check_kind(self, kind)?;
        if kind != StoreKind::Memory {
            self.remove(IN_MEMORY)?;
        } else if !self.file(IN_MEMORY).exists() {
            self.replace(IN_MEMORY, "store.memory.new", &[])?;
        }

        let engine: Result<Arc<dyn Engine>, StoreError> = match kind {
            StoreKind::Redb => self.open_redb().map(|engine| engine as _),
            StoreKind::Memory => open_memory(self),
            #[cfg(feature = "sled")]
            StoreKind::Sled => self.open_sled(&self.store_in_use(SLED)),
            #[cfg(feature = "fjall")]
            StoreKind::Fjall => self.open_fjall(&self.store_in_use(FJALL)),
            other => unreachable!("each engine has a feature of this crate, but not {other:?}"),
        };
        self.watch_store_directories();

        let spilling = |engine| SpillingEngine::open(engine, self.spill_file());
        let engine = if kind == StoreKind::Memory { engine } else { engine.and_then(spilling) };
        engine.map_err(|error| self.with_path(error.in_replicated_store()))
    }

    fn open_snapshot_file(&self, side: SnapshotFile) -> Result<RandomAccessFile, StoreError> {
        let file = self.open_or_create(side.name())?;
        // Sync the name, too: a marker must not survive the file to which it refers.
        system::sync_directory(&self.path)?;
        side.contents(Arc::new(file), self.encryption())
    }

    fn has_snapshot_file(&self, side: SnapshotFile) -> bool {
        self.file(side.name()).exists()
    }

    fn remove_snapshot_file(&self, side: SnapshotFile) -> Result<()> {
        self.remove(side.name())
    }

    fn write_marker(&self, marker: &[u8]) -> Result<()> {
        self.replace(MARKER, "install.new", marker)
    }

    fn read_marker(&self) -> Result<Option<Vec<u8>>> {
        self.read(MARKER)
    }

    fn remove_marker(&self) -> Result<()> {
        self.remove(MARKER)?;
        sync_directory(&self.path)
    }

    fn create_new_store(&self, kind: StoreKind) -> Result<Option<Arc<dyn Engine>>> {
        self.remove_new_store()?;
        let engine: Result<Arc<dyn Engine>, StoreError> = match kind {
            StoreKind::Redb => {
                let path = replacing::new_redb_path(self).map_err(|error| unreplaced("the store", error))?;
                RedbEngine::open_file(&path, self.memory(), self.encryption()).map(|engine| Arc::new(engine) as _)
            }
            StoreKind::Memory => return Ok(None),
            #[cfg(feature = "sled")]
            StoreKind::Sled => self.open_sled(&self.file(SLED_NEW)),
            #[cfg(feature = "fjall")]
            StoreKind::Fjall => self.open_fjall(&self.file(FJALL_NEW)),
            other => unreachable!("each engine has a feature of this crate, but not {other:?}"),
        };
        Ok(Some(engine.map_err(StoreError::into_error)?))
    }

    fn install_new_store(&self, kind: StoreKind, round: u64, replaced: ReplacedStore) -> Result<()> {
        // Stop compaction first: its copy of the old store must not replace the new one.
        self.store.close();
        let installed = match kind {
            StoreKind::Redb => replacing::install_file(self, REDB, REDB_NEW, replaced),
            StoreKind::Memory => {
                replacing::install_file(self, MEMORY, SnapshotFile::Incoming.name(), ReplacedStore::Gone)
            }
            #[cfg(feature = "sled")]
            StoreKind::Sled => replacing::install_directory(self, SLED, SLED_NEW, round),
            #[cfg(feature = "fjall")]
            StoreKind::Fjall => replacing::install_directory(self, FJALL, FJALL_NEW, round),
            other => unreachable!("each engine has a feature of this crate, but not {other:?}"),
        };
        let _ = round;
        installed.map_err(|error| unreplaced(&format!("the store in `{}`", self.path.display()), error))
    }

    fn remove_new_store(&self) -> Result<()> {
        for new in [REDB_NEW, "store.redb.new.unfinished"] {
            let removed = self.target(REDB, new).and_then(|target| target.remove_temporary());
            removed.map_err(|error| {
                Error::storage(format!("{} cannot be removed ({error})", self.file(new).display()), error)
            })?;
        }
        let replaced = [SLED, FJALL].into_iter().flat_map(|name| self.stores(name).into_iter().rev().skip(1));
        for stale in replaced.chain([self.file(SLED_NEW), self.file(FJALL_NEW)]) {
            // The lock goes first. Otherwise an engine that is still open would report its missing files as damage.
            let _ = fs::remove_file(stale.join(LOCK));
            match fs::remove_dir_all(&stale) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(Error::storage(format!("{} cannot be removed", stale.display()), error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn archive_cluster_files(&self, cluster: &str, metadata: &[u8]) -> Result<()> {
        let archive_path = self.file(&archive_name(cluster));
        let moved = || -> std::io::Result<()> {
            create_private_directories(&archive_path)?;
            let mut metadata_file =
                private_file().create(true).truncate(true).open(archive_path.join(METADATA_FILE))?;
            metadata_file.write_all(&SmallFile::encode(metadata, self.encryption())?)?;
            metadata_file.sync_all()?;
            for entry in fs::read_dir(&self.path)? {
                let name = entry?.file_name();
                let belongs = name.to_str().is_some_and(|name| {
                    [LOG, JOURNAL, "store.", CHANGES, EVENTUAL, EVENTUAL_JOURNAL, "snapshot.", MARKER]
                        .iter()
                        .any(|prefix| name.starts_with(prefix))
                });
                if belongs {
                    self.watched.forget(&name.to_string_lossy());
                    fs::rename(self.path.join(&name), archive_path.join(&name))?;
                }
            }
            system::sync_directory(&archive_path)
        };
        moved().map_err(|error| {
            Error::storage(format!("the files of this cluster cannot be moved to `{}`", archive_path.display()), error)
        })?;
        sync_directory(&self.path)
    }

    fn archive_path(&self, cluster: &str) -> String {
        self.file(&archive_name(cluster)).display().to_string()
    }
}

fn unreplaced(what: &str, error: std::io::Error) -> Error {
    Error::storage(format!("{what} cannot be replaced: {error}"), error)
}

/// Loads a snapshot into memory.
pub(crate) fn load_snapshot(
    engine: &MemoryEngine,
    stored: RandomAccessFile,
    encryption: &Encryption,
) -> Result<(), StoreError> {
    let file = Contents::open(stored, encryption)?.file;
    let filled = ArchiveReader::begin(&*file)
        .and_then(|rows| rows.into_engine(engine, RoundSource::Node.name().as_bytes(), &|| true));
    match filled {
        Ok(_) => Ok(()),
        Err(ArchiveError::Disk(error)) => Err(error.into()),
        Err(ArchiveError::Store(error)) => Err(error),
        Err(error) => Err(StoreError::Damaged(format!("the snapshot from which it is loaded: {error}"))),
    }
}

/// Returns the size of the files of the records in a directory, and that of the log.
pub(super) fn file_bytes(directory: &Path) -> (u64, u64) {
    let stores = [REDB, CHANGES, EVENTUAL, EVENTUAL_JOURNAL, SLED, FJALL]
        .into_iter()
        .flat_map(|name| stores_in(directory, name));
    (stores.map(|store| bytes_of(&store)).sum(), bytes_of(&directory.join(LOG)) + bytes_of(&directory.join(JOURNAL)))
}

fn bytes_of(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(file) if !file.is_dir() => file.len(),
        _ => fs::read_dir(path).into_iter().flatten().flatten().map(|entry| bytes_of(&entry.path())).sum(),
    }
}

fn archive_name(cluster: &str) -> String {
    format!("left-{cluster}")
}

#[cfg(test)]
mod tests;
