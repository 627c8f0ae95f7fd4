//! Skips the parts of a connection that nothing has woken. One message concerns one of its twelve streams.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use crate::sync::lock;

/// The waker of one part of a task.
pub(super) struct PartWaker {
    shared: Arc<Shared>,
    waker: Waker,
    /// A copy of the waker in `shared`, which needs no lock.
    task: Waker,
}

struct Shared {
    is_woken: AtomicBool,
    task: Mutex<Waker>,
}

impl Default for PartWaker {
    fn default() -> Self {
        let shared = Arc::new(Shared { is_woken: AtomicBool::new(true), task: Mutex::new(Waker::noop().clone()) });
        PartWaker { waker: Arc::clone(&shared).into(), shared, task: Waker::noop().clone() }
    }
}

impl PartWaker {
    /// Polls the part, unless it was pending and has not been woken since.
    #[inline]
    pub(super) fn poll<T>(&mut self, cx: &Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        if !self.task.will_wake(cx.waker()) {
            self.task.clone_from(cx.waker());
            lock(&self.shared.task).clone_from(cx.waker());
        }
        // Reading first spares most parts a write to shared memory.
        if !self.shared.is_woken.load(Ordering::SeqCst) || !self.shared.is_woken.swap(false, Ordering::SeqCst) {
            return Poll::Pending;
        }

        let polled = poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.mark();
        }
        polled
    }

    /// The task itself has changed the part, so its next poll must not skip it.
    pub(super) fn mark(&self) {
        self.shared.is_woken.store(true, Ordering::SeqCst);
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        lock(&self.task).wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_polled_only_after_a_wake_up_a_mark_or_a_result() {
        let task = PartWaker::default();
        let mut part = PartWaker::default();
        let is_polled = |part: &mut PartWaker, result| {
            let mut waker = None;
            let _ = part.poll(&Context::from_waker(&task.waker), |cx| {
                waker = Some(cx.waker().clone());
                result
            });
            waker
        };

        let waker = is_polled(&mut part, Poll::Pending).expect("a new part is polled");
        assert!(is_polled(&mut part, Poll::Pending).is_none());

        task.shared.is_woken.store(false, Ordering::SeqCst);
        waker.wake();
        assert!(task.shared.is_woken.load(Ordering::SeqCst), "the task is woken, too");
        assert!(is_polled(&mut part, Poll::Ready(())).is_some());
        assert!(is_polled(&mut part, Poll::Pending).is_some(), "it may have another result");
        assert!(is_polled(&mut part, Poll::Pending).is_none());

        part.mark();
        assert!(is_polled(&mut part, Poll::Pending).is_some());
    }
}
