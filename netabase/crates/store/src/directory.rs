//! The data directory of a node or a client: its lock, its free space, and the file of the eventually consistent records.
//! `node/volume.rs` has the other files, which only members of a cluster need.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use self::compaction_files::DirectoryCompactionFiles;
pub use self::conversion::{CloseLog, convert_directory};
pub use self::keys::check_key;
use self::lock::lock;
pub use self::lock::{LOCK, wait_until_unlocked};
pub use self::own_files::is_part_of_directory;
pub use self::reserve_file::ReserveFile;
use self::space::FreeSpace;
pub use self::space::{FULL_BYTES, LOW_WATER_BYTES, write_refusal};
pub use self::spill_file::CHANGES;
pub use self::store_directories::stores_in;
pub use self::watched_files::WatchedFiles;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::memory::Memory;
use crate::sealing::Encryption;
use crate::storage::journal::JournalFile;
use crate::storage::{
    CompactLimits, CompactingEngine, CurrentEngine, DiskFullPolicy, Engine, JournaledEngine, OpenFileGuard,
    ScratchFolder, StoreError, check_small_file, file_backend, is_empty_file, prefer_newest_commit, read_file,
};
use crate::system;
use crate::system::access::create_private_directories;
use crate::system::space::free_bytes;
use crate::tasks;
use crate::tasks::time::Instant;

mod compaction_files;
mod conversion;
mod files;
mod keys;
mod lock;
mod own_files;
mod reserve_file;
mod space;

mod spill_file;
mod store_directories;
mod watched_files;

/// The disk operations that every node needs.
pub trait Disk: Debug + Send + Sync {
    /// Opens the file of the eventually consistent records, or creates it.
    fn open_eventual_store(&self) -> Result<Arc<dyn Engine>>;
    fn has_eventual_store(&self) -> bool;
    /// Opens a file for reading, as it is stored. A missing file reads like an empty one. No database may have it open.
    fn read_file(&self, name: &str) -> Result<Arc<dyn redb::StorageBackend>, StoreError>;
    /// Returns the policy of the store's files, which also reports when they are closed.
    fn disk_full_policy(&self) -> Arc<DiskFullPolicy>;
    /// Returns how many bytes can still be written; `None` if that is unknown.
    fn free_bytes(&self) -> Option<u64>;
    /// Returns the reserve file. `None` if these disks need none.
    fn reserve_file(&self) -> Option<ReserveFile>;
    /// Returns the budget of the node or the client, within which the files have their caches.
    fn memory(&self) -> &Memory;
    fn encryption(&self) -> &Encryption;
    /// Returns the folder for temporary files. `None` for simulated disks.
    fn scratch_folder(&self) -> Option<ScratchFolder> {
        None
    }
    /// Returns the files that must stay in place. `None` for simulated disks.
    fn watched_files(&self) -> Option<Arc<WatchedFiles>> {
        None
    }
}

/// A data directory that only this process has open.
#[derive(Debug)]
pub struct Directory {
    pub path: PathBuf,
    /// Tells this directory from another one that later gets its path.
    id: Option<system::FileId>,
    memory: Memory,
    encryption: Encryption,
    pub disk_full_policy: Arc<DiskFullPolicy>,
    compact_limits: CompactLimits,
    /// The replicated records. Their compaction must end before another store replaces them.
    pub store: Arc<CurrentEngine>,
    pub watched: Arc<WatchedFiles>,
    free_space: FreeSpace,
    _open: OpenFileGuard,
}

/// How long a shutdown waits until readers have closed the files.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub const EVENTUAL: &str = "eventual.redb";
pub const EVENTUAL_JOURNAL: &str = "eventual.journal";
pub const EVENTUAL_COMPACT: &str = "eventual.redb.compact";
pub const LOG: &str = "log.redb";
pub const JOURNAL: &str = "log.journal";
pub const REDB: &str = "store.redb";
pub const REDB_COMPACT: &str = "store.redb.compact";
pub const SLED: &str = "store.sled";
pub const FJALL: &str = "store.fjall";

impl Directory {
    /// Opens the directory, and creates it if necessary.
    pub fn open(path: &Path, memory: Memory, encryption: Encryption) -> Result<Self> {
        let directory = Directory::lock(path, memory, encryption)?;
        check_key(path, &directory.encryption)?;

        for name in [REDB, EVENTUAL, CHANGES, LOG] {
            system::replace::recover(&path.join(name))
                .map_err(|error| in_directory(path, Error::storage(format!("`{name}` cannot be renamed"), error)))?;
        }
        if directory.encryption.is_on() {
            conversion::remove_copies(path).map_err(|error| in_directory(path, StoreError::Io(error).into_error()))?;
            keys::change_keys(path, &directory.encryption)?;
        }
        Ok(directory)
    }

    /// Like [`open`](Self::open), but looks at no file. For a caller that only removes them.
    pub fn lock(path: &Path, memory: Memory, encryption: Encryption) -> Result<Self> {
        create_private_directories(path).map_err(|source| Error::DataDirectory {
            reason: format!(
                "`{}` cannot be created: {source}; choose another directory with `data_dir`",
                path.display()
            )
            .into(),
        })?;
        // Another program may have created the directory without a sync.
        system::sync_entry(path).map_err(|error| unsynced(system::directory_of(path), &error))?;
        let lock = lock(path).map_err(|error| in_directory(path, error.into_error()))?;

        let disk_full_policy = Arc::new(DiskFullPolicy::default());
        disk_full_policy.set_directory_lock(lock);
        // The program may change its working directory later.
        let path = &std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let watched = Arc::new(WatchedFiles::new(path));
        watched.watch(LOCK);
        Ok(Directory {
            path: path.to_owned(),
            id: system::file_id(path).map_err(|error| StoreError::Io(error).into_error())?,
            memory,
            encryption,
            _open: disk_full_policy.count_open_file(),
            disk_full_policy,
            compact_limits: CompactLimits::default(),
            store: Arc::default(),
            watched,
            free_space: FreeSpace::default(),
        })
    }

