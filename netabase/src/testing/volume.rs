//! The files of a node on disks that can lose power.
//!
//! Invariants:
//! - A handle from before a power cut can neither read nor write afterwards, including the node metadata file. So a
//!   node that still runs for a moment after the cut leaves nothing behind.
//! - Creating, removing or renaming a file is durable only after a sync of the directory.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use netabase_store::testing::{Folder, Names};

use self::site::{DiskSite, NewLogSite, SpillSite};
use super::Fuse;
use super::{ForgetfulDisk, Unsynced};
use crate::consensus::{LogFiles, NewLog};
use crate::directory::{Disk, EVENTUAL, EVENTUAL_JOURNAL, REDB as STORE, ReserveFile};
use crate::error::{Error, Result, key_error};
use crate::memory::Memory;
use crate::node::{
    MARKER, METADATA_COPY, METADATA_FILE, ReplacedStore, SnapshotFile, Volume, intact_metadata, load_snapshot,
};
use crate::sealing::{Encryption, SmallFile};
use crate::storage::archive::RandomAccessFile;
use crate::storage::journal::JournalFile;
use crate::storage::{
    CompactLimits, CompactingEngine, CurrentEngine, DiskFullPolicy, Engine, JournaledEngine, MemoryEngine,
    OverflowFile, RedbEngine, SpillingEngine, StoreError, StoreKind, check_small_file, prefer_newest_commit,
};
use crate::testing::ForgetfulDiskInternal as _;

/// The files of a node: the node metadata file and the marker of a snapshot installation, which are replaced
/// atomically, the disk of the log, and a directory with all other files.
#[derive(Clone, Debug)]
pub(crate) struct Disks(Arc<Mutex<Files>>);

#[derive(Debug)]
struct Files {
    /// How often the power was cut.
    cuts: u64,
    encryption: Encryption,
    /// The files that are replaced atomically.
    small: BTreeMap<&'static str, Vec<u8>>,
    log: Option<ForgetfulDisk>,
    /// The last log that could not be used.
    unusable_log: Option<ForgetfulDisk>,
    /// The logs of clusters that the node has left.
    left: BTreeMap<String, ForgetfulDisk>,
    /// The metadata file of a cluster that the node has left. The other files of that cluster are deleted.
    aside: Option<Vec<u8>>,
    folder: Folder,
    fuse: Option<Fuse>,
    /// How many markers were refused for lack of space. `None` if there is space.
    markers_refused: Option<u64>,
    /// `None` if the disk does not report its free space.
    size: Option<u64>,
}

const EVENTUAL_COMPACT: &str = "eventual.redb.compact";
const STORE_COMPACT: &str = "store.redb.compact";
const STORE_NEW: &str = "store.redb.new";
const STORE_REPLACED: &str = "store.redb.replaced";
/// The snapshot from which a store in memory starts.
const MEMORY: &str = "store.snapshot";

impl Disks {
    /// Returns other disks with the same content, like a copy of the directory. The node must not be running.
    pub(crate) fn duplicate(&self) -> Self {
        let files = self.files();
        let copied: Names = files.folder.names.iter().map(|(name, disk)| (*name, disk.copy())).collect();
        let copy = Disks::new();
        let mut into = copy.files();
        into.encryption = files.encryption.clone();
        into.small = files.small.clone();
        into.aside = files.aside.clone();
        into.unusable_log = files.unusable_log.as_ref().map(ForgetfulDisk::copy);
        into.log = files.log.as_ref().map(ForgetfulDisk::copy);
        into.left = files.left.iter().map(|(name, disk)| (name.clone(), disk.copy())).collect();
        into.folder = Folder::new(copied);
        drop(into);
        copy
    }

