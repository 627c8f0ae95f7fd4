//! The stores of a data directory whose engines write several files. A snapshot is installed under a new name, since
//! readers of the old store can still write files under its name.

use std::fs;
use std::path::{Path, PathBuf};
#[cfg(any(feature = "fjall", feature = "sled"))]
use std::sync::Arc;

use super::{FJALL, SLED};
use crate::directory::Directory;
#[cfg(any(feature = "fjall", feature = "sled"))]
use crate::storage::{Engine, StoreError};

/// Returns the stores with this name, or with this name and a round; the one in use is last.
pub fn stores_in(directory: &Path, name: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let is_store = |entry: &str| {
        let rest = entry.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('.').is_some_and(|n| n.parse::<u64>().is_ok()))
    };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| is_store(name)).collect();
    names.sort_unstable();
    names.iter().map(|name| directory.join(name)).collect()
}

impl Directory {
    pub fn stores(&self, name: &str) -> Vec<PathBuf> {
        stores_in(&self.path, name)
    }

    /// Watches the file that the engine keeps open. It creates and removes the others by itself.
    pub fn watch_store_directories(&self) {
        for (name, file) in [(SLED, "rows/db"), (FJALL, "fjall/lock")] {
            if let Some(store) = self.stores(name).last().and_then(|store| store.file_name()) {
                self.watched.watch(Path::new(store).join(file));
            }
        }
    }

    #[cfg(any(feature = "fjall", feature = "sled"))]
    pub fn store_in_use(&self, name: &str) -> PathBuf {
        self.stores(name).pop().unwrap_or_else(|| self.file(name))
    }

    #[cfg(feature = "sled")]
    pub fn open_sled(&self, path: &Path) -> Result<Arc<dyn Engine>, StoreError> {
        let mut engine = crate::storage::SledEngine::open_directory(path, self.memory.budget().cache_bytes())?;
        engine.disk_full_policy = Arc::clone(&self.disk_full_policy);
        Ok(Arc::new(engine))
    }

    #[cfg(feature = "fjall")]
    pub fn open_fjall(&self, path: &Path) -> Result<Arc<dyn Engine>, StoreError> {
        let mut engine = crate::storage::FjallEngine::open_directory(path, self.memory.budget().cache_bytes())?;
        engine.disk_full_policy = Arc::clone(&self.disk_full_policy);
        Ok(Arc::new(engine))
    }
}
