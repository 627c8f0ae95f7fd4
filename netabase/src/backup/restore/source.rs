//! Opens the source of a restore: a backup or a `Store`, from a file or a reader, and encrypted or not.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Restored;
use super::increments::Increments;
use super::numbers::SKIPPED_NUMBERS;
use super::store_file::StoreFile;
use crate::backup::encryption::{BackupIdentity, decrypted};
use crate::backup::place::Origin;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::sealing::Encryption;
use crate::storage::archive::{self, CHUNK_BYTES, RandomAccessFile};
use crate::storage::{Contents, StoreError, file_backend, read_start};
use crate::system::access::create_private_file;

pub(crate) struct OpenBackup {
    /// For messages.
    pub(crate) path: PathBuf,
    pub(crate) contents: BackupContents,
    /// `None` if there are none.
    pub(crate) increments: Option<Increments>,
    /// `None` if only the backup itself tells.
    pub(crate) origin: Option<Origin>,
    /// How many numbers the later writes may have used.
    pub(crate) used_numbers: u64,
    /// What is known before the rows are read.
    pub(crate) report: Restored,
}

impl OpenBackup {
    pub(super) fn new(path: PathBuf, contents: BackupContents) -> Self {
        OpenBackup {
            path,
            contents,
            increments: None,
            origin: None,
            used_numbers: SKIPPED_NUMBERS,
            report: Restored::default(),
        }
    }
}

pub(crate) enum BackupContents {
    Archives(RandomAccessFile),
    Store(StoreFile),
}

/// The keys that a source may need.
pub(crate) struct SourceKeys {
    /// That of the new directory.
    pub(crate) encryption: Encryption,
    pub(crate) identity: Option<BackupIdentity>,
}

impl SourceKeys {
    pub(super) fn open_file(&self, path: PathBuf) -> Result<OpenBackup> {
        if StoreFile::is_at(&path) {
            let store = StoreFile::open_any(&path, &self.encryption)?;
            return Ok(OpenBackup::new(path, BackupContents::Store(store)));
        }

        let failed =
            |error| Error::storage(format!("the backup `{}` cannot be opened ({error})", path.display()), error);
        let file = file_backend(File::open(&path).map_err(failed)?).map_err(StoreError::into_error)?;
        self.open_contents(Arc::new(file), path)
    }

    /// Stores a stream in a file of the new directory first, since its hashes and its header are at its end.
    pub(super) fn receive(
        &self,
        mut reader: impl Read,
        copy: PathBuf,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<OpenBackup> {
        let unwritten = |error| Error::storage(format!("`{}` cannot be written ({error})", copy.display()), error);
        let stored = create_private_file(&copy).map_err(StoreError::Io).and_then(file_backend);
        let contents = stored.and_then(|stored| Contents::open(Arc::new(stored), &self.encryption));
        let file = contents.map_err(|error| unwritten(error.into_io()))?.file;

        let mut chunk = Vec::new();
        for at in (0..).step_by(CHUNK_BYTES) {
            if !is_awaited() {
                return Err(Error::ShutDown);
            }
            chunk.clear();
            let read = reader.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
            let read = read.map_err(|error| Error::storage(format!("the backup cannot be read ({error})"), error))?;
            archive::write(&*file, at, &chunk).map_err(unwritten)?;
            if read < CHUNK_BYTES {
                break;
            }
        }
        self.open_contents(file, copy)
    }

    fn open_contents(&self, file: RandomAccessFile, path: PathBuf) -> Result<OpenBackup> {
        let file = decrypted(file, &path, self.identity.as_ref())?;
        let start = read_start(&*file).map_err(|error| super::unusable(&path, error.into()))?;
        let contents = if StoreFile::begins(&start) {
            BackupContents::Store(StoreFile::of_contents(&path, file, &self.encryption)?)
        } else {
            BackupContents::Archives(file)
        };
        Ok(OpenBackup::new(path, contents))
    }
}

/// Returns the name for the copy of a stream.
pub(crate) fn received_path(directory: &Path) -> PathBuf {
    directory.join("received.backup")
}
