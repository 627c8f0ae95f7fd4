//! Opens the engine of a [`Store`](super::Store) at the path that its user has chosen.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::memory::Memory;
use crate::sealing::Encryption;
use crate::storage::{self, Engine, MemoryEngine, NamedFile, StoreError, StoreKind};
use crate::system::access::create_private_directories;
use crate::system::directory_of;

/// Opens or creates the files. Waits briefly if they are locked.
pub(super) fn open_engine(
    path: &Path,
    kind: StoreKind,
    memory: &Memory,
    encryption: &Encryption,
) -> Result<Arc<dyn Engine>> {
    storage::retry_while_locked(|| try_open(path, kind, memory, encryption))
        .map_err(|error| NamedFile::of_standalone(path).open_error(error))
}

fn try_open(
    path: &Path,
    kind: StoreKind,
    memory: &Memory,
    encryption: &Encryption,
) -> Result<Arc<dyn Engine>, StoreError> {
    Ok(match kind {
        StoreKind::Redb => {
            create_private_directories(directory_of(path))?;
            storage::open_own_file(path, memory, encryption)?
        }
        StoreKind::Memory => Arc::new(MemoryEngine::default()),
        #[cfg(feature = "sled")]
        StoreKind::Sled => storage::SledEngine::open_checked(path, memory.budget().cache_bytes())?,
        #[cfg(feature = "fjall")]
        StoreKind::Fjall => Arc::new(storage::FjallEngine::open_directory(path, memory.budget().cache_bytes())?),
        other => unreachable!("each engine has a feature of this crate, but not {other:?}"),
    })
}
