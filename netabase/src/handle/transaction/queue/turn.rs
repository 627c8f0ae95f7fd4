//! Lets the transactions of a queue run one at a time, unless one of them stands still.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, OwnedSemaphorePermit, RwLock, Semaphore};

use crate::sync::lock;
use crate::tasks::time;

/// After this long without a move, the waiters no longer wait for the current turn.
const STANDSTILL_MAX: Duration = Duration::from_secs(1);

pub(super) struct Turnstile {
    /// It has one permit. One that stands still is closed and replaced.
    current: Mutex<Arc<Semaphore>>,
    /// Locked by the runs that share a turn.
    readers: Mutex<Arc<RwLock<()>>>,
    turns_taken: AtomicU64,
    /// The turns, and the signs of life of a turn that is kept.
    moves: AtomicU64,
    waiters: AtomicUsize,
}

pub(super) struct Turn(OwnedSemaphorePermit);

pub(super) type SharedTurn = OwnedRwLockReadGuard<()>;

impl Turn {
    pub(super) fn was_overtaken(&self) -> bool {
        self.0.semaphore().is_closed()
    }
}

impl Turnstile {
    pub(super) fn new() -> Turnstile {
        Turnstile {
            current: Mutex::new(Arc::new(Semaphore::new(1))),
            readers: Mutex::default(),
            turns_taken: 0.into(),
            moves: 0.into(),
            waiters: 0.into(),
        }
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }

    pub(super) fn try_take(&self) -> Option<Turn> {
        Arc::clone(&lock(&self.current)).try_acquire_owned().ok().map(Turn)
    }

    /// The queue may stand still: a closure is slow, or the application has stopped polling a call without dropping it. Then the
    /// waiters line up again. If they all ran at once instead, they would keep conflicting with each other.
    pub(super) async fn take(&self) -> Turn {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiters);
        loop {
            let awaited = Arc::clone(&lock(&self.current));
            if let Some(permit) = self.wait_while_moving(&awaited).await {
                self.moves.fetch_add(1, Ordering::Relaxed);
                self.turns_taken.fetch_add(1, Ordering::Relaxed);
                return Turn(permit);
            }

            let mut current = lock(&self.current);
            if Arc::ptr_eq(&current, &awaited) {
                *current = Arc::new(Semaphore::new(1));
                awaited.close();
            }
        }
    }

    async fn wait_while_moving(&self, awaited: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
        let mut permit = std::pin::pin!(Arc::clone(awaited).acquire_owned());
        loop {
            let moves = self.moves.load(Ordering::Relaxed);
            if let Ok(permit) = time::timeout(STANDSTILL_MAX, &mut permit).await {
                return permit.ok();
            }
            if self.moves.load(Ordering::Relaxed) == moves {
                return None;
            }
        }
    }

    pub(super) fn share(&self) -> Option<SharedTurn> {
        Arc::clone(&lock(&self.readers)).try_read_owned().ok()
    }

    pub(super) fn has_readers(&self) -> bool {
        lock(&self.readers).try_write().is_err()
    }

    /// Gives up before the waiters would overtake the caller. Later turns do not wait for these readers again.
    pub(super) async fn wait_for_readers(&self) {
        if self.has_readers() {
            let readers = std::mem::take(&mut *lock(&self.readers));
            let _ = time::timeout(STANDSTILL_MAX / 2, readers.write()).await;
        }
    }

    /// Resolves when one turn has lasted for this time.
    pub(super) async fn stands_still_for(&self, time: Duration) {
        loop {
            let taken = self.turns_taken.load(Ordering::Relaxed);
            time::sleep(time).await;
            if self.turns_taken.load(Ordering::Relaxed) == taken {
                return;
            }
        }
    }

    /// Keeps the waiters from overtaking, for as long as this is polled.
    pub(super) async fn keep_moving(&self) {
        loop {
            self.moves.fetch_add(1, Ordering::Relaxed);
            time::sleep(STANDSTILL_MAX / 2).await;
        }
    }
}

struct Waiting<'w>(&'w AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
