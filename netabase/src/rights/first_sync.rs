//! Keeps users from the eventually consistent records of a node that has not fetched them yet.
//!
//! There, a write rule would take the key of an existing record for a free one.

use std::time::Duration;

use tokio::sync::watch;

use crate::error::{Cause, Error, Result};
use crate::tasks::time;

/// The first sync of a small database ends within this time.
const BRIEF_WAIT: Duration = Duration::from_secs(3);

/// Whether the first sync of a node is complete. Clones share that state.
#[derive(Clone, Debug)]
pub(crate) struct FirstSync {
    is_complete: watch::Sender<bool>,
}

impl FirstSync {
    pub(crate) fn new(is_complete: bool) -> Self {
        FirstSync { is_complete: watch::Sender::new(is_complete) }
    }

    pub(crate) fn is_complete(&self) -> bool {
        *self.is_complete.borrow()
    }

    pub(crate) fn complete(&self) {
        self.is_complete.send_replace(true);
    }

    pub(super) fn check(&self) -> Result<()> {
        if self.is_complete() { Ok(()) } else { Err(Error::Network { reason: Cause::FirstSyncPending.into() }) }
    }

    /// Fails unless the sync is complete soon. For callers that do not try another node by themselves.
    pub(crate) async fn wait_briefly(&self) -> Result<()> {
        let mut completion = self.is_complete.subscribe();
        if !self.is_complete() {
            let _ = time::timeout(BRIEF_WAIT, completion.changed()).await;
        }
        self.check()
    }
}
