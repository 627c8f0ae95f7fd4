//! Limits the items that one peer may have in flight, in number and in bytes. All its substreams share the limits.
//!
//! Invariants:
//! - An item is admitted only within both limits, but one item always fits, however large.
//! - All waiting tasks are woken when an item is released.

use std::{
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use crate::sync::lock;

/// The greatest number of waiting tasks. Peers have far fewer connections and requests.
const WAKERS_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct InFlightLimit {
    count_max: usize,
    bytes_max: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    count: usize,
    bytes: usize,
    /// At most one waker per task.
    wakers: Vec<Waker>,
}

impl Usage {
    fn wait(&mut self, cx: &Context<'_>) {
        if !self.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            if self.wakers.len() >= WAKERS_MAX {
                // Most of these tasks have ended. The others will register again.
                self.wakers.drain(..).for_each(Waker::wake);
            }
            self.wakers.push(cx.waker().clone());
        }
    }
}

impl InFlightLimit {
    pub(super) fn new(count_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(InFlightLimit { count_max, bytes_max, usage: Mutex::default() })
    }

    pub(super) fn try_acquire(self: &Arc<Self>, bytes: usize) -> Option<InFlightPermit> {
        self.acquire(&mut lock(&self.usage), bytes)
    }

    /// Admits an item, or registers the task to be woken when it may try again.
    pub(super) fn poll_acquire(self: &Arc<Self>, bytes: usize, cx: &Context<'_>) -> Poll<InFlightPermit> {
        let mut usage = lock(&self.usage);
        match self.acquire(&mut usage, bytes) {
            Some(permit) => Poll::Ready(permit),
            None => {
                usage.wait(cx);
                Poll::Pending
            }
        }
    }

    fn acquire(self: &Arc<Self>, usage: &mut Usage, bytes: usize) -> Option<InFlightPermit> {
        let fits = usage.count < self.count_max && usage.bytes.saturating_add(bytes) <= self.bytes_max;
        if !fits && usage.count > 0 {
            return None;
        }
        usage.count += 1;
        usage.bytes += bytes;
        Some(InFlightPermit { in_flight: self.clone(), bytes })
    }
}

/// An admitted item. Dropping it releases its share of the limits.
#[derive(Debug)]
pub(super) struct InFlightPermit {
    in_flight: Arc<InFlightLimit>,
    bytes: usize,
}

impl InFlightPermit {
    /// Ready while the admitted bytes are within the limit, or if all of them belong to this item: then waiting would
    /// not help.
    pub(super) fn poll_answer_capacity(&self, cx: &Context<'_>) -> Poll<()> {
        let mut usage = lock(&self.in_flight.usage);
        if usage.bytes <= self.in_flight.bytes_max || usage.bytes <= self.bytes {
            return Poll::Ready(());
        }
        usage.wait(cx);
        Poll::Pending
    }

    /// Changes the size of this item, even beyond the limit, since the bytes are already in memory.
    pub(super) fn resize(&mut self, bytes: usize) {
        let mut usage = lock(&self.in_flight.usage);
        usage.bytes = usage.bytes - self.bytes + bytes;
        self.bytes = bytes;
    }
}

impl Drop for InFlightPermit {
    fn drop(&mut self) {
        let mut usage = lock(&self.in_flight.usage);
        usage.count -= 1;
        usage.bytes -= self.bytes;
        let wakers = std::mem::take(&mut usage.wakers);
        drop(usage);
        wakers.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_hold_and_one_item_always_fits() {
        let in_flight = InFlightLimit::new(2, 10);
        let large = in_flight.try_acquire(1000).expect("one always fits");
        assert!(in_flight.try_acquire(0).is_none());
        drop(large);
        let a = in_flight.try_acquire(4).unwrap();
        let mut b = in_flight.try_acquire(6).unwrap();
        assert!(in_flight.try_acquire(0).is_none(), "the count is full");
        drop(a);
        assert!(in_flight.try_acquire(5).is_none(), "the bytes are full");
        b.resize(5);
        assert!(in_flight.try_acquire(5).is_some());
    }

    /// Regression: a client whose requests filled the limit exactly waited forever.
    #[test]
    fn an_exactly_full_limit_has_room() {
        let in_flight = InFlightLimit::new(2, 10);
        let (one, _other) = (in_flight.try_acquire(4).unwrap(), in_flight.try_acquire(6).unwrap());
        assert!(one.poll_answer_capacity(&Context::from_waker(Waker::noop())).is_ready());
    }

    #[test]
    fn waiting_tasks_are_woken() {
        let (waker, woken) = counting_waker();
        let in_flight = InFlightLimit::new(1, 10);
        let first = in_flight.try_acquire(1).unwrap();
        let cx = Context::from_waker(&waker);
        assert!(in_flight.poll_acquire(1, &cx).is_pending());
        assert!(in_flight.poll_acquire(1, &cx).is_pending());
        assert_eq!(lock(&in_flight.usage).wakers.len(), 1, "a task waits once");
        drop(first);
        assert_eq!(woken.0.load(std::sync::atomic::Ordering::SeqCst), 1);
        assert!(in_flight.poll_acquire(1, &cx).is_ready());
    }

    #[test]
    fn the_number_of_wakers_is_bounded() {
        let in_flight = InFlightLimit::new(1, 10);
        let _inside = in_flight.try_acquire(1).unwrap();
        for _ in 0..10 * WAKERS_MAX {
            let (waker, _) = counting_waker();
            assert!(in_flight.poll_acquire(1, &Context::from_waker(&waker)).is_pending());
        }
        assert!(lock(&in_flight.usage).wakers.len() <= WAKERS_MAX);
    }

    struct Woken(std::sync::atomic::AtomicUsize);

    impl std::task::Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        }
    }

    fn counting_waker() -> (Waker, Arc<Woken>) {
        let woken = Arc::new(Woken(0.into()));
        (woken.clone().into(), woken)
    }
}