    pub(crate) fn new() -> Self {
        let folder = Folder::new(Names::from([(STORE, ForgetfulDisk::new())]));
        let files = Files {
            cuts: 0,
            encryption: new_encryption(),
            small: BTreeMap::new(),
            unusable_log: None,
            log: None,
            left: BTreeMap::new(),
            aside: None,
            folder,
            fuse: None,
            markers_refused: None,
            size: None,
        };
        Disks(Arc::new(Mutex::new(files)))
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn log(&self) -> ForgetfulDisk {
        self.files().log.get_or_insert_default().clone()
    }

    pub(crate) fn store(&self) -> ForgetfulDisk {
        self.files().folder.names[STORE].clone()
    }

    /// Returns the bytes of the files with the eventually consistent records.
    pub(crate) fn eventual_file(&self) -> Vec<u8> {
        let files = self.files();
        [EVENTUAL, EVENTUAL_JOURNAL]
            .iter()
            .flat_map(|name| files.folder.names.get(name))
            .flat_map(ForgetfulDisk::bytes)
            .collect()
    }

    pub(crate) fn power_cut(&self, unsynced: Unsynced) {
        let mut files = self.files();
        files.cuts += 1;
        files.log = files.log.take().map(|disk| disk.power_cut(unsynced));
        files.left.values_mut().for_each(|disk| *disk = disk.power_cut(unsynced));
        files.folder.power_cut(unsynced);
        files.set_fuse(None);
    }

    /// Returns the log of a cluster that the node has left.
    #[cfg(test)]
    pub(crate) fn left_log(&self, cluster: &str) -> Option<ForgetfulDisk> {
        self.files().left.get(cluster).cloned()
    }

    pub(crate) fn lose_log(&self) {
        self.files().log = None;
    }

    /// Refuses new markers as if the disk were full; `false` ends this.
    #[cfg(test)]
    pub(crate) fn refuse_markers(&self, refuse: bool) {
        self.files().markers_refused = refuse.then_some(0);
    }

    /// Returns how many markers were refused.
    #[cfg(test)]
    pub(crate) fn markers_refused(&self) -> u64 {
        self.files().markers_refused.unwrap_or(0)
    }

    /// Lets this many more changes succeed on all of these disks. The next power cut removes the fuse.
    pub(crate) fn set_fuse(&self, fuse: &Fuse) {
        self.files().set_fuse(Some(fuse.clone()));
    }
}

fn new_encryption() -> Encryption {
    #[cfg(feature = "encryption")]
    if crate::simulated::World::current().is_some_and(|world| world.encrypts_disks.get()) {
        return crate::sealing::EncryptionKey::from(crate::entropy::bytes()).into();
    }
    Encryption::OFF
}

impl Files {
    fn read_small(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let file = self.small.get(name).map(|file| SmallFile::decode(file.clone(), &self.encryption)).transpose();
        Ok(file.map_err(|problem| key_error(name.as_ref(), problem))?.map(SmallFile::into_contents))
    }

    fn write_small(&mut self, name: &'static str, contents: &[u8]) -> Result<()> {
        let file = SmallFile::encode(contents, &self.encryption).map_err(|error| StoreError::Io(error).into_error())?;
        self.small.insert(name, file);
        Ok(())
    }

    fn set_fuse(&mut self, fuse: Option<Fuse>) {
        for disk in self.folder.names.values().chain(&self.log).chain(self.left.values()) {
            disk.set_fuse(fuse.clone());
        }
        self.fuse = fuse;
    }

    fn burn(&self) -> Result<(), StoreError> {
        Ok(self.fuse.as_ref().map_or(Ok(()), Fuse::burn)?)
    }

    fn new_disk(&self) -> ForgetfulDisk {
        let disk = ForgetfulDisk::new();
        disk.set_fuse(self.fuse.clone());
        disk
    }

    fn change(&mut self, change: impl FnOnce(&mut Names)) -> Result<(), StoreError> {
        self.burn()?;
        self.folder.change(change);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.burn()?;
        self.folder.sync();
        Ok(())
    }
}

/// The disks as one start of a node uses them. They are valid until the next power cut.
#[derive(Debug)]
pub(crate) struct MountedDisks {
    disks: Disks,
    cuts: u64,
    encryption: Encryption,
    store: CurrentEngine,
    memory: Memory,
    disk_full_policy: Arc<DiskFullPolicy>,
}

impl Disks {
    /// Returns the disks for the next start of the node.
    pub(crate) fn mount(&self) -> MountedDisks {
        let cuts = self.files().cuts;
        self.mount_after(cuts)
    }

    fn mount_after(&self, cuts: u64) -> MountedDisks {
        MountedDisks {
            disks: self.clone(),
            cuts,
            encryption: self.files().encryption.clone(),
            store: CurrentEngine::default(),
            memory: Memory::default(),
            disk_full_policy: Arc::default(),
        }
    }
}

impl MountedDisks {
    pub(crate) fn with_memory(self, memory: Memory) -> Self {
        MountedDisks { memory, ..self }
    }

    fn powered(&self) -> Result<MutexGuard<'_, Files>, StoreError> {
        let files = self.disks.files();
        if files.cuts == self.cuts {
            Ok(files)
        } else {
            Err(StoreError::Io(io::Error::other("the power of this disk was cut after it was opened")))
        }
    }

