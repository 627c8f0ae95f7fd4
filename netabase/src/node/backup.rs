//! Writes a backup: the records of this node in one file or stream, while the node runs. `parts` has the format.
//!
//! Invariants:
//! - A file under the requested name is complete, and both the file and its name are durable if its file system has syncs.
//! - On Unix, only its owner can read the file.
//! - An existing file is never changed.
//! - No file is left behind under another name.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::file::BackupFile;
pub(super) use self::parts::LEFT_OUT;
pub(crate) use self::parts::{BackupParts, BackupSource};
pub(crate) use self::stream::{BackupStream, stream_failed};
use crate::error::{Error, Result};
use crate::storage::StoreError;
use crate::storage::archive::{ArchiveError, RandomAccessFile};
use crate::system::access::{make_private, private_file};
use crate::system::{sync_entry, sync_if_supported};

mod file;
mod parts;
mod stream;

/// Writes a backup to a new file, and returns its length. Calls `should_continue` from time to time, and stops if it
/// returns `false`.
pub(crate) fn write(parts: &BackupParts<BackupSource>, path: &Path, should_continue: &dyn Fn() -> bool) -> Result<u64> {
    let unfinished = PartialBackup::create(path)?;
    let file = unfinished.open(path)?;
    let bytes = parts.write(&file, should_continue).map_err(|error| unwritten(error, |error| failed(path, error)))?;
    unfinished.finish(path)?;
    Ok(bytes)
}

/// The same for a stream. Also returns the writer.
pub(crate) fn write_to<W: Write + Send + 'static>(
    parts: &BackupParts<BackupSource>,
    writer: W,
    should_continue: &dyn Fn() -> bool,
) -> Result<(W, u64)> {
    let stream = Arc::new(BackupStream::new(writer));
    let file: RandomAccessFile = stream.clone();
    parts.write(&file, should_continue).map_err(|error| unwritten(error, stream_failed))?;
    stream.finish()
}

fn unwritten(error: ArchiveError, failed: impl FnOnce(io::Error) -> Error) -> Error {
    match error {
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => failed(error),
        ArchiveError::Store(error) => error.into_error(),
        error => Error::Storage { reason: format!("the backup cannot be written: {error}"), source: None },
    }
}

/// The file under its temporary name, locked. Removed unless it is completed.
pub(crate) struct PartialBackup {
    file: File,
    path: PathBuf,
}

impl PartialBackup {
    pub(crate) fn create(path: &Path) -> Result<Self> {
        check_absent(path)?;
        let mut name = path.as_os_str().to_owned();
        name.push(".unfinished");
        let unfinished = PathBuf::from(name);
        let is_left_over = unfinished.exists();
        let open = private_file().create(true).truncate(false).open(&unfinished);
        let file = open.map_err(|error| failed(path, error))?;
        file.try_lock().map_err(|error| match error {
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
    pub(crate) fn open(&self, path: &Path) -> Result<RandomAccessFile> {
        let file = self.file.set_len(0).and_then(|()| self.file.try_clone()).map_err(|error| failed(path, error))?;
        Ok(Arc::new(BackupFile::new(file).map_err(StoreError::into_error)?))
    }

    /// Syncs the file and gives it its final name, unless another file has that name by now.
    pub(crate) fn finish(self, path: &Path) -> Result<()> {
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

pub(crate) fn failed(path: &Path, error: io::Error) -> Error {
    Error::storage(
        format!(
            "the backup `{}` cannot be written: check the disk, its free space and the permissions",
            path.display()
        ),
        error,
    )
}
