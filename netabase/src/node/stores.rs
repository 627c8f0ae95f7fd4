//! The records and the files of a running member, which its shutdown closes although handles remain.

use std::sync::{Arc, PoisonError, RwLock};

use super::volume::Volume;
use crate::consensus::Replica;
use crate::directory::{CLOSE_TIMEOUT, wait_until_closed};
use crate::error::{Error, Result};
use crate::eventual::EventualStore;
use crate::storage::{DiskFullPolicy, Views};
use crate::tasks;

#[derive(Debug)]
pub(super) struct Stores {
    /// `None` after the shutdown.
    files: RwLock<Option<OpenFiles>>,
    /// Reports when the store's files are closed.
    disk_full_policy: Arc<DiskFullPolicy>,
}

#[derive(Debug)]
pub(super) struct OpenFiles {
    pub(super) replica: Arc<Replica>,
    pub(super) views: Views,
    pub(super) volume: Arc<dyn Volume>,
}

impl Stores {
    pub(super) fn new(files: OpenFiles) -> Self {
        Stores { disk_full_policy: files.volume.disk_full_policy(), files: RwLock::new(Some(files)) }
    }

    pub(super) fn with_files<T>(&self, look: impl FnOnce(&OpenFiles) -> T) -> Result<T> {
        self.files.read().unwrap_or_else(PoisonError::into_inner).as_ref().map(look).ok_or(Error::ShutDown)
    }

    /// Resolves when another node can open the directory.
    pub(super) async fn close(&self, eventual: Option<&EventualStore>) {
        let Some(files) = self.files.write().unwrap_or_else(PoisonError::into_inner).take() else { return };
        let closed = files.replica.log_closed();
        drop(files);
        if let Some(eventual) = eventual {
            eventual.release();
        }

        // A read that still runs in another task can keep the file open for longer than this timeout.
        let _ = tasks::time::timeout(CLOSE_TIMEOUT, closed).await;
        // The last dropped store closes its file on a thread of its own.
        wait_until_closed(&self.disk_full_policy).await;
    }
}
