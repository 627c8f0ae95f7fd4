//! A store and its copy, in a directory that can lose power.

use std::sync::{Arc, Mutex, MutexGuard};

use crate::sealing::Encryption;
use crate::storage::{CompactLimits, CompactingEngine, CompactionFiles, Engine, OverflowFile, RedbEngine, StoreError};
use crate::testing::{Folder, ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Names, Unsynced};

const STORE: &str = "store";
const COPY: &str = "copy";

#[derive(Clone, Debug)]
pub(super) struct Disks(Arc<Mutex<Files>>);

#[derive(Debug)]
struct Files {
    folder: Folder,
    fuse: Fuse,
    limits: CompactLimits,
    has_room: bool,
}

impl Disks {
    pub(super) fn new(limits: CompactLimits) -> Self {
        let folder = Folder::new(Names::from([(STORE, ForgetfulDisk::new())]));
        Disks(Arc::new(Mutex::new(Files { folder, fuse: Fuse::of(u64::MAX), limits, has_room: true })))
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().expect("no thread has panicked")
    }

    pub(super) fn open(&self) -> Arc<CompactingEngine> {
        let engine = RedbEngine::open_backend(OverflowFile::new(self.store(), Arc::default()), &Encryption::OFF)
            .expect("a database");
        let limits = self.files().limits;
        CompactingEngine::new(Arc::new(engine), Box::new(self.clone()), limits)
    }

    /// The store has the table of a release up to 0.1.3.
    pub(super) fn with_plain_rows(limits: CompactLimits) -> Self {
        let disks = Disks::new(limits);
        let database = redb::Builder::new().create_with_backend(disks.store()).unwrap();
        let writing = database.begin_write().unwrap();
        writing.open_table(redb::TableDefinition::<&[u8], &[u8]>::new("netabase-rows")).unwrap();
        writing.commit().unwrap();
        disks
    }

    pub(super) fn set_room(&self, has_room: bool) {
        self.files().has_room = has_room;
    }

    pub(super) fn store(&self) -> ForgetfulDisk {
        self.files().folder.names[STORE].clone()
    }

    pub(super) fn copy(&self) -> Option<ForgetfulDisk> {
        self.files().folder.names.get(COPY).cloned()
    }

    pub(super) fn replace_store(&self, disk: ForgetfulDisk) {
        self.change(|names| drop(names.insert(STORE, disk))).expect("a sound disk");
    }

    pub(super) fn set_fuse(&self, fuse: &Fuse) {
        let mut files = self.files();
        for disk in files.folder.names.values() {
            disk.set_fuse(Some(fuse.clone()));
        }
        files.fuse = fuse.clone();
    }

    /// Returns the directory after the cut. An engine that is still open cannot change that one.
    pub(super) fn power_cut(&self, unsynced: Unsynced) -> Disks {
        let mut files = self.files();
        files.folder.power_cut(unsynced);

        let restarted = Disks::new(files.limits);
        restarted.files().folder = Folder::new(files.folder.names.clone());
        restarted.set_fuse(&Fuse::of(u64::MAX));
        restarted
    }

    fn change(&self, change: impl FnOnce(&mut Names)) -> Result<(), StoreError> {
        let mut files = self.files();
        files.fuse.burn()?;
        files.folder.change(change);
        Ok(())
    }
}

impl CompactionFiles for Disks {
    fn file_bytes(&self) -> Option<u64> {
        Some(self.store().bytes_used())
    }

    fn has_free_bytes(&self, _bytes: u64) -> bool {
        self.files().has_room
    }

    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError> {
        let disk = ForgetfulDisk::new();
        disk.set_fuse(Some(self.files().fuse.clone()));
        self.change(|names| drop(names.insert(COPY, disk.clone())))?;
        Ok(Arc::new(RedbEngine::open_backend(disk, &Encryption::OFF)?))
    }

    fn install_copy(&self) -> Result<(), StoreError> {
        self.change(|names| {
            let copy = names.remove(COPY).expect("a copy was created");
            names.insert(STORE, copy);
        })
    }

    fn sync_name(&self) -> Result<(), StoreError> {
        let mut files = self.files();
        files.fuse.burn()?;
        files.folder.sync();
        Ok(())
    }

    fn remove(&self) {
        if self.copy().is_some() {
            let _ = self.change(|names| drop(names.remove(COPY)));
        }
    }
}
