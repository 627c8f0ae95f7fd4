//! Opens the engine of a [`Store`](super::Store) at the path that its user has chosen.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Result;
use crate::memory::Memory;
use crate::storage::{self, Engine, MemoryEngine, NamedFile, StoreError, StoreKind};
use crate::system::access::create_private_directories;
use crate::system::directory_of;

/// Together 5 seconds, which a node also waits for its directory.
const LOCK_RETRIES: u32 = 250;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Opens or creates the files. Waits briefly if they are locked.
#[expect(clippy::disallowed_methods, reason = "polls a file lock, which has no wait with a timeout")]
pub(super) fn open_engine(path: &Path, kind: StoreKind, memory: &Memory) -> Result<Arc<dyn Engine>> {
    let mut retries = 0;
    loop {
        match try_open(path, kind, memory) {
            Err(StoreError::Locked) if retries < LOCK_RETRIES => retries += 1,
            opened => return opened.map_err(|error| NamedFile::of_standalone(path).open_error(error)),
        }
        std::thread::sleep(LOCK_RETRY_INTERVAL);
    }
}

fn try_open(path: &Path, kind: StoreKind, memory: &Memory) -> Result<Arc<dyn Engine>, StoreError> {
    Ok(match kind {
        StoreKind::Redb => {
            create_private_directories(directory_of(path))?;
            storage::open_own_file(path, memory)?
        }
        StoreKind::Memory => Arc::new(MemoryEngine::default()),
        #[cfg(feature = "sled")]
        StoreKind::Sled => Arc::new(storage::SledEngine::open_directory(path, memory.budget().cache_bytes())?),
        #[cfg(feature = "fjall")]
        StoreKind::Fjall => Arc::new(storage::FjallEngine::open_directory(path, memory.budget().cache_bytes())?),
        other => unreachable!("each engine has a feature of this crate, but not {other:?}"),
    })
}
