//! A wrong clock for one node of a test. It belongs to the threads of the node: each one passes it on to those that it starts.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

thread_local! {
    static CURRENT: RefCell<NodeClock> = RefCell::default();
}

/// The seconds by which the clock of a node is wrong. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeClock(Arc<AtomicI64>);

impl NodeClock {
    /// Returns the clock of this thread.
    pub(crate) fn current() -> Self {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns by how many seconds the clock of this thread is wrong.
    pub(super) fn skew_s() -> i64 {
        CURRENT.try_with(|current| current.borrow().0.load(Ordering::Relaxed)).unwrap_or(0)
    }

    pub(crate) fn skew(&self, seconds: i64) {
        self.0.store(seconds, Ordering::Relaxed);
    }

    /// Makes this the clock of this thread, and returns the earlier one.
    pub(crate) fn enter(self) -> Self {
        CURRENT.replace(self)
    }

    /// Runs a future with this clock, on whichever thread it is polled.
    pub(crate) async fn run<F: Future>(self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(move |context| {
            let earlier = self.clone().enter();
            let polled = future.as_mut().poll(context);
            earlier.enter();
            polled
        })
        .await
    }
}
