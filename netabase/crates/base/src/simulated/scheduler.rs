//! Runs all tasks of a simulation on one thread. The seed chooses the next one among those that are ready.
//!
//! tokio's own queue would not do: its order is that of the wake-ups, which its `watch` chooses at random. When no task is
//! ready, tokio moves its paused clock to the next timer.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::task::AtomicWaker;
use tokio::task::coop;
use tokio::time::{self, Instant, Sleep};

use super::{Host, Random};

/// This many polls in a row take a millisecond. Otherwise a task that waits in a loop would stop the time.
const POLLS_PER_MILLISECOND: u32 = 5_000;
/// If tokio interrupts one task twice in a row because it is always ready, that counts as this many polls.
const POLLS_PER_INTERRUPTION: u32 = 250;
/// A task of a node that is interrupted this often in a row is in a busy loop.
const INTERRUPTIONS_MAX: u32 = 1_000;

/// The id of the task of the test.
const MAIN: u64 = 0;

/// Identifies the tasks that would share a thread, and so end together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadId(u64);

pub struct Scheduler {
    /// A task is missing while it runs.
    tasks: RefCell<BTreeMap<u64, Task>>,
    ready: Arc<Ready>,
    last_id: Cell<u64>,
    /// Of the running task.
    thread: Cell<ThreadId>,
    random: RefCell<Random>,
    /// A hash of the order in which the tasks ran.
    trace: Cell<u64>,
}

struct Task {
    future: LocalBoxFuture<'static, ()>,
    waker: Waker,
    thread: ThreadId,
    host: Host,
    /// Wakes the task when its host is no longer frozen.
    thaw: Option<Pin<Box<Sleep>>>,
}

struct Ready {
    /// In ascending order.
    tasks: Mutex<Vec<u64>>,
    scheduler: AtomicWaker,
    thread: std::thread::ThreadId,
}

struct TaskWaker(u64, Arc<Ready>);

impl Scheduler {
    pub(super) fn new(random: Random) -> Self {
        let thread = std::thread::current().id();
        Scheduler {
            tasks: RefCell::default(),
            ready: Arc::new(Ready { tasks: Mutex::default(), scheduler: AtomicWaker::new(), thread }),
            last_id: Cell::new(0),
            thread: Cell::default(),
            random: RefCell::new(random),
            trace: Cell::new(0),
        }
    }

    /// Returns the thread of the running task.
    pub(crate) fn current_thread(&self) -> ThreadId {
        self.thread.get()
    }

    pub(crate) fn new_thread(&self) -> ThreadId {
        ThreadId(self.next_id())
    }

    /// Starts a task on the current host.
    pub fn spawn(&self, thread: ThreadId, future: LocalBoxFuture<'static, ()>) {
        let id = self.next_id();
        let waker = self.waker(id);
        self.tasks.borrow_mut().insert(id, Task { future, waker, thread, host: Host::current(), thaw: None });
    }

    /// Drops the tasks of these threads, except the running one.
    pub(crate) fn drop_tasks(&self, of_thread: impl Fn(ThreadId) -> bool) {
        // A task can start another one while it is dropped.
        while let Some(task) = self.take_first(&of_thread) {
            drop(task);
        }
    }

    /// Runs `main` as the first task, and all others, until it ends or another one panics.
    pub async fn run<F: Future>(&self, main: F) -> Result<F::Output, Box<dyn Any + Send>> {
        let (mut main, main_waker) = (pin!(main), self.waker(MAIN));
        let (mut now, mut polls, mut interrupted) = (Instant::now(), 0, (MAIN, 0));
        loop {
            let id = poll_fn(|context| self.poll_next_task(context)).await;
            self.trace.set(Random::new(self.trace.get() ^ id).next_number());
            self.thread.set(ThreadId::default());
            if id != MAIN {
                self.poll_task(id)?;
            } else if let Poll::Ready(output) = main.as_mut().poll(&mut Context::from_waker(&main_waker)) {
                return Ok(output);
            }
            if std::mem::replace(&mut now, Instant::now()) != now {
                (polls, interrupted.1) = (0, 0);
            }
            polls += 1;
            // tokio has one budget for all tasks, and renews it when this one yields.
            if !coop::has_budget_remaining() {
                interrupted = (id, if interrupted.0 == id { interrupted.1 + 1 } else { 0 });
                polls += if interrupted.1 > 0 { POLLS_PER_INTERRUPTION } else { 0 };
                if interrupted.1 >= INTERRUPTIONS_MAX && self.thread.get() != ThreadId::default() {
                    return Err(Box::new("a task of a node is in a busy loop"));
                }
                tokio::task::yield_now().await;
            }
            if polls >= POLLS_PER_MILLISECOND {
                time::advance(Duration::from_millis(1)).await;
                (now, polls) = (Instant::now(), 0);
            }
        }
    }

    pub(super) fn trace(&self) -> u64 {
        self.trace.get()
    }

    fn poll_next_task(&self, context: &Context<'_>) -> Poll<u64> {
        let mut ready = self.ready.tasks();
        if ready.is_empty() {
            self.ready.scheduler.register(context.waker());
            return Poll::Pending;
        }
        let index = self.random.borrow_mut().index(ready.len());
        Poll::Ready(ready.remove(index))
    }

    fn poll_task(&self, id: u64) -> std::thread::Result<()> {
        let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { return Ok(()) };
        self.thread.set(task.thread);
        let earlier = task.host.clone().enter();
        let polled = catch_unwind(AssertUnwindSafe(|| task.poll()));
        earlier.enter();
        if polled?.is_pending() {
            self.tasks.borrow_mut().insert(id, task);
        }
        Ok(())
    }

    fn take_first(&self, of_thread: impl Fn(ThreadId) -> bool) -> Option<Task> {
        let mut tasks = self.tasks.borrow_mut();
        let id = *tasks.iter().find(|(_, task)| of_thread(task.thread))?.0;
        tasks.remove(&id)
    }

    /// Returns the waker of a new task, which is ready.
    fn waker(&self, id: u64) -> Waker {
        let waker = Waker::from(Arc::new(TaskWaker(id, Arc::clone(&self.ready))));
        waker.wake_by_ref();
        waker
    }

    fn next_id(&self) -> u64 {
        self.last_id.replace(self.last_id.get() + 1) + 1
    }
}

impl Task {
    fn poll(&mut self) -> Poll<()> {
        let mut context = Context::from_waker(&self.waker);
        self.thaw = self.host.frozen_until().map(|until| Box::pin(time::sleep_until(until)));
        if self.thaw.as_mut().is_some_and(|thaw| thaw.as_mut().poll(&mut context).is_pending()) {
            return Poll::Pending;
        }
        self.future.as_mut().poll(&mut context)
    }
}

impl Ready {
    fn tasks(&self) -> MutexGuard<'_, Vec<u64>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let TaskWaker(id, ready) = &**self;
        // paxakos has a timer on real time, which only logs a warning.
        if std::thread::current().id() != ready.thread {
            return;
        }
        let mut tasks = ready.tasks();
        if let Err(index) = tasks.binary_search(id) {
            tasks.insert(index, *id);
        }
        drop(tasks);
        ready.scheduler.wake();
    }
}
