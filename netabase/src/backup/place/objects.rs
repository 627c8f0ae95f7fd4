//! The operations that a folder and a bucket have in common.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::name::Name;
use crate::backup::encryption::BackupEncryption;
use crate::backup::format::{BackupParts, BackupSource};
use crate::error::Result;
use crate::storage::ScratchFolder;
use crate::storage::archive::RandomAccessFile;
use crate::tasks;

/// Each call may block. A name is relative to the place, and has `/` after a folder.
pub(crate) trait Objects: Debug + Send + Sync {
    /// Returns the path or the URL of an object. The empty name stands for the place itself.
    fn path(&self, name: &str) -> PathBuf;

    /// Lets a node write here. Returns whether the place is on the disk of that node.
    fn prepare(&self) -> Result<bool> {
        Ok(false)
    }

    /// Returns the objects directly in a folder, or with the empty name in the place. Only the place itself must exist.
    fn list(&self, folder: &str) -> Result<Vec<Listed>>;

    /// Returns at least the objects of the place whose names have this prefix, and sort after `first`.
    fn list_from(&self, _prefix: &str, _first: &str) -> Result<Vec<Listed>> {
        self.list("")
    }

    /// Returns up to this many bytes from the start of an object. `None` if it does not exist.
    fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>>;

    /// Returns an object of any size, if necessary as a copy in `scratch`. `None` if it does not exist.
    fn open(
        &self,
        name: &str,
        scratch: &ScratchFolder,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Option<RandomAccessFile>>;

    /// Replaces an object with this name.
    fn put(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Returns the size of the object.
    fn put_backup(&self, name: &str, backup: NewBackup, should_continue: &dyn Fn() -> bool) -> Result<u64>;

    /// One object that cannot be deleted does not keep the others. A missing one is no error.
    fn delete(&self, names: &[String]) -> Result<()>;

    /// Returns how long the next call takes in a simulation, in which no call can block.
    #[cfg(feature = "testing")]
    fn simulated_delay(&self) -> Option<std::time::Duration> {
        None
    }
}

#[derive(Debug)]
pub(crate) struct Listed {
    /// Without its folder.
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

pub(crate) struct NewBackup {
    pub(crate) parts: BackupParts<BackupSource>,
    pub(crate) encryption: BackupEncryption,
}

/// Runs those operations on other threads. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Place(Arc<dyn Objects>);

impl Place {
    pub(super) fn new(objects: Arc<dyn Objects>) -> Self {
        Place(objects)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Objects) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let objects = self.reach().await;
        tasks::spawn_blocking(move || work(&*objects)).await?
    }

    /// For long work, which gets a low priority.
    pub(crate) async fn run_in_background<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Objects) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let objects = self.reach().await;
        tasks::spawn_in_background(move || work(&*objects)).await?
    }

    /// Returns the names of a series from a number on. In a bucket, the earlier ones cost nothing.
    pub(crate) async fn names_from(&self, series: &str, number: u64) -> Result<Vec<Name>> {
        let prefix = Name::prefix(series);
        let listing = self.run(move |objects| objects.list_from(&prefix, &format!("{prefix}{number:06}"))).await?;
        let names = listing.iter().filter_map(|listed| Name::parse(&listed.name));
        Ok(names.filter(|name| name.series == series && name.number >= number).collect())
    }

    async fn reach(&self) -> Arc<dyn Objects> {
        #[cfg(feature = "testing")]
        if let Some(delay) = self.0.simulated_delay() {
            tasks::time::sleep(delay).await;
        }
        Arc::clone(&self.0)
    }
}
