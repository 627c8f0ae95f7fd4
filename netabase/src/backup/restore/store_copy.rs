//! Reads a store on sled or fjall. These engines change their files when they open them, so they get a temporary copy.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::storage::{Engine, NamedFile};

/// The copy is removed when this is dropped, so drop all clones of the engine first.
#[derive(Debug)]
pub(crate) struct StoreCopy {
    pub(crate) engine: Arc<dyn Engine>,
    #[cfg(any(feature = "sled", feature = "fjall"))]
    _directory: tempfile::TempDir,
}

impl StoreCopy {
    /// Copies and opens a directory. `feature` is the cargo feature of its engine.
    pub(crate) fn open(store: &NamedFile, feature: &str) -> Result<Self> {
        #[cfg(feature = "sled")]
        if feature == "sled" {
            return copying::open(store, crate::storage::SledEngine::open_directory);
        }
        #[cfg(feature = "fjall")]
        if feature == "fjall" {
            return copying::open(store, crate::storage::FjallEngine::open_directory);
        }
        let reason = format!("`{}` needs the cargo feature of its engine: enable `{feature}`", store.path.display());
        Err(Error::DataDirectory { reason: reason.into() })
    }
}

#[cfg(any(feature = "sled", feature = "fjall"))]
mod copying {
    use std::path::Path;
    use std::sync::Arc;
    use std::{fs, io};

    use super::StoreCopy;
    use crate::error::{Error, ErrorInternal as _, Result};
    use crate::memory::Budget;
    use crate::storage::{Engine, NamedFile, StoreError};
    use crate::system::access::create_private_directory;

    pub(crate) fn open<E: Engine + 'static>(
        store: &NamedFile,
        open_directory: fn(&Path, usize) -> Result<E, StoreError>,
    ) -> Result<StoreCopy> {
        let failed = |error: io::Error| {
            let advice = "set `TMPDIR` to a directory with enough space";
            Error::storage(format!("`{}` cannot be copied ({error}): {advice}", store.path.display()), error)
        };
        let directory = tempfile::TempDir::new().map_err(failed)?;
        let path = directory.path().join("store");
        copy_directory(&store.path, &path).map_err(failed)?;

        let engine = open_directory(&path, Budget::default().cache_bytes()).map_err(|error| store.open_error(error))?;
        Ok(StoreCopy { engine: Arc::new(engine), _directory: directory })
    }

    /// Only the owner can read the copy.
    fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
        create_private_directory(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let target = to.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                copy_directory(&entry.path(), &target)?;
            } else {
                fs::copy(entry.path(), target)?;
            }
        }
        Ok(())
    }
}
