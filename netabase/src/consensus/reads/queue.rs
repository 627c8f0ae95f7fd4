//! The bounded queue through which reads reach the member.
//!
//! Invariant: every reader gets an answer, or an error when the member ends. A closed queue accepts no readers.
//!
//! The node uses it for the reads of its handle.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::{Freshness, READERS_MAX};
use crate::cluster::Submitter;
use crate::error::{Error, Overload, Result};
use crate::network::Reply;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};
use crate::timing::Histogram;

/// A reader that waits for a read index.
#[derive(Debug)]
pub(crate) enum PendingRead {
    /// A read of this node's handle, which times out at `until` unless the cluster advances.
    Local { answer: oneshot::Sender<Result<()>>, asked_at: Instant, until: Instant },
    /// The node itself, which keeps its records fresh.
    Renewal { asked_at: Instant },
    /// A follower, which asks for all its readers.
    Remote(Reply),
}

impl PendingRead {
    /// Returns whether the reader has timed out or no longer waits.
    pub(crate) fn is_over(&self, now: Instant, submitter: &Submitter) -> bool {
        match self {
            PendingRead::Local { answer, until, .. } => {
                submitter.patience.extended(*until) <= now || answer.is_closed()
            }
            PendingRead::Renewal { .. } | PendingRead::Remote(_) => false,
        }
    }
}

/// Sends readers to the member. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ReadQueue {
    shared: Arc<Shared>,
}

/// The member's end of the queue. Dropping it closes the queue.
#[derive(Debug)]
pub(crate) struct ReadInbox(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` once the member has ended.
    readers: Mutex<Option<Vec<PendingRead>>>,
    joined: Notify,
    timeout: Duration,
    freshness: Arc<Freshness>,
    timings: ReadTimings,
}

#[derive(Debug, Default)]
pub(crate) struct ReadTimings {
    /// The time that linearizable reads spend in the queue.
    pub(crate) confirmations: Histogram,
    /// The time that all reads spend in the store.
    pub(crate) reads: Histogram,
}

impl ReadQueue {
    /// Creates a queue whose readers time out after `timeout`, and the member's end of it.
    pub(crate) fn new(timeout: Duration) -> (Self, ReadInbox) {
        let shared = Arc::new(Shared {
            readers: Mutex::new(Some(Vec::new())),
            joined: Notify::new(),
            timeout,
            freshness: Arc::new(Freshness::new()),
            timings: ReadTimings::default(),
        });
        (ReadQueue { shared: Arc::clone(&shared) }, ReadInbox(shared))
    }

    pub(crate) fn timings(&self) -> &ReadTimings {
        &self.shared.timings
    }

    pub(crate) fn freshness(&self) -> &Freshness {
        &self.shared.freshness
    }

    /// Returns once a local read contains every write that was acknowledged on any node before this call. `None` if the
    /// member has ended.
    pub(crate) async fn wait(&self) -> Option<Result<()>> {
        let _timer = self.timings().confirmations.start();
        if self.freshness().is_alone() {
            return lock(&self.shared.readers).as_ref().map(|_| Ok(()));
        }

        let (answer, answered) = oneshot::channel();
        let asked_at = time::now_counting_suspends();
        let reader = PendingRead::Local { answer, asked_at, until: time::now() + self.shared.timeout };
        let first = {
            let mut queue = lock(&self.shared.readers);
            let readers = queue.as_mut()?;
            if readers.len() >= READERS_MAX {
                return Some(Err(Error::Overloaded { cause: Overload::Queue, limit: READERS_MAX }));
            }
            readers.push(reader);
            readers.len() == 1
        };
        if first {
            self.shared.joined.notify_one();
        }
        answered.await.ok()
    }
}

impl ReadInbox {
    pub(crate) fn freshness(&self) -> Arc<Freshness> {
        Arc::clone(&self.0.freshness)
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Resolves when readers have joined since the queue was last emptied.
    pub(crate) async fn woken(&self) {
        self.0.joined.notified().await;
    }

    /// Removes and returns up to `readers_max` readers.
    pub(crate) fn take(&self, readers_max: usize) -> Vec<PendingRead> {
        let mut queue = lock(&self.0.readers);
        match queue.as_mut() {
            Some(readers) if readers.len() <= readers_max => std::mem::take(readers),
            Some(readers) => {
                // The remaining readers sent their notification before, so repeat it.
                self.0.joined.notify_one();
                readers.drain(..readers_max).collect()
            }
            None => Vec::new(),
        }
    }
}

impl Drop for ReadInbox {
    fn drop(&mut self) {
        lock(&self.0.readers).take();
    }
}
