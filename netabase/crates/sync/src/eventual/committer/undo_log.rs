//! Collects writes of the app, and undoes them together.

use std::fmt;
use std::sync::{Arc, Mutex};

use super::EventualRecords;
use crate::error::Result;
use crate::eventual::local_copy::{Batch, REMOVAL_KEYS_MAX, Undoable};
use crate::sync::lock;

/// The writes that have not been undone, oldest first. Clones share them.
#[derive(Clone, Default)]
pub struct UndoLog(Arc<Mutex<Vec<Undoable>>>);

impl UndoLog {
    pub fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    pub(in crate::eventual) fn add(&self, writes: Vec<Undoable>) {
        lock(&self.0).extend(writes);
    }
}

impl fmt::Debug for UndoLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UndoLog").finish_non_exhaustive()
    }
}

impl EventualRecords {
    /// Undoes the writes in a log of this copy, the last one first. Returns whether that has changed a record. After an error, the log
    /// has the writes that are left.
    pub async fn undo(&self, log: &UndoLog) -> Result<bool> {
        let mut is_changed = false;
        while !log.is_empty() {
            is_changed |= self.undo_last(log.clone()).await?;
        }
        Ok(is_changed)
    }

    /// Other writes wait for it, so it stops after as many as a step of a removal has.
    async fn undo_last(&self, log: UndoLog) -> Result<bool> {
        let upgrades = self.upgrades.clone();
        let pauses = Arc::clone(&self.pauses);
        let undo = move |batch: &mut Batch<'_>| {
            if let Err(error) = pauses.check() {
                return Ok(Err(error));
            }

            let mut writes = lock(&log.0);
            let mut is_changed = false;
            for _ in 0..REMOVAL_KEYS_MAX {
                let Some(last) = writes.last() else { break };
                match batch.undo(&upgrades, last)? {
                    Ok(is_undone) => is_changed |= is_undone,
                    Err(error) => return Ok(Err(error)),
                }
                writes.pop();
            }
            Ok(Ok(is_changed))
        };
        self.change(undo).await?
    }
}
