//! The running backend of a handle.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::Answer;
use super::backend::{Backend, Running};
use super::status::Status;
use crate::cluster::Window;
use crate::error::{HandleKind, Result};
use crate::eventual::{ExchangedRecords, UndoLog, stuck_records};
use crate::read::StoredType;
use crate::schema::RecordId;

/// The node or the client connection behind a handle, which runs as long as a clone exists. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) running: Arc<dyn Running>,
    /// Gets the writes to eventually consistent records, in an `UndoStep`.
    pub(super) undo_log: Option<UndoLog>,
}

impl Deref for Origin {
    type Target = dyn Running;

    fn deref(&self) -> &Self::Target {
        &*self.running
    }
}

impl Origin {
    pub(super) fn new(running: Arc<dyn Running>) -> Self {
        Origin { running, undo_log: None }
    }

    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.running
    }

    /// Returns an origin whose reads need no majority.
    #[cfg(feature = "client")]
    pub(crate) fn stale(&self) -> Origin {
        self.backend().stale().unwrap_or_else(|| self.clone())
    }

    /// Returns the window for a bulk call.
    pub(super) fn window(&self) -> Window {
        Window::new(self.memory().budget())
    }

    /// Fails on a client, which cannot do what `call` does.
    pub(super) fn check_node(&self, call: &'static str) -> Result<()> {
        if self.is_client() { Err(HandleKind::Node.needed_by(call)) } else { Ok(()) }
    }

    /// Returns all eventually consistent records. A device has only those of its scopes, so it cannot do what `call` does.
    pub(super) fn full_copy(&self, call: &'static str) -> Result<ExchangedRecords> {
        let exchanged = self.exchanged(call)?;
        if exchanged.clone().device().is_some() {
            return Err(HandleKind::NodeOrFullCopy.needed_by(call));
        }
        Ok(exchanged)
    }

    /// Returns the status of the backend, with the state of each record type in its eventually consistent copy.
    pub(super) async fn status(&self) -> Result<Status> {
        let mut status = self.running.status().await?;
        // The disk of a failed node may be unreadable.
        let Some(copy) = self.exchanged("status").ok().filter(|_| status.failure.is_none()) else { return Ok(status) };

        let view = copy.records.view();
        for known in &mut status.records {
            let record = RecordId::named(&known.name);
            known.stuck = known.stuck.take().or(stuck_records(&view, record)?);
            // A user deletes the variant when no version is active. Nothing would remove the remaining records then.
            if copy.records.has_retired_records(record)? {
                known.active.get_or_insert(known.newest);
            }
        }
        Ok(status)
    }

    /// Returns the stored value under `key`.
    pub(super) fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        self.records(record.vtable).get(record, key)
    }
}
