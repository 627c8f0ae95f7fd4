//! Lets nodes and clients take turns on a record that many of them update.
//!
//! Without turns, the leader wins every race, because it applies each round first. But every node also applies the
//! transactions that had a conflict. So each node keeps the same queue of their sessions per record, and delays its own
//! transactions until its session is the first.
//!
//! The transactions of one session have no order in those queues, so they first wait for each other (`handle/transaction/places.rs`).
//!
//! Invariants:
//! - Turns only delay transactions, and no outcome depends on them. Older programs and clients have no queues, and never wait.
//! - A session that does not try again loses its place after [`PLACE_LIFETIME`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::collections::HashMap;
use crate::collections::prune;
use crate::command::{RecordKey, SessionId};
use crate::machine::Attempt;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// How long the first session of a queue has for its next attempt.
const PLACE_LIFETIME: Duration = Duration::from_millis(250);
/// The longest wait for a turn. The first session may have conflicts forever, with writes that do not take turns.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The most records with a queue, and the most sessions in one queue.
const QUEUES_MAX: usize = 1_024;
const QUEUE_LENGTH_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    queues: Mutex<HashMap<RecordKey, Queue>>,
    changed: Notify,
    local_places: Mutex<HashMap<(RecordKey, bool), Weak<LocalPlace>>>,
}

#[derive(Debug)]
pub(crate) struct LocalPlace {
    /// It has one permit. A queue that stands still is closed and replaced.
    queue: Mutex<Arc<Semaphore>>,
    /// How often it was taken.
    takers: AtomicU64,
}

/// Frees the place when it is dropped.
pub(crate) struct TakenPlace {
    _permit: OwnedSemaphorePermit,
    _place: Arc<LocalPlace>,
}

impl LocalPlace {
    fn new() -> Self {
        LocalPlace { queue: Mutex::new(Arc::new(Semaphore::new(1))), takers: 0.into() }
    }

    pub(crate) fn is_free(&self) -> bool {
        lock(&self.queue).available_permits() > 0
    }

    /// Waits for the place. Its queue may stand still: a transaction is slow, or the application has stopped polling a call without
    /// dropping it. Then the waiters form a new queue. If they all ran at once instead, they would keep conflicting with each other.
    pub(crate) async fn take(self: Arc<Self>) -> TakenPlace {
        loop {
            let queue = Arc::clone(&lock(&self.queue));
            if let Some(permit) = self.wait_in(&queue).await {
                self.takers.fetch_add(1, Ordering::Relaxed);
                return TakenPlace { _permit: permit, _place: self };
            }

            let mut current = lock(&self.queue);
            if Arc::ptr_eq(&current, &queue) {
                *current = Arc::new(Semaphore::new(1));
                queue.close();
            }
        }
    }

    /// Waits for as long as the queue is open and moves.
    async fn wait_in(&self, queue: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
        let mut permit = std::pin::pin!(Arc::clone(queue).acquire_owned());
        loop {
            let takers = self.takers.load(Ordering::Relaxed);
            if let Ok(permit) = time::timeout(WAIT_MAX, &mut permit).await {
                return permit.ok();
            }
            if self.takers.load(Ordering::Relaxed) == takers {
                return None;
            }
        }
    }
}

#[derive(Debug)]
struct Queue {
    /// With the times of their first conflicts, in that order.
    sessions: Vec<(SessionId, Instant)>,
    /// When the first session loses its place.
    deadline: Instant,
}

impl Queue {
    /// Removes the sessions that have not used their turn. Returns whether any session is left.
    fn advance(&mut self, now: Instant) -> bool {
        while !self.sessions.is_empty() && self.deadline <= now {
            self.sessions.remove(0);
            self.deadline += PLACE_LIFETIME;
        }
        !self.sessions.is_empty()
    }

    fn on_attempt(&mut self, now: Instant, attempt: &Attempt) {
        self.advance(now);
        if self.sessions.first().is_none_or(|(first, _)| *first == attempt.session) {
            self.deadline = now + PLACE_LIFETIME;
        }
        if !attempt.had_conflict {
            self.sessions.retain(|(session, _)| *session != attempt.session);
        } else if self.sessions.iter().all(|(session, _)| *session != attempt.session)
            && self.sessions.len() < QUEUE_LENGTH_MAX
        {
            self.sessions.push((attempt.session, now));
        }
    }
}

impl Turns {
    /// Returns the one place that this session has for transactions that change a record. Those inside a transaction have another one,
    /// because they must not wait for the end of that transaction.
    pub(crate) fn local_place(&self, key: &RecordKey, is_nested: bool) -> Arc<LocalPlace> {
        let mut places = lock(&self.local_places);
        prune(&mut places, |place| place.strong_count() > 0);
        let known = places.entry((key.clone(), is_nested)).or_default();
        let place = known.upgrade().unwrap_or_else(|| Arc::new(LocalPlace::new()));
        *known = Arc::downgrade(&place);
        place
    }

    /// Updates the queues after a round was applied.
    pub(crate) fn on_attempts(&self, attempts: &[Attempt]) {
        if attempts.is_empty() {
            return;
        }
        let (mut queues, now) = (lock(&self.queues), time::now());
        queues.retain(|_, queue| queue.advance(now));
        for attempt in attempts {
            if attempt.had_conflict && queues.len() < QUEUES_MAX {
                // The key of the attempt shares the memory of its whole log entry.
                let key = (attempt.key.0, Bytes::copy_from_slice(&attempt.key.1));
                queues.entry(key).or_insert(Queue { sessions: Vec::new(), deadline: now });
            }
            if let Some(queue) = queues.get_mut(&attempt.key) {
                queue.on_attempt(now, attempt);
            }
        }
        self.changed.notify_waiters();
    }

    /// Waits for the sessions that are ahead of this one in the queue of a record. Sessions that enter it later do not count:
    /// clients do not wait, so their queue may never be empty.
    pub(super) async fn wait(&self, key: &RecordKey, session: Option<SessionId>) {
        let began = time::now();
        let is_ahead = |(first, since): &(SessionId, Instant)| Some(*first) != session && *since <= began;
        let end = began + WAIT_MAX;
        loop {
            let (changed, now) = (self.changed.notified(), time::now());
            let deadline = lock(&self.queues).get_mut(key).and_then(|queue| {
                (queue.advance(now) && queue.sessions.first().is_some_and(is_ahead)).then_some(queue.deadline)
            });
            let Some(deadline) = deadline.filter(|_| now < end) else { return };
            let _ = time::timeout_at(deadline.min(end), changed).await;
        }
    }
}
