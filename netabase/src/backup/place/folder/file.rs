//! Writes the files of a folder. A full backup is read again before it gets its name.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use redb::StorageBackend;

use super::{Folder, NewBackup};
use crate::backup::format::{BackupOutput, BackupParts, PartialBackup, encode, failed};
use crate::directory::{FULL_BYTES, LOW_WATER_BYTES};
use crate::error::{Error, ErrorInternal as _, Result, is_disk_full};
use crate::storage::archive::{self, ArchiveError, RandomAccessFile};
use crate::storage::backup_file::BackupFile;
use crate::system::space::free_bytes;

/// A backup leaves this much space on the disk of its node, which therefore keeps accepting writes.
const SPARED_BYTES: u64 = LOW_WATER_BYTES + FULL_BYTES;
/// How much two measurements of one disk may differ.
const SAME_SPACE_BYTES: u64 = 1 << 20;

pub(super) fn write_small(bytes: &[u8], folder: &Folder, path: &Path) -> Result<()> {
    let unfinished = PartialBackup::create(path)?;
    let file = SparingFile { file: unfinished.open(path)?, folder: folder.clone() };
    archive::write(&file, 0, bytes).map_err(|error| unwritten(path, error))?;
    unfinished.finish(path)
}

pub(super) fn write_verified(
    NewBackup { parts, encryption }: NewBackup,
    folder: &Folder,
    path: &Path,
    should_continue: &dyn Fn() -> bool,
) -> Result<u64> {
    let unusable = |error, problem: &str, remedy: &str| match error {
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => unwritten(path, error),
        ArchiveError::Source(error) => error,
        error => Error::Storage { reason: format!("`{}` {problem} ({error}): {remedy}", path.display()), source: None },
    };

    let unfinished = PartialBackup::create(path)?;
    let file = SparingFile { file: unfinished.open(path)?, folder: folder.clone() };
    let output = BackupOutput::new(Arc::new(file), &encryption);
    let written = encode(&parts, output.writer(), &output.encryption, should_continue);
    let (_, bytes) = written.map_err(|error| unusable(error, "cannot be written", "run `netabase verify`"))?;
    // The stores can reuse their space from here on.
    drop(parts);

    #[cfg(target_os = "linux")]
    drop_cached_pages(path);
    verify(output.read_again(path)?, should_continue)
        .map_err(|error| unusable(error, "has failed its verification", "check its disk"))?;
    unfinished.finish(path)?;
    Ok(bytes)
}

fn unwritten(path: &Path, error: io::Error) -> Error {
    if !is_disk_full(&error) {
        return failed(path, error);
    }
    let remedy = "free some space, or delete the oldest backups and keep fewer";
    Error::storage(format!("`{}` does not fit next to the earlier backups: {remedy}", path.display()), error)
}

fn verify(file: RandomAccessFile, should_continue: &dyn Fn() -> bool) -> Result<(), ArchiveError> {
    let BackupParts { replicated, eventual } = BackupParts::open(file)?;
    replicated.iter().chain(&eventual).try_for_each(|part| archive::check(part, should_continue).map(drop))
}

/// Lets the verification read from the disk. If this fails, it reads from the page cache, as on other systems.
#[cfg(target_os = "linux")]
fn drop_cached_pages(path: &Path) {
    if let Ok(file) = std::fs::File::open(format!("{}.unfinished", path.display())) {
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

/// A file that does not grow into the space that the node needs. A backup on demand may take more, but these add up unattended.
#[derive(Debug)]
struct SparingFile {
    file: BackupFile,
    folder: Folder,
}

impl SparingFile {
    fn takes_space_of_node(&self, bytes: u64) -> bool {
        let Some(free) = self.folder.data_dir.as_deref().and_then(free_bytes) else { return false };
        if free >= SPARED_BYTES + bytes {
            return false;
        }

        // The volumes of btrfs, ZFS and APFS share their free space, although each has its own device.
        let is_same_space = |in_folder: u64| in_folder.abs_diff(free) < SAME_SPACE_BYTES;
        self.folder.is_on_data_disk() || free_bytes(&self.folder.path).is_some_and(is_same_space)
    }
}

impl StorageBackend for SparingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(at, out)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        if self.takes_space_of_node(bytes.len() as u64) {
            let reason = format!("it would leave less than the {} MiB that the node needs", SPARED_BYTES >> 20);
            return Err(io::Error::new(ErrorKind::StorageFull, reason));
        }
        self.file.write(at, bytes)
    }
}
