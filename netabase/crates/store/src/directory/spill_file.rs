//! The file to which a busy node spills its change rows.

use std::io::ErrorKind;
use std::sync::Arc;

use super::{Directory, DirectoryCompactionFiles};
use crate::storage::{CurrentEngine, Engine, SpillFile, StoreError, check_small_file, read_file};
use crate::system::replace::follow_links;

pub const CHANGES: &str = "changes.redb";

#[derive(Debug)]
struct ChangesFile {
    files: DirectoryCompactionFiles,
    store: Arc<CurrentEngine>,
}

impl Directory {
    pub fn spill_file(&self) -> Box<dyn SpillFile> {
        let files = DirectoryCompactionFiles::new(self, [CHANGES, "changes.redb.compact"]);
        Box::new(ChangesFile { files, store: Arc::clone(&self.store) })
    }
}

impl SpillFile for ChangesFile {
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError> {
        check_small_file(read_file(&self.files.target.path)?, &self.files.encryption)?;
        let engine = self.files.clone().open()?;
        self.store.add(&engine);
        Ok(engine)
    }

    fn remove(&self) -> Result<(), StoreError> {
        self.files.target.remove_temporary()?;
        match std::fs::remove_file(follow_links(&self.files.target.path)?) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}