    /// Sets the limits of compaction, so that tests can compact small files.
    #[cfg(any(test, feature = "testing"))]
    pub fn with_compact_limits(mut self, limits: CompactLimits) -> Self {
        self.compact_limits = limits;
        self
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Opens a redb file. Compaction replaces it by a copy, which has the other name until then.
    fn open_redb_file(&self, names: [&str; 2]) -> Result<Arc<CompactingEngine>, StoreError> {
        DirectoryCompactionFiles::new(self, names).open().map_err(StoreError::of_own_file)
    }

    /// No log repeats the writes of this file, so it must not open as an earlier or an empty one.
    fn check_eventual_file(&self) -> Result<(), StoreError> {
        if !self.file(EVENTUAL).is_file() {
            return Ok(());
        }
        let file = std::fs::File::options().read(true).write(true).open(self.file(EVENTUAL))?;
        let file = Arc::new(file_backend(file)?);
        if is_empty_file(&*file, &self.encryption)? {
            return Err(StoreError::Damaged("the file is empty".into()));
        }

        prefer_newest_commit(file.clone(), &self.encryption)?;
        check_small_file(file, &self.encryption)
    }

    fn open_eventual_files(&self) -> Result<JournaledEngine, StoreError> {
        self.check_eventual_file()?;
        let engine = self.open_redb_file([EVENTUAL, EVENTUAL_COMPACT])?;
        let journal = self.open_or_create(EVENTUAL_JOURNAL)?;
        self.watched.watch(EVENTUAL_JOURNAL);
        system::sync_directory(&self.path)?;
        JournaledEngine::open(engine, JournalFile::open(Arc::new(journal), &self.encryption)?)
    }

    pub fn with_path(&self, error: Error) -> Error {
        in_directory(&self.path, error)
    }

    pub fn open_redb(&self) -> Result<Arc<CompactingEngine>, StoreError> {
        let engine = self.open_redb_file([REDB, REDB_COMPACT])?;
        self.store.add(&engine);
        Ok(engine)
    }
}

impl Disk for Directory {
    fn open_eventual_store(&self) -> Result<Arc<dyn Engine>> {
        Ok(Arc::new(self.open_eventual_files().map_err(|error| self.with_path(error.in_eventual_store()))?))
    }

    fn has_eventual_store(&self) -> bool {
        self.file(EVENTUAL).exists()
    }

    fn read_file(&self, name: &str) -> Result<Arc<dyn redb::StorageBackend>, StoreError> {
        read_file(&self.file(name))
    }

    fn disk_full_policy(&self) -> Arc<DiskFullPolicy> {
        Arc::clone(&self.disk_full_policy)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.free_space.bytes(Instant::now(), || free_bytes(&self.path))
    }

    fn reserve_file(&self) -> Option<ReserveFile> {
        Some(ReserveFile::new(&self.path))
    }

    fn memory(&self) -> &Memory {
        &self.memory
    }

    fn encryption(&self) -> &Encryption {
        &self.encryption
    }

    fn scratch_folder(&self) -> Option<ScratchFolder> {
        Some(ScratchFolder { path: self.path.clone(), encryption: self.encryption.clone() })
    }

    fn watched_files(&self) -> Option<Arc<WatchedFiles>> {
        Some(Arc::clone(&self.watched))
    }
}

/// Fails if `store.redb` has a damaged page. A large file is left to the check in the background.
pub fn check_store(disk: &dyn Disk) -> Result<()> {
    disk.read_file(REDB)
        .and_then(|file| check_small_file(file, disk.encryption()))
        .map_err(StoreError::in_replicated_store)
}

/// Resolves when the files are closed, so that another node can open them.
pub async fn wait_until_closed(disk_full_policy: &Arc<DiskFullPolicy>) {
    let disk_full_policy = Arc::clone(disk_full_policy);
    tasks::wait_for_threads(CLOSE_TIMEOUT, move || !disk_full_policy.has_open_files()).await;
}

pub fn sync_directory(path: &Path) -> Result<()> {
    system::sync_directory(path).map_err(|error| unsynced(path, &error))
}

fn unsynced(path: &Path, error: &std::io::Error) -> Error {
    let remedy = match error.kind() {
        std::io::ErrorKind::PermissionDenied => "let this user read and write the data directory",
        _ => "use a directory on a local disk",
    };
    Error::DataDirectory { reason: format!("`{}` cannot be synced: {error}; {remedy}", path.display()).into() }
}

/// Adds the path to an error of the data directory.
pub fn in_directory(path: &Path, error: Error) -> Error {
    let prefix = format!("`{}`: ", path.display());
    match error {
        Error::DataDirectory { reason } if !reason.starts_with(&prefix) => {
            Error::DataDirectory { reason: reason.with_text(prefix + &reason) }
        }
        other => other,
    }
}
