//! The machine of one node in a test. It belongs to the threads and tasks of the node: each one passes it on to those that it
//! starts.

use std::cell::RefCell;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

thread_local! {
    static CURRENT: RefCell<Host> = RefCell::default();
}

/// Clones share the faults.
#[derive(Clone, Debug, Default)]
pub struct Host(Arc<Mutex<Faults>>);

#[derive(Debug, Default)]
struct Faults {
    /// The seconds by which the clock is wrong.
    skew_s: i64,
    /// Only in a simulation, like the next fields.
    disk_delay: Option<Range<Duration>>,
    flush_delay: Option<Duration>,
    frozen_until: Option<Instant>,
}

impl Host {
    /// The time that a disk without a fault takes. Timers have steps of a millisecond, so this is none or one.
    const DISK_DELAY: Range<Duration> = Duration::ZERO..Duration::from_millis(2);

    /// Returns the host of this thread.
    pub fn current() -> Self {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns by how many seconds the clock of this thread is wrong.
    pub fn skew_s() -> i64 {
        CURRENT.try_with(|current| current.borrow().faults().skew_s).unwrap_or(0)
    }

    pub fn skew(&self, seconds: i64) {
        self.faults().skew_s = seconds;
    }

    pub(super) fn disk_delay(&self) -> Range<Duration> {
        self.faults().disk_delay.clone().unwrap_or(Host::DISK_DELAY)
    }

    pub fn delay_disk(&self, delay: Option<Range<Duration>>) {
        self.faults().disk_delay = delay;
    }

    pub(crate) fn flush_delay(&self) -> Option<Duration> {
        self.faults().flush_delay
    }

    pub fn delay_flushes(&self, delay: Option<Duration>) {
        self.faults().flush_delay = delay;
    }

    /// Returns until when no task of this host may run.
    pub(super) fn frozen_until(&self) -> Option<Instant> {
        self.faults().frozen_until.filter(|until| *until > Instant::now())
    }

    pub fn freeze(&self, duration: Duration) {
        self.faults().frozen_until = Some(Instant::now() + duration);
    }

    /// Makes this the host of this thread, and returns the earlier one.
    pub fn enter(self) -> Self {
        CURRENT.replace(self)
    }

    /// Runs a future with this host, on whichever thread it is polled.
    pub async fn run<F: Future>(self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(move |context| {
            let earlier = self.clone().enter();
            let polled = future.as_mut().poll(context);
            earlier.enter();
            polled
        })
        .await
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
