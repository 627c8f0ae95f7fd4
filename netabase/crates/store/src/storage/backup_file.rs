//! The file of a backup. Unlike the files of a node, it may be on a network share.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use redb::StorageBackend;
use redb::backends::FileBackend;

use super::archive::CHUNK_BYTES;
use super::{StoreError, file_backend, free_bytes_in};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::system::access::{make_private, private_file};
use crate::system::lock::try_lock;
use crate::system::{sync_entry, sync_if_supported};

/// A node may use the same disk. So a backup leaves this much of it free, or this part of the free space if that is less.
const KEPT_BYTES_MAX: u64 = 16 << 20;
const KEPT_PARTS: u64 = 8;

/// The file under its temporary name, locked. Removed unless it is completed.
pub struct PartialBackup {
    file: File,
    path: PathBuf,
}

impl PartialBackup {
    pub fn create(path: &Path) -> Result<Self> {
        check_absent(path)?;
        let mut name = path.as_os_str().to_owned();
        name.push(".unfinished");
        let unfinished = PathBuf::from(name);
        let is_left_over = unfinished.exists();
        let open = private_file().create(true).truncate(false).open(&unfinished);
        let file = open.map_err(|error| failed(path, error))?;
        try_lock(&file).map_err(|error| match error {
            TryLockError::WouldBlock => {
                refused(path, "another backup is being written there: wait until it is done, or choose another file")
            }
            TryLockError::Error(error) => failed(path, error),
        })?;
        // The other backup may have completed this file between the two calls.
        check_absent(path)?;
        let partial = PartialBackup { file, path: unfinished };
        if is_left_over {
            make_private(&partial.file).map_err(|error| failed(path, error))?;
        }
        Ok(partial)
    }

    /// Empties the file, and returns it for writing.
    pub fn open(&self, path: &Path) -> Result<BackupFile> {
        let file = self.file.set_len(0).and_then(|()| self.file.try_clone()).map_err(|error| failed(path, error))?;
        BackupFile::new(file, path).map_err(StoreError::into_error)
    }

    /// Syncs the file and gives it its final name, unless another file has that name by now.
    pub fn finish(self, path: &Path) -> Result<()> {
        sync_if_supported(&self.file).map_err(|error| failed(path, error))?;
        check_absent(path)?;
        fs::rename(&self.path, path).map_err(|error| failed(path, error))?;
        sync_entry(path).map_err(|error| failed(path, error))
    }
}

impl Drop for PartialBackup {
    fn drop(&mut self) {
        // After a success the file has another name, so only the partial file of a failed backup is removed.
        let _ = fs::remove_file(&self.path);
    }
}

fn check_absent(path: &Path) -> Result<()> {
    match fs::symlink_metadata(path) {
        Ok(_) => Err(refused(path, "it already exists, and a backup never overwrites anything: choose another file")),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(failed(path, error)),
    }
}

fn refused(path: &Path, why: &str) -> Error {
    Error::InvalidCall { call: "backup", reason: format!("`{}`: {why}", path.display()) }
}

pub fn failed(path: &Path, error: io::Error) -> Error {
    Error::storage(
        format!(
            "the backup `{}` cannot be written: check the disk, its free space and the permissions",
            path.display()
        ),
        error,
    )
}

/// A file that also works on a file system without syncs.
#[derive(Debug)]
pub struct BackupFile {
    contents: FileBackend,
    file: File,
    folder: PathBuf,
    kept_bytes: u64,
}

impl BackupFile {
    fn new(file: File, path: &Path) -> Result<Self, StoreError> {
        let folder = path.with_file_name(".");
        let kept_bytes = KEPT_BYTES_MAX.min(free_bytes_in(&folder).unwrap_or(0) / KEPT_PARTS);
        Ok(BackupFile { contents: file_backend(file.try_clone()?)?, file, folder, kept_bytes })
    }
}

impl StorageBackend for BackupFile {
    fn len(&self) -> io::Result<u64> {
        self.contents.len()
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        self.contents.read(at, out)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.contents.set_len(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        sync_if_supported(&self.file)
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        // Only for whole chunks: on a network share, each check takes a round trip.
        if bytes.len() >= CHUNK_BYTES && free_bytes_in(&self.folder).is_some_and(|free| free < self.kept_bytes) {
            return Err(ErrorKind::StorageFull.into());
        }
        self.contents.write(at, bytes)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::system::sync_directory;

    /// `/proc` refuses syncs, as some network shares do.
    #[test]
    fn a_file_system_without_syncs_is_accepted() {
        let path = "/proc/self/status";
        let file = File::open(path).unwrap();
        assert!(file.sync_all().is_err() && sync_directory("/proc/self".as_ref()).is_err());

        assert!(BackupFile::new(file, path.as_ref()).unwrap().sync_data().is_ok());
        assert!(sync_entry(path.as_ref()).is_ok());
    }
}
