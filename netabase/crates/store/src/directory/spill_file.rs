//! The file to which a busy node spills its change rows.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use super::Directory;
use crate::storage::{DiskFullPolicy, Engine, RedbEngine, SpillFile, StoreError, check_small_file, read_file};

pub const CHANGES: &str = "changes.redb";

#[derive(Debug)]
struct ChangesFile {
    path: PathBuf,
    disk_full_policy: Arc<DiskFullPolicy>,
}

impl Directory {
    pub fn spill_file(&self) -> Box<dyn SpillFile> {
        Box::new(ChangesFile { path: self.file(CHANGES), disk_full_policy: Arc::clone(&self.disk_full_policy) })
    }
}

impl SpillFile for ChangesFile {
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError> {
        check_small_file(read_file(&self.path)?)?;
        Ok(Arc::new(RedbEngine::open_spill_file(&self.path, &self.disk_full_policy)?))
    }

    fn remove(&self) -> Result<(), StoreError> {
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}
