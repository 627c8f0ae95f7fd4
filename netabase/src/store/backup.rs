//! The backup of a [`Store`]: a copy of all its rows in a new redb file.

use std::io::{self, Write as _};
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use super::Store;
use crate::backup::{BackupEncryption, FileWriter, Recipients};
use crate::batch_size::batch_size;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::memory::{SMALL_CACHE_BYTES, STEP_BYTES};
use crate::schema::Schema;
use crate::sealing::Encryption;
use crate::storage::archive::RandomAccessFile;
use crate::storage::backup_file::{PartialBackup, failed};
use crate::storage::{Contents, Engine, ReadOnlyFile, RedbEngine, Rows, ScratchFolder, SharedFile, StoreError, View};
use crate::sync::lock;
use crate::system::directory_of;

/// The most rows that are in memory at a time.
const PART_ROWS: usize = 65_536;

impl<S: Schema> Store<S> {
    /// Writes all records of one moment to a new file, while reads and writes continue.
    ///
    /// The backup is itself a store. To restore it, copy the file and [`open`](Self::open) the copy with
    /// [`StoreKind::Redb`](crate::StoreKind::Redb), whichever engine this store uses. Opening can convert records and remove
    /// expired ones, so do not open your only copy. `Netabase::restore` turns it into the directory of a node.
    ///
    /// The file gets its name only when it is complete and synced; until then, the name ends in `.unfinished`. It has the
    /// [encryption](crate::docs::encryption#backups) of this store, unless that has a `backup_encryption`. On Unix, only its owner can read it.
    ///
    /// The call first waits for a running write, so it deadlocks inside a [`transaction`](Self::transaction).
    ///
    /// # Errors
    /// After an error, no partial file is left behind:
    /// - [`Error::InvalidCall`] if the file already exists.
    /// - [`Error::Storage`] if the file cannot be written, as in a web page, or the records cannot be read.
    pub fn backup(&self, path: impl AsRef<Path>) -> Result<()> {
        // During a write, the view has the new records but still the old rows for the round and the checksum.
        let view = {
            let _writer = lock(&self.inner.writer);
            self.view()
        };
        self.inner.backups.write(&view, path.as_ref())
    }
}

/// What the file of a backup has.
pub(super) enum BackupFormat {
    Store(Encryption),
    /// A plain store within the format of age.
    Age(Recipients),
}

impl BackupFormat {
    pub(super) fn new(chosen: Option<BackupEncryption>, of_store: Encryption) -> Self {
        match chosen {
            None => BackupFormat::Store(of_store),
            Some(BackupEncryption(None)) => BackupFormat::Store(Encryption::OFF),
            Some(BackupEncryption(Some(recipients))) => BackupFormat::Age(recipients),
        }
    }

    fn write(&self, view: &View, path: &Path) -> Result<()> {
        let unfinished = PartialBackup::create(path)?;
        let file: RandomAccessFile = Arc::new(unfinished.open(path)?);
        match self {
            BackupFormat::Store(encryption) => copy_rows(view, file, encryption, path)?,
            BackupFormat::Age(recipients) => write_for(recipients, view, file, path)?,
        }
        unfinished.finish(path)
    }
}

/// redb does not write its file in order, so the rows first go to a temporary one.
fn write_for(recipients: &Recipients, view: &View, file: RandomAccessFile, path: &Path) -> Result<()> {
    let unwritten = |error: StoreError| failed(path, error.into_io());
    let encryption = recipients.temporary_encryption().map_err(|error| failed(path, error))?;
    let folder = ScratchFolder { path: directory_of(path).to_owned(), encryption };
    let temporary = folder.create_file().map_err(unwritten)?;
    copy_rows(view, Arc::clone(&temporary), &folder.encryption, path)?;

    let stream = || {
        ReadOnlyFile::new(Arc::clone(&temporary))?.check_pages(&folder.encryption)?;
        let mut writer = recipients.encrypt(FileWriter::buffered(file))?;
        Contents::open_intact(temporary, &folder.encryption)?.read_all(|_, part| writer.write_all(part))?;
        Ok(writer.finish()?.0.flush()?)
    };
    stream().map_err(unwritten)
}

fn copy_rows(view: &View, file: RandomAccessFile, encryption: &Encryption, path: &Path) -> Result<()> {
    let unwritten = |error| failed(path, io::Error::other(error));
    let engine = RedbEngine::open_cached(SharedFile::new(file), SMALL_CACHE_BYTES, view.memory(), encryption)
        .map_err(unwritten)?;

    let mut part = Vec::new();
    let mut part_bytes = 0;
    for row in view.scan(Bound::Unbounded, Bound::Unbounded, false)? {
        let (key, value) = row?;
        part_bytes += key.len() + value.len();
        part.push((key, Some(value)));

        if part.len() >= batch_size(PART_ROWS) || part_bytes >= STEP_BYTES {
            engine.write(&mut part.drain(..), false).map_err(unwritten)?;
            part_bytes = 0;
        }
    }
    engine.write(&mut part.into_iter(), true).map_err(unwritten)
}
