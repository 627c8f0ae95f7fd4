//! Keeps a client within the limits of its member.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::cluster::client_message::{COMMANDS_IN_PROGRESS_MAX, LEASES_MAX, REQUESTS_MAX, WRITES_MAX};
use crate::error::{Error, Overload, Result};

/// How many reads, steps of transactions and counts may wait for an answer. Further ones wait here.
const ASKS_MAX: usize = 160;
/// The most watches of one client. Each has a request that waits at the member.
const WATCHES_MAX: usize = 256;
/// How many requests with commands may be in progress. Meanwhile, further commands are collected for the next one.
pub(super) const SUBMITS_MAX: usize = 8;
/// How many transactions may run, and how many read snapshots may be held, at a time. Nested transactions do not count.
const RUNS_MAX: usize = 40;
const READ_SNAPSHOTS_MAX: usize = 8;

const _: () = assert!(
    ASKS_MAX + WATCHES_MAX + SUBMITS_MAX + WRITES_MAX + 8 < REQUESTS_MAX,
    "the client server accepts all of them"
);
const _: () = assert!(RUNS_MAX + READ_SNAPSHOTS_MAX < LEASES_MAX, "the client server grants all leases");
const _: () = assert!(
    crate::cluster::OUTSTANDING_MAX * 2 <= COMMANDS_IN_PROGRESS_MAX,
    "the client server accepts each command twice"
);

const NEVER_CLOSED: &str = "nothing closes these semaphores";

pub(super) struct Permits {
    asks: Semaphore,
    runs: Arc<Semaphore>,
    read_snapshots: Semaphore,
    watches: Arc<Semaphore>,
}

impl Permits {
    pub(super) fn new() -> Self {
        Permits {
            asks: Semaphore::new(ASKS_MAX),
            runs: Arc::new(Semaphore::new(RUNS_MAX)),
            read_snapshots: Semaphore::new(READ_SNAPSHOTS_MAX),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
        }
    }

    pub(super) async fn ask(&self) -> SemaphorePermit<'_> {
        self.asks.acquire().await.expect(NEVER_CLOSED)
    }

    pub(super) fn try_ask(&self) -> Option<SemaphorePermit<'_>> {
        self.asks.try_acquire().ok()
    }

    pub(super) async fn run(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.runs).acquire_owned().await.expect(NEVER_CLOSED)
    }

    pub(super) async fn read_snapshot(&self) -> SemaphorePermit<'_> {
        self.read_snapshots.acquire().await.expect(NEVER_CLOSED)
    }

    pub(super) fn watch(&self) -> Result<OwnedSemaphorePermit> {
        Arc::clone(&self.watches)
            .try_acquire_owned()
            .map_err(|_| Error::Overloaded { cause: Overload::Queue, limit: WATCHES_MAX })
    }
}
