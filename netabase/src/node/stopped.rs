//! Reads the directory of a stopped node. A `Store` reads like a node that has only its records.
//!
//! Invariants:
//! - No file in the directory is created or changed.
//! - No node starts in the directory while it is being read.
//! - The rounds that only the log has are applied in memory, and only if the caller has the record types.

mod missing_writes;

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use libp2p::identity::Keypair;

use super::assemble::founding_roster;
use super::eventual_starts;
use super::manage::stuck_in;
use super::metadata::{NodeMetadata, StoredMetadata, checked_body, intact_metadata, partly_restored};
use super::recover_alone::OldLogs;
use super::volume::{
    FJALL, IN_MEMORY, JOURNAL_DAMAGED, LOG_DAMAGED, MARKER, MEMORY, METADATA_COPY, METADATA_FILE, SLED, file_bytes,
    load_snapshot, stores_in,
};
use crate::backup::{BackupParts, BackupSource, StoreCopy, StoreFile};
use crate::cluster::Round;
use crate::cluster::tool_message::StuckRecords;
use crate::consensus::SalvagedLog;
use crate::directory::{CHANGES, EVENTUAL, EVENTUAL_JOURNAL, JOURNAL, LOCK, LOG, REDB, check_key};
use crate::error::{Error, REPAIR_EVENTUAL, Result, damaged_directory, key_error, store_advice};
use crate::machine::{Machine, Roster, Versions};
use crate::network::{ClusterId, Identity, IdentityInternal as _};
use crate::schema::{Catalog, Descriptor, RecordId, codec};
use crate::sealing::{Encryption, SmallFile};
use crate::storage::journal::JournalFile;
use crate::storage::{
    Engine, FileLock, JournaledEngine, MemoryEngine, NamedFile, ReadOnlyFile, RedbEngine, Rows, SpillFile,
    SpillingEngine, Store, StoreError, Sum, View, layout, read_file,
};
use crate::system::lock::try_lock_shared;
use crate::system::replace::is_interrupted;
use crate::system::space::free_bytes;

/// A data directory in which no node runs.
#[derive(Debug)]
pub(crate) struct LockedDirectory {
    path: PathBuf,
    pub(crate) encryption: Encryption,
    /// Set if the path is that of a `Store`.
    pub(crate) store_file: Option<StoreFile>,
    /// A copy of a directory may lack this file.
    _lock: Option<FileLock>,
}

