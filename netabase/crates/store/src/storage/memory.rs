//! The engine that keeps its rows in memory: for `StoreKind::Memory`, and as the oracle in the tests of the other
//! engines.
//!
//! It uses a persistent map, so a snapshot only clones the root.

use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use imbl::OrdMap;

use super::cursor::{BoxedCursor, cursor_of};
use super::engine::{Engine, Snapshot, StoreError, is_empty_range};

/// Rows in memory, lost when the last handle is dropped.
#[derive(Default)]
pub struct MemoryEngine {
    rows: RwLock<OrdMap<Bytes, Bytes>>,
}

impl fmt::Debug for MemoryEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryEngine").finish_non_exhaustive()
    }
}

impl Engine for MemoryEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        // Writers replace the whole map at the end, so after a panic the old map is intact.
        let rows = self.rows.read().unwrap_or_else(PoisonError::into_inner).clone();
        Ok(Arc::new(MemorySnapshot { rows }))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, _sync: bool) -> Result<(), StoreError> {
        let mut current = self.rows.write().unwrap_or_else(PoisonError::into_inner);
        let mut next = current.clone();
        for (key, value) in rows {
            match value {
                Some(value) => next.insert(key, value),
                None => next.remove(&key[..]),
            };
        }
        *current = next;
        Ok(())
    }
}

struct MemorySnapshot {
    rows: OrdMap<Bytes, Bytes>,
}

impl Snapshot for MemorySnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.rows.get(key).cloned())
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        if is_empty_range(lower, upper) {
            return Ok(cursor_of(Box::new(std::iter::empty())));
        }
        let rows = self.rows.range::<_, [u8]>((lower, upper)).map(|(key, value)| Ok((key.clone(), value.clone())));
        Ok(cursor_of(if reverse { Box::new(rows.rev()) } else { Box::new(rows) }))
    }
}
