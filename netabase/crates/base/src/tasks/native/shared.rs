//! A task with a thread of its own, which a *guest* can also run for a moment. That saves waking the thread and being woken by it.
//!
//! Invariants:
//! - One thread at a time polls the task, always in the runtime of its own thread. That is the one which has last polled `run`.
//! - No wake-up is lost: one that arrives during the poll of a guest reaches the thread afterwards.
//! - A simulation has no guests, since nothing may block there.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use tokio::runtime::Handle;
use tokio::task::coop;

use crate::sync::lock;

/// The parts of a task may wake each other. After this many polls, its own thread continues.
const GUEST_POLLS_MAX: usize = 3;

#[derive(Default)]
pub struct SharedTask {
    /// `None` before its start and after its end.
    running: Mutex<Option<Running>>,
    thread: AtomicWaker,
    has_guest: AtomicBool,
    is_woken: AtomicBool,
}

struct Running {
    task: BoxFuture<'static, ()>,
    runtime: Handle,
    thread: ThreadId,
}

/// Ends the task with its `run`. Its wakers refer to it, so it would never be dropped otherwise.
struct EndOnDrop<'t>(&'t SharedTask);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let running = lock(&self.0.running).take();
        drop(running);
    }
}

impl SharedTask {
    /// Runs the task to its end. Call this once, on its own thread.
    pub async fn run(self: Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        #[cfg(feature = "testing")]
        if crate::simulated::World::current().is_some() {
            return task.await;
        }

        // A panic ends the task, and not its guest.
        let task = AssertUnwindSafe(task).catch_unwind().map(drop).boxed();
        *lock(&self.running) = Some(Running { task, runtime: Handle::current(), thread: thread::current().id() });
        let _ends = EndOnDrop(&self);
        poll_fn(|cx| {
            self.thread.register(cx.waker());
            let mut running = lock(&self.running);
            if let Some(running) = &mut *running {
                running.follow_thread();
            }
            self.poll(&mut running)
        })
        .await;
    }

    /// Calls `wake`, which gives the task some work. Does that work here, unless the thread of the task is busy anyway.
    pub fn as_guest<T>(self: &Arc<Self>, wake: impl FnOnce() -> T) -> T {
        let Ok(mut running) = self.running.try_lock() else { return wake() };
        // Its own thread is awake, and may collect more work first.
        if running.as_ref().is_none_or(|running| running.thread == thread::current().id()) {
            drop(running);
            return wake();
        }

        self.has_guest.store(true, SeqCst);
        let result = wake();
        let has_ended = self.poll_as_guest(&mut running).is_ready();
        self.has_guest.store(false, SeqCst);
        drop(running);

        if has_ended || self.is_woken.load(SeqCst) {
            self.thread.wake();
        }
        result
    }

    /// The task awaits this before work that would take too long for a guest.
    pub async fn return_to_own_thread(&self) {
        poll_fn(|cx| {
            if !self.has_guest.load(SeqCst) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    fn poll_as_guest(self: &Arc<Self>, running: &mut Option<Running>) -> Poll<()> {
        // Otherwise tokio could hold a wake-up back until the guest yields.
        let without_budget = coop::unconstrained(poll_fn(|_| {
            for _ in 0..GUEST_POLLS_MAX {
                if self.poll(running).is_ready() {
                    return Poll::Ready(());
                }
                if !self.is_woken.load(SeqCst) {
                    break;
                }
            }
            Poll::Pending
        }));
        without_budget.now_or_never().map_or(Poll::Pending, Poll::Ready)
    }

    fn poll(self: &Arc<Self>, running: &mut Option<Running>) -> Poll<()> {
        self.is_woken.store(false, SeqCst);
        let waker = Waker::from(Arc::clone(self));
        running.take_if(|Running { task, runtime, .. }| {
            let _entered = runtime.enter();
            task.poll_unpin(&mut Context::from_waker(&waker)).is_ready()
        });
        if running.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Running {
    fn follow_thread(&mut self) {
        let current = thread::current().id();
        if self.thread != current {
            self.thread = current;
            self.runtime = Handle::current();
        }
    }
}

impl Wake for SharedTask {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        if !self.has_guest.load(SeqCst) {
            self.thread.wake();
        }
    }
}

impl std::fmt::Debug for SharedTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedTask").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;
    use std::thread;
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_guest_does_only_short_work_and_none_is_lost() {
        let shared = Arc::new(SharedTask::default());
        let (work, mut is_long) = tokio::sync::mpsc::channel(1);
        let (done, done_by) = sync_channel(1);
        let [own, for_thread] = [(); 2].map(|()| Arc::clone(&shared));
        let task = async move {
            while let Some(is_long) = is_long.recv().await {
                if is_long {
                    own.return_to_own_thread().await;
                }
                done.send(thread::current().id()).unwrap();
            }
        };
        let thread = crate::tasks::spawn_thread("shared", || for_thread.run(task)).unwrap();

        let deadline = Instant::now() + Duration::from_secs(60);
        let runs_here = |is_long| {
            shared.as_guest(|| work.try_send(is_long).unwrap());
            done_by.recv_timeout(deadline - Instant::now()).unwrap() == thread::current().id()
        };
        for _ in 0..20 {
            assert!(!runs_here(true));
            while !runs_here(false) {
                assert!(Instant::now() < deadline, "no guest has run the task");
                thread::yield_now();
            }
        }
        shared.as_guest(|| drop(work));
        thread.join();
    }
}
