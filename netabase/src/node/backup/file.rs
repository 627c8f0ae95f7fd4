//! The file of a backup. Unlike the files of a node, it may be on a network share.

use std::fs::File;
use std::io;

use redb::StorageBackend;
use redb::backends::FileBackend;

use crate::storage::{StoreError, file_backend};
use crate::system::sync_if_supported;

/// A file that also works on a file system without syncs.
#[derive(Debug)]
pub(super) struct BackupFile {
    contents: FileBackend,
    file: File,
}

impl BackupFile {
    pub(super) fn new(file: File) -> Result<Self, StoreError> {
        Ok(BackupFile { contents: file_backend(file.try_clone()?)?, file })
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
        self.contents.write(at, bytes)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::system::{sync_directory, sync_entry};

    /// `/proc` refuses syncs, as some network shares do.
    #[test]
    fn a_file_system_without_syncs_is_accepted() {
        let path = "/proc/self/status";
        let file = File::open(path).unwrap();
        assert!(file.sync_all().is_err() && sync_directory("/proc/self".as_ref()).is_err());

        assert!(BackupFile::new(file).unwrap().sync_data().is_ok());
        assert!(sync_entry(path.as_ref()).is_ok());
    }
}