impl LockedDirectory {
    pub(crate) fn open(path: &Path, encryption: Encryption) -> Result<Self> {
        let refused = |reason: &str| Error::DataDirectory { reason: format!("`{}`: {reason}", path.display()).into() };
        let is_node = [METADATA_FILE, REDB, EVENTUAL].iter().any(|name| path.join(name).exists());
        if path.is_file() || (!is_node && StoreFile::is_at(path)) {
            return Ok(LockedDirectory {
                path: path.to_owned(),
                store_file: Some(StoreFile::open(path, &encryption)?),
                encryption,
                _lock: None,
            });
        }

        fs::read_dir(path).map_err(|error| refused(&error.to_string()))?;
        if !is_node {
            return Err(refused(
                "no node has used it: name the `data_dir` of a node, by default `netabase-data`, or the file of a `Store`",
            ));
        }
        let lock = match File::open(path.join(LOCK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            lock => Some(lock.map_err(|error| refused(&error.to_string()))?),
        };
        match lock.as_ref().map_or(Ok(()), try_lock_shared) {
            Ok(())
                if path.join(MARKER).exists()
                    || [REDB, EVENTUAL, LOG].iter().any(|name| is_interrupted(&path.join(name))) =>
            {
                Err(refused("its node stopped while it replaced its store: start it once, and it finishes that"))
            }
            Ok(()) => {
                let lock = lock.map(FileLock);
                check_key(path, &encryption)?;
                Ok(LockedDirectory { path: path.to_owned(), encryption, store_file: None, _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(refused("its node is running: stop it, or connect with an invite")),
            Err(TryLockError::Error(error)) => Err(refused(&error.to_string())),
        }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        free_bytes(&self.path)
    }

    /// Returns the size of the files of the records, and that of the log.
    pub(crate) fn file_bytes(&self) -> (u64, u64) {
        file_bytes(&self.path)
    }

    /// Returns each file of records that is damaged, with the reason. Reads all of them.
    pub(crate) fn damaged_files(&self) -> Result<Vec<(&'static str, String)>> {
        let mut damaged = Vec::new();
        for name in [REDB, CHANGES, EVENTUAL].into_iter().filter(|name| self.path.join(name).exists()) {
            match ReadOnlyFile::open(&self.path.join(name), &self.encryption)
                .and_then(|file| file.check_pages(&self.encryption))
            {
                Ok(()) => {}
                Err(StoreError::Io(error)) if error.raw_os_error().is_some() => {
                    return Err(self.unreadable(name, error));
                }
                Err(StoreError::Damaged(reason) | StoreError::Foreign(reason)) => damaged.push((name, reason)),
                Err(error) => damaged.push((name, error.to_string())),
            }
        }
        Ok(damaged)
    }

    /// Returns whether only one of the two metadata files is intact. Directories of earlier releases have no copy.
    pub(crate) fn has_damaged_metadata(&self) -> bool {
        let Ok(Some(copy)) = self.read(METADATA_COPY) else { return false };
        let file = self.read(METADATA_FILE).ok().flatten();
        checked_body(&copy).is_none() || intact_metadata(file.clone(), Some(copy)) != file
    }

    /// Returns `None` if the directory belongs to no cluster.
    pub(crate) fn metadata(&self) -> Result<Option<NodeMetadata>> {
        if self.store_file.is_some() {
            return Ok(None);
        }
        let bytes = match intact_metadata(self.read(METADATA_FILE)?, self.read(METADATA_COPY)?) {
            None if !self.path.join(LOG).exists() => return Ok(None),
            bytes => bytes.ok_or_else(|| damaged_directory("its file `node` is missing"))?,
        };
        match StoredMetadata::decode(&bytes)? {
            StoredMetadata::New { .. } => Ok(None),
            StoredMetadata::Restoring => Err(partly_restored()),
            StoredMetadata::Used(metadata) => Ok(Some(*metadata)),
        }
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match fs::read(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.unreadable(name, error)),
            Ok(file) => match SmallFile::decode(file, &self.encryption) {
                Ok(file) => Ok(Some(file.into_contents())),
                Err(problem) => Err(key_error(&self.path.join(name), problem)),
            },
        }
    }

    fn read_logs(&self, metadata: &NodeMetadata) -> Result<OldLogs> {
        let file = |name| read_file(&self.path.join(name)).map_err(StoreError::into_error);
        let read = |database, journal| {
            SalvagedLog::read(&file(database)?, &file(journal)?, metadata.log_owner(), &self.encryption)
        };
        // A bad sector under a log that was set aside must not hide the log in use.
        let set_aside = read(LOG_DAMAGED, JOURNAL_DAMAGED).unwrap_or_default();
        Ok(OldLogs { current: read(LOG, JOURNAL)?, set_aside })
    }

    /// Returns whether the node has last run with `StoreKind::Memory`.
    pub(crate) fn has_memory_store(&self) -> bool {
        self.path.join(IN_MEMORY).exists()
    }

    /// Loads the rows with which a store in memory begins.
    fn open_memory(&self) -> Result<Arc<dyn Engine>> {
        let engine = Arc::new(MemoryEngine::default());
        let path = self.path.join(MEMORY);
        if path.exists() {
            read_file(&path)
                .and_then(|file| load_snapshot(&engine, file, &self.encryption))
                .map_err(StoreError::into_error)?;
        }
        Ok(engine)
    }

    fn open_redb(&self) -> Result<Option<Arc<dyn Engine>>> {
        let path = self.path.join(REDB);
        path.exists().then(|| self.wrap_engine(false, open_read_only(&path, &self.encryption))).transpose()
    }

    /// If their journal is damaged, returns the records with the writes before that place, and the damage.
    fn open_eventual(&self) -> Result<(Option<Store>, Option<String>)> {
        let path = self.path.join(EVENTUAL);
        if !path.exists() {
            return Ok((None, None));
        }

        let mut damage = None;
        let engine = open_read_only(&path, &self.encryption).and_then(|engine| {
            let journal = JournalFile::open(read_file(&self.path.join(EVENTUAL_JOURNAL))?, &self.encryption)?;
            damage = JournaledEngine::salvage(&*engine, &journal)?;
            Ok(engine)
        });
        Ok((Some(Store::open_for_reading(self.wrap_engine(true, engine)?)?), damage))
    }

    /// Adds the spilled changes, and the name of the file to each error.
    fn wrap_engine(&self, is_eventual: bool, engine: Result<Arc<dyn Engine>, StoreError>) -> Result<Arc<dyn Engine>> {
        let file = self.named_file(is_eventual);
        let engine = engine.map_err(|error| file.explain(error).into_error())?;
        let changes = Box::new(ReadOnlyChanges { path: self.path.join(CHANGES), encryption: self.encryption.clone() });
        SpillingEngine::open(file.wrap(engine), changes).map_err(StoreError::into_error)
    }

    pub(crate) fn named_file(&self, is_eventual: bool) -> NamedFile {
        if self.store_file.is_some() {
            return NamedFile::of_standalone(&self.path);
        }
        if is_eventual {
            return NamedFile {
                path: self.path.join(EVENTUAL),
                advice: format!("Keep a copy of the directory. {REPAIR_EVENTUAL}"),
            };
        }
        let store = [REDB, SLED, FJALL].into_iter().find_map(|name| stores_in(&self.path, name).pop());
        NamedFile { path: store.unwrap_or_else(|| self.path.join(MEMORY)), advice: store_advice() }
    }

    fn open_copy(&self) -> Result<Option<(StoreCopy, Arc<dyn Engine>)>> {
        let mut engines = [("sled", SLED), ("fjall", FJALL)].into_iter();
        let found = engines.find_map(|(feature, name)| Some((feature, stores_in(&self.path, name).pop()?)));
        let Some((feature, path)) = found else { return Ok(None) };

        let copy = StoreCopy::open(&NamedFile { path, advice: store_advice() }, feature)?;
        let engine = self.wrap_engine(false, Ok(Arc::clone(&copy.engine)))?;
        Ok(Some((copy, engine)))
    }

    fn unreadable(&self, name: &str, error: io::Error) -> Error {
        Error::DataDirectory { reason: format!("`{}` cannot be read: {error}", self.path.join(name).display()).into() }
    }
}

fn open_read_only(path: &Path, encryption: &Encryption) -> Result<Arc<dyn Engine>, StoreError> {
    Ok(Arc::new(RedbEngine::open_read_only(ReadOnlyFile::open(path, encryption)?, encryption)?))
}

#[derive(Debug)]
struct ReadOnlyChanges {
    path: PathBuf,
    encryption: Encryption,
}

impl SpillFile for ReadOnlyChanges {
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError> {
        if self.path.exists() {
            open_read_only(&self.path, &self.encryption)
        } else {
            Err(StoreError::Damaged("the file is missing".into()))
        }
    }

    fn remove(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// The contents of the directory.
#[derive(Debug)]
pub(crate) struct StoppedNode {
    /// `None` in a private network, and for a `Store`.
    pub(crate) metadata: Option<NodeMetadata>,
    /// `None` if the directory belongs to no cluster, or the disk cannot read the log.
    logs: Option<OldLogs>,
    pub(crate) catalog: Catalog,
    replicated: Option<Store>,
    eventual: Option<Store>,
    /// Why the eventually consistent records lack their last writes.
    pub(crate) journal_damage: Option<String>,
    /// Must be dropped after the stores.
    _copy: Option<StoreCopy>,
    pub(crate) directory: LockedDirectory,
}

impl StoppedNode {
    /// Like `open`, but fails if the records were in memory and no `program` can rebuild them.
    pub(crate) fn open_records(directory: LockedDirectory, program: Option<Catalog>) -> Result<Self> {
        if program.is_none() && directory.has_memory_store() {
            return Err(no_store());
        }
        StoppedNode::open(directory, program)
    }

    /// With the record types of the node's `program`, also applies the rounds that only the log has.
    pub(crate) fn open(directory: LockedDirectory, program: Option<Catalog>) -> Result<Self> {
        let metadata = directory.metadata()?;
        let standalone = directory.store_file.as_ref().map(StoreFile::engine);
        let (copy, engine) = match standalone.or(directory.open_redb()?) {
            Some(engine) => (None, Some(engine)),
            None if directory.has_memory_store() => (None, Some(directory.open_memory()?)),
            None => directory.open_copy()?.unzip(),
        };
        if metadata.is_some() && engine.is_none() {
            return Err(no_store());
        }

        let logs = metadata.as_ref().and_then(|metadata| directory.read_logs(metadata).ok());
        let open_store = |engine| match (program, &metadata, &logs) {
            (Some(program), Some(metadata), Some(logs)) => replay(engine, program, metadata, logs),
            _ => Store::open_for_reading(engine),
        };
        let replicated = engine.map(open_store).transpose()?;

        let (eventual, journal_damage) = directory.open_eventual()?;
        let catalog = Catalog::of_stores(
            replicated.as_ref().map(schema_of).transpose()?,
            eventual.as_ref().map(schema_of).transpose()?,
        );
        Ok(StoppedNode { metadata, logs, catalog, replicated, eventual, journal_damage, _copy: copy, directory })
    }

    pub(crate) fn view(&self, is_eventual: bool) -> Result<View> {
        if is_eventual { &self.eventual } else { &self.replicated }.as_ref().map(Store::view).ok_or_else(no_store)
    }

    /// Returns the last round in the records.
    pub(crate) fn applied(&self) -> Round {
        self.replicated.as_ref().map_or(0, Store::applied)
    }

    /// Returns the last round in the files of the store.
    pub(crate) fn durable_round(&self) -> Round {
        self.replicated.as_ref().map_or(0, Store::durable_round)
    }

    /// Returns the log in use. `None` if the directory belongs to no cluster, or the disk cannot read the log.
    pub(crate) fn log(&self) -> Option<&SalvagedLog> {
        self.logs.as_ref().map(|logs| &logs.current)
    }

    /// Returns the last round in the log. `None` if there is no intact log.
    pub(crate) fn log_end(&self) -> Option<Round> {
        Some(self.log()?.mirror()?.end())
    }

    /// Returns whether the key that the directory had at its last start is missing or damaged.
    pub(crate) fn has_lost_key(&self) -> bool {
        let is_valid = |key: Vec<u8>| Keypair::from_protobuf_encoding(&key).is_ok();
        let had_key = self.metadata.as_ref().is_some_and(|metadata| metadata.has_key_file);
        had_key && self.directory.read(Identity::FILE).is_ok_and(|key| !key.is_some_and(is_valid))
    }

    pub(crate) fn has_older_eventual_store(&self) -> bool {
        let is_older = |metadata| matches!(eventual_starts::is_older(metadata, self.eventual.as_ref()), Ok(true));
        self.metadata.as_ref().is_some_and(is_older)
    }

    /// Returns the records that the last program could not convert.
    pub(crate) fn stuck(&self) -> Result<Vec<StuckRecords>> {
        let versions = self.replicated.as_ref().map(|store| Versions::load(&store.view())).transpose()?;
        stuck_in(&self.catalog, &versions.unwrap_or_default(), self.eventual.as_ref().map(Store::view).as_ref())
    }

    pub(crate) fn roster(&self) -> Result<Roster> {
        let Some(metadata) = &self.metadata else { return Ok(Roster::default()) };
        Ok(Roster::load(&self.view(false)?)?.unwrap_or_else(|| founding_roster(metadata)))
    }

    /// Returns whether the rows match the checksum that every write has updated. Reads all of them.
    pub(crate) fn has_valid_checksum(&self) -> Result<bool> {
        for store in self.replicated.iter().chain(&self.eventual) {
            if Sum::of_view(&store.view(), &|| true)? != store.sum() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The same for one store, but fails with the file and the remedy.
    pub(crate) fn check_rows(&self, is_eventual: bool, is_wanted: &dyn Fn() -> bool) -> Result<()> {
        let view = self.view(is_eventual)?;
        let damage = match &self.journal_damage {
            Some(damage) if is_eventual => damage.clone(),
            _ if Sum::of_view(&view, is_wanted)? == view.sum() => return Ok(()),
            _ => "its rows do not match their checksum".to_owned(),
        };
        Err(self.directory.named_file(is_eventual).explain(StoreError::Damaged(damage)).into_error())
    }

    pub(crate) fn backup_parts(&self) -> BackupParts<BackupSource> {
        // A restore draws new ids.
        let id = self.metadata.as_ref().map_or(ClusterId([0; 16]), NodeMetadata::cluster);
        BackupParts {
            replicated: self.replicated.as_ref().map(|store| (id, store.view().archive_source())),
            eventual: self.eventual.as_ref().map(|store| (id, store.view().into_eventual_backup())),
        }
    }
}

/// Opens the store, and applies the later rounds up to the first gap. They stay in memory, as they did in the node.
fn replay(engine: Arc<dyn Engine>, program: Catalog, metadata: &NodeMetadata, logs: &OldLogs) -> Result<Store> {
    let mut machine = Machine::open(Store::open(engine)?, program, founding_roster(metadata))?;
    // A write is acknowledged before the log marks its round as chosen, so accepted rounds count, too.
    logs.apply(&mut machine, usize::MAX, |_| true)?;
    Ok(machine.into_store())
}

/// Returns the record types that are in use.
fn schema_of(store: &Store) -> Result<Descriptor> {
    // From the view, since a round in memory may have activated a version.
    let stored = store.view().get(&layout::meta_key(layout::META_DESCRIPTOR))?;
    let Some(stored) = stored else { return Ok(Descriptor::new(Vec::new())) };
    let damaged = |error| StoreError::Damaged(format!("the stored schema cannot be decoded: {error}")).into_error();
    let versions = Versions::load(&store.view())?;
    Ok(codec::decode::<Descriptor>(&stored)
        .map_err(damaged)?
        .only_active(|name| versions.active(RecordId::named(name))))
}

fn no_store() -> Error {
    Error::DataDirectory { reason: "it has no store, because that was removed or the node uses `StoreKind::Memory`: start the node, and connect with an invite. For a store in memory, `Inspector::open_as` also works".into() }
}
