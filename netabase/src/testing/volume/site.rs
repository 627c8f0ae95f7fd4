//! The files of a compaction, of a rewritten log and of spilled changes, on disks that can lose power.

use std::io;
use std::sync::Arc;

use redb::Database;

use super::{Disks, MountedDisks};
use crate::consensus::{LogInUse, NewLog};
use crate::directory::CHANGES;
use crate::storage::{
    CompactionFiles, Contents, Engine, RedbEngine, SpillFile, StoreError, archive, check_small_file, open_database,
};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _};

/// The disk of a file and the disk of its copy.
#[derive(Debug)]
pub(super) struct DiskSite {
    pub(super) file: &'static str,
    pub(super) copy: &'static str,
    pub(super) disks: Disks,
    pub(super) cuts: u64,
}

impl DiskSite {
    fn mounted(&self) -> MountedDisks {
        self.disks.mount_after(self.cuts)
    }
}

impl CompactionFiles for DiskSite {
    fn file_bytes(&self) -> Option<u64> {
        self.mounted().powered().ok()?.folder.names.get(self.file).map(|disk| disk.bytes_used())
    }

    fn has_free_bytes(&self, _bytes: u64) -> bool {
        true
    }

    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError> {
        let disk = {
            let mounted = self.mounted();
            let mut files = mounted.powered()?;
            let disk = files.new_disk();
            let named = disk.clone();
            files.change(|names| drop(names.insert(self.copy, named)))?;
            disk
        };
        Ok(Arc::new(RedbEngine::open_backend(disk, &self.mounted().encryption)?))
    }

    fn install_copy(&self) -> Result<(), StoreError> {
        let mounted = self.mounted();
        let mut files = mounted.powered()?;
        files.change(|names| {
            if let Some(disk) = names.remove(self.copy) {
                names.insert(self.file, disk);
            }
        })
    }

    fn sync_name(&self) -> Result<(), StoreError> {
        self.mounted().powered()?.sync()
    }

    fn remove(&self) {
        let mounted = self.mounted();
        let Ok(mut files) = mounted.powered() else { return };
        if files.folder.names.contains_key(self.copy) {
            let _ = files.change(|names| drop(names.remove(self.copy)));
        }
    }
}

#[derive(Debug)]
pub(super) struct SpillSite {
    pub(super) disks: Disks,
    pub(super) cuts: u64,
}

impl SpillFile for SpillSite {
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError> {
        let mounted = self.disks.mount_after(self.cuts);
        let disk = mounted.open_or_create(CHANGES)?;
        check_small_file(Arc::new(disk.clone()), &mounted.encryption)?;
        Ok(Arc::new(RedbEngine::open_backend(disk, &mounted.encryption)?))
    }

    fn remove(&self) -> Result<(), StoreError> {
        let mounted = self.disks.mount_after(self.cuts);
        let mut files = mounted.powered()?;
        if files.folder.names.contains_key(CHANGES) {
            files.change(|names| drop(names.remove(CHANGES)))
        } else {
            Ok(())
        }
    }
}

pub(super) struct NewLogSite(pub(super) MountedDisks);

impl NewLog for NewLogSite {
    fn install(self: Box<Self>, old: Database, bytes: &[u8]) -> io::Result<LogInUse> {
        let disk = match self.0.powered().and_then(|files| files.burn().map(|()| files.log.clone())) {
            Ok(Some(disk)) => disk,
            Ok(None) => return Ok(LogInUse::Old(old, StoreError::Io(io::ErrorKind::NotFound.into()))),
            Err(error) => return Ok(LogInUse::Old(old, error)),
        };

        // Tests hold handles of this disk, so the new file takes the place of the old one. Closing that one still writes to it.
        drop(old);
        let new = ForgetfulDisk::new();
        let contents = Contents::open(Arc::new(new.clone()), &self.0.encryption).map_err(StoreError::into_io)?;
        archive::write(&*contents.file, 0, bytes)?;
        let powered = self.0.powered().map_err(io::Error::other)?;
        disk.set_bytes(&new.bytes());
        drop(powered);

        open_database(disk, &self.0.encryption).map(LogInUse::New).map_err(StoreError::into_io)
    }
}
