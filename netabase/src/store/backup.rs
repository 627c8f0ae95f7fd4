//! The backup of a [`Store`]: a copy of all its rows in a new redb file.

use std::io;
use std::ops::Bound;
use std::path::Path;

use super::Store;
use crate::batch_size::batch_size;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::memory::{SMALL_CACHE_BYTES, STEP_BYTES};
use crate::schema::Schema;
use crate::storage::backup_file::{PartialBackup, failed};
use crate::storage::{Engine, RedbEngine, Rows, View};
use crate::sync::lock;

/// The most rows that are in memory at a time.
const PART_ROWS: usize = 65_536;

impl<S: Schema> Store<S> {
    /// Writes all records of one moment to a new file, while reads and writes continue.
    ///
    /// The backup is itself a store. To restore it, copy the file and [`open`](Self::open) the copy with
    /// [`StoreKind::Redb`](crate::StoreKind::Redb), whichever engine this store uses. Opening can convert records and remove
    /// expired ones, so do not open your only copy. `Netabase::restore` turns it into the directory of a node.
    ///
    /// The file gets its name only when it is complete and synced; until then, the name ends in `.unfinished`. It is not
    /// encrypted. On Unix, only its owner can read it.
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
        write_backup(&view, path.as_ref())
    }
}

fn write_backup(view: &View, path: &Path) -> Result<()> {
    let unwritten = |error| failed(path, io::Error::other(error));
    let unfinished = PartialBackup::create(path)?;
    let engine =
        RedbEngine::open_cached(unfinished.open(path)?, SMALL_CACHE_BYTES, view.memory()).map_err(unwritten)?;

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
    engine.write(&mut part.into_iter(), true).map_err(unwritten)?;

    // redb writes to the file when it closes.
    drop(engine);
    unfinished.finish(path)
}