    fn files(&self) -> Result<MutexGuard<'_, Files>> {
        self.powered().map_err(StoreError::into_error)
    }

    /// Returns the disk with this name. Creates it, with a durable name, if there is none.
    fn open_or_create(&self, name: &'static str) -> Result<ForgetfulDisk, StoreError> {
        let mut files = self.powered()?;
        if !files.folder.names.contains_key(name) {
            let disk = files.new_disk();
            files.change(|names| drop(names.insert(name, disk)))?;
            files.sync()?;
        }
        Ok(files.folder.names[name].clone())
    }

    /// Opens a redb file. Compaction replaces it by a copy, which has the other name until then.
    fn open_redb_file(&self, file: &'static str, copy: &'static str) -> Result<Arc<CompactingEngine>, StoreError> {
        let disk = self.open_or_create(file)?;
        let files = DiskSite { file, copy, disks: self.disks.clone(), cuts: self.cuts };
        let disk = OverflowFile::new(disk, Arc::clone(&self.disk_full_policy));
        let engine = RedbEngine::open_cached(disk, self.memory.budget().cache_bytes(), &self.memory, &self.encryption)?;
        Ok(CompactingEngine::new(Arc::new(engine), Box::new(files), CompactLimits::default()))
    }

    pub(crate) fn open_redb(&self) -> Result<Arc<CompactingEngine>, StoreError> {
        let engine = self.open_redb_file(STORE, STORE_COMPACT)?;
        self.store.add(&engine);
        Ok(engine)
    }
}

impl Volume for MountedDisks {
    fn read_metadata(&self) -> Result<Option<Vec<u8>>> {
        let files = self.files()?;
        Ok(intact_metadata(files.read_small(METADATA_FILE)?, files.read_small(METADATA_COPY)?))
    }

    fn write_metadata(&self, metadata: &[u8]) -> Result<()> {
        let mut files = self.files()?;
        for name in [METADATA_FILE, METADATA_COPY] {
            files.burn().map_err(StoreError::into_error)?;
            files.write_small(name, metadata)?;
        }
        Ok(())
    }

    fn file_bytes(&self) -> (u64, u64) {
        (0, 0)
    }

    fn has_log(&self) -> bool {
        self.powered().is_ok_and(|files| files.log.is_some())
    }

    fn open_log(&self) -> Result<LogFiles, StoreError> {
        let log = {
            let mut files = self.powered()?;
            let log = files.log.clone().unwrap_or_else(|| files.new_disk());
            files.log.insert(log).clone()
        };
        open_log(&log, &self.encryption)
    }

    fn log_file_bytes(&self) -> u64 {
        let log = self.powered().ok().and_then(|files| files.log.clone());
        // As on a real disk, the parts that were never written take no space.
        log.and_then(|log| Some(redb::StorageBackend::len(&log).ok()?.min(log.bytes_used()))).unwrap_or(0)
    }

    fn create_new_log(&self) -> Result<Box<dyn NewLog>> {
        Ok(Box::new(NewLogSite(self.disks.mount_after(self.cuts))))
    }

    fn rename_unusable_log(&self) -> Result<()> {
        let mut files = self.files()?;
        if let Some(log) = files.log.take() {
            files.unusable_log = Some(log.copy());
        }
        Ok(())
    }

    fn archive_log(&self, cluster: &str) -> Result<()> {
        let mut files = self.files()?;
        files.burn().map_err(StoreError::into_error)?;
        if let Some(log) = files.log.take() {
            files.left.entry(cluster.to_owned()).or_insert(log);
        }
        Ok(())
    }

    fn open_store(&self, kind: StoreKind) -> Result<Arc<dyn Engine>> {
        let snapshot = self.files()?.folder.names.get(MEMORY).cloned();
        match kind {
            StoreKind::Redb => {
                let file = Box::new(SpillSite { disks: self.disks.clone(), cuts: self.cuts });
                self.open_redb().and_then(|engine| SpillingEngine::open(engine, file)).map_err(StoreError::into_error)
            }
            StoreKind::Memory => {
                let engine = MemoryEngine::default();
                if let Some(snapshot) = snapshot {
                    load_snapshot(&engine, Arc::new(snapshot), &self.encryption).map_err(StoreError::into_error)?;
                }
                Ok(Arc::new(engine))
            }
            other => Err(needs_directory(other)),
        }
    }

    fn open_snapshot_file(&self, side: SnapshotFile) -> Result<RandomAccessFile, StoreError> {
        side.contents(Arc::new(self.open_or_create(side.name())?), &self.encryption)
    }

    fn has_snapshot_file(&self, side: SnapshotFile) -> bool {
        self.powered().is_ok_and(|files| files.folder.names.contains_key(side.name()))
    }

    fn remove_snapshot_file(&self, side: SnapshotFile) -> Result<()> {
        self.files()?.change(|names| drop(names.remove(side.name()))).map_err(StoreError::into_error)
    }

    fn write_marker(&self, marker: &[u8]) -> Result<()> {
        let mut files = self.files()?;
        files.burn().map_err(StoreError::into_error)?;
        if let Some(refused) = &mut files.markers_refused {
            *refused += 1;
            return Err(StoreError::Io(io::ErrorKind::StorageFull.into()).into_error());
        }
        files.write_small(MARKER, marker)?;
        files.sync().map_err(StoreError::into_error)
    }

    fn read_marker(&self) -> Result<Option<Vec<u8>>> {
        self.files()?.read_small(MARKER)
    }

