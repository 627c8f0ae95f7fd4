//! The writes that the nodes of a test acknowledged, and the longest time without an acknowledgement.

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::{ANSWER_TIMEOUT, Processes, failed};
use crate::TestError;

#[derive(Debug, Default)]
pub(super) struct Acknowledged {
    ids: BTreeSet<u64>,
    last: Option<Instant>,
    /// The longest time between two acknowledgements.
    stall: Duration,
}

impl Acknowledged {
    pub(super) fn insert(&mut self, id: u64) {
        let now = Instant::now();
        if let Some(last) = self.last.replace(now) {
            self.stall = self.stall.max(now - last);
        }
        self.ids.insert(id);
    }
}

impl Processes {
    /// Returns the longest time so far without an acknowledged write.
    #[must_use]
    pub fn longest_stall(&self) -> Duration {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).stall
    }

    /// Returns the number of acknowledged writes so far.
    #[must_use]
    pub fn acknowledged_count(&self) -> usize {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).ids.len()
    }

    /// Waits until the nodes have acknowledged `more` further writes.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn wait_for_writes(&self, more: usize) -> Result<(), TestError> {
        self.wait_for_writes_of(.., more)
    }

    /// Does the same as [`Processes::wait_for_writes`], but counts only writes with these ids.
    ///
    /// # Errors
    /// If that takes too long.
    #[expect(clippy::disallowed_methods, reason = "polls the output of other processes, with a deadline")]
    pub fn wait_for_writes_of(&self, ids: impl RangeBounds<u64> + Clone, more: usize) -> Result<(), TestError> {
        let count = || self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).ids.range(ids.clone()).count();
        let (goal, deadline) = (count() + more, Instant::now() + ANSWER_TIMEOUT);
        while count() < goal {
            if Instant::now() > deadline {
                return Err(failed("the nodes do not acknowledge enough writes"));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Returns the ids of all acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> BTreeSet<u64> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).ids.clone()
    }
}
