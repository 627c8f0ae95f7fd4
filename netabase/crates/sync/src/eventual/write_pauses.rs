//! A node refuses the writes of apps and devices while it is being removed, since no other node might get them.
//!
//! Invariants:
//! - A write is checked in its batch. So once a later batch is durable, the node has all writes that it has accepted.
//! - A pause ends unless it is renewed, since the node that makes the removal may crash.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::error::{Cause, Error, Result};
use crate::tasks::time::Instant;

/// The end of each pause, by the id of its removal.
#[derive(Debug, Default)]
pub(super) struct WritePauses(Mutex<BTreeMap<u64, Instant>>);

impl WritePauses {
    pub(super) fn set(&self, id: u64, duration: Duration) {
        self.current().insert(id, Instant::now() + duration);
    }

    pub(super) fn is_paused(&self) -> bool {
        !self.current().is_empty()
    }

    pub(super) fn check(&self) -> Result<()> {
        if self.is_paused() { Err(Error::Network { reason: Cause::BeingRemoved.into() }) } else { Ok(()) }
    }

    fn current(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        let mut ends = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ends.retain(|_, end| *end > Instant::now());
        ends
    }
}