    fn remove_marker(&self) -> Result<()> {
        let mut files = self.files()?;
        files.burn().map_err(StoreError::into_error)?;
        files.small.remove(MARKER);
        files.sync().map_err(StoreError::into_error)
    }

    fn create_new_store(&self, kind: StoreKind) -> Result<Option<Arc<dyn Engine>>> {
        let disk = {
            let mut files = self.files()?;
            let disk = files.new_disk();
            let named = disk.clone();
            files.change(|names| drop(names.insert(STORE_NEW, named))).map_err(StoreError::into_error)?;
            files.sync().map_err(StoreError::into_error)?;
            disk
        };
        match kind {
            StoreKind::Redb => {
                Ok(Some(Arc::new(RedbEngine::open_backend(disk, &self.encryption).map_err(StoreError::into_error)?)))
            }
            StoreKind::Memory => Ok(None),
            other => Err(needs_directory(other)),
        }
    }

    fn install_new_store(&self, kind: StoreKind, _round: u64, replaced: ReplacedStore) -> Result<()> {
        self.store.close();
        let mut files = self.files()?;
        let (new, place) = match kind {
            StoreKind::Memory => (SnapshotFile::Incoming.name(), MEMORY),
            _ => (STORE_NEW, STORE),
        };
        files
            .change(|names| {
                if let Some(disk) = names.remove(new) {
                    let before = names.insert(place, disk);
                    if let Some(before) = before.filter(|_| replaced == ReplacedStore::Kept) {
                        names.insert(STORE_REPLACED, before);
                    }
                }
            })
            .map_err(StoreError::into_error)?;
        files.sync().map_err(StoreError::into_error)
    }

    fn archive_cluster_files(&self, _cluster: &str, metadata: &[u8]) -> Result<()> {
        let mut files = self.files()?;
        files.burn().map_err(StoreError::into_error)?;
        files.aside = Some(metadata.to_vec());
        files.log = None;
        files.small.remove(MARKER);
        let empty = files.new_disk();
        files.change(|names| *names = Names::from([(STORE, empty)])).map_err(StoreError::into_error)?;
        files.sync().map_err(StoreError::into_error)
    }

    fn archive_path(&self, cluster: &str) -> String {
        format!("left-{cluster}")
    }

    fn remove_new_store(&self) -> Result<()> {
        self.files()?.change(|names| drop(names.remove(STORE_NEW))).map_err(StoreError::into_error)
    }
}

/// Opens the files of a log that is on this disk.
pub(crate) fn open_log(disk: &ForgetfulDisk, encryption: &Encryption) -> Result<LogFiles, StoreError> {
    let database = crate::storage::open_database(disk.clone(), encryption)?;
    Ok(LogFiles { database, journal: JournalFile::open(Arc::new(disk.journal()), encryption)? })
}

impl Disk for MountedDisks {
    fn open_eventual_store(&self) -> Result<Arc<dyn Engine>> {
        let check = |file: RandomAccessFile| {
            prefer_newest_commit(Arc::clone(&file), &self.encryption)?;
            check_small_file(file, &self.encryption)
        };
        self.read_file(EVENTUAL).and_then(check).map_err(StoreError::in_eventual_store)?;
        let engine = self.open_redb_file(EVENTUAL, EVENTUAL_COMPACT).map_err(StoreError::into_error)?;
        let journal =
            self.open_or_create(EVENTUAL_JOURNAL).and_then(|file| JournalFile::open(Arc::new(file), &self.encryption));
        let journal = journal.map_err(StoreError::into_error)?;
        Ok(Arc::new(JournaledEngine::open(engine, journal).map_err(StoreError::in_eventual_store)?))
    }

    fn has_eventual_store(&self) -> bool {
        self.powered().is_ok_and(|files| files.folder.names.contains_key(EVENTUAL))
    }

    fn read_file(&self, name: &str) -> Result<RandomAccessFile, StoreError> {
        Ok(Arc::new(self.powered()?.disks().remove(name).unwrap_or_default()))
    }

    fn disk_full_policy(&self) -> Arc<DiskFullPolicy> {
        Arc::clone(&self.disk_full_policy)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.disks.free_bytes()
    }

    fn memory(&self) -> &Memory {
        &self.memory
    }

    fn encryption(&self) -> &Encryption {
        &self.encryption
    }

    fn reserve_file(&self) -> Option<ReserveFile> {
        None
    }
}

fn needs_directory(kind: StoreKind) -> Error {
    let engine = format!("{kind:?}").to_lowercase();
    Error::Configuration {
        option: "store",
        reason: format!(
            "{engine} needs a directory, but a node of a test cluster has disks in memory: use `StoreKind::Redb`, or \
             start the node in a directory"
        ),
    }
}

mod contents;
mod site;
#[cfg(test)]
mod tests;
