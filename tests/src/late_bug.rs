//! A bug in a migration step that its rehearsal does not meet, so that the step fails after the switch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use netabase::{Error, Result};

/// A clone is the same bug.
#[derive(Clone, Default)]
pub struct LateBug {
    is_armed: Arc<AtomicBool>,
    has_spared: Arc<AtomicBool>,
}

impl LateBug {
    /// Call this before the last rehearsal.
    pub fn arm(&self) {
        self.is_armed.store(true, Ordering::Relaxed);
    }

    /// Call this for one record of the step.
    ///
    /// # Errors
    /// From the second call after [`arm`](Self::arm) on.
    pub fn strike(&self) -> Result<()> {
        let fails = self.is_armed.load(Ordering::Relaxed) && self.has_spared.swap(true, Ordering::Relaxed);
        if fails { Err(Error::abort("a bug")) } else { Ok(()) }
    }
}
