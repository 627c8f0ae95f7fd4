//! Threads, each with a tokio runtime.

use std::thread;
#[cfg(feature = "native")]
use std::time::Duration;

use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use super::Task;
#[cfg(feature = "testing")]
use super::simulated;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::memory::prepare_thread;
#[cfg(feature = "testing")]
use crate::simulated::{Host, World};

pub(super) mod fallback;
#[cfg(feature = "native")]
pub(super) mod shared;
pub mod time;

/// A thread that was started.
#[derive(Debug)]
pub enum Thread {
    Real(thread::JoinHandle<()>),
    #[cfg(feature = "testing")]
    Simulated(simulated::Thread),
}

impl Thread {
    /// Waits until the thread has ended.
    pub async fn ended(self) {
        match self {
            Thread::Real(_) => drop(spawn_blocking(move || self.join()).await),
            #[cfg(feature = "testing")]
            Thread::Simulated(thread) => thread.ended().await,
        }
    }

    /// Blocks until the thread has ended.
    pub fn join(self) {
        match self {
            Thread::Real(thread) => drop(thread.join()),
            #[cfg(feature = "testing")]
            Thread::Simulated(thread) => thread.join(),
        }
    }
}

/// Starts a thread that runs this task, and the tasks that it starts. All of them end with it.
///
/// # Errors
/// [`Error::Storage`] if the system refuses another thread.
pub fn spawn_thread<F: Future<Output = ()> + 'static>(
    name: &str,
    task: impl FnOnce() -> F + Send + 'static,
) -> Result<Thread> {
    #[cfg(feature = "testing")]
    if let Some(world) = World::current() {
        return Ok(Thread::Simulated(simulated::Thread::spawn(&world, Box::pin(async { task().await }))));
    }
    let failed = |source| Error::storage(format!("the thread `{name}` cannot be started"), source);
    let runtime =
        runtime::Builder::new_current_thread().enable_all().on_thread_unpark(prepare_thread).build().map_err(failed)?;
    #[cfg(feature = "testing")]
    let host = Host::current();
    let run = move || {
        #[cfg(feature = "testing")]
        host.enter();
        let tasks = LocalSet::new();
        tasks.block_on(&runtime, async { (Box::pin(task()) as LocalBoxFuture<'static, ()>).await });
        drop(tasks);
        runtime.shutdown_background();
    };
    thread::Builder::new().name(name.into()).spawn(run).map(Thread::Real).map_err(failed)
}

/// Starts a task on the runtime of the caller, or on the fallback runtime. `None` if it panicked or was cancelled.
pub fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Option<T>> + Send {
    let task: BoxFuture<'static, T> = Box::pin(task);
    #[cfg(feature = "testing")]
    if let Some(world) = World::current() {
        return Task::Simulated(simulated::spawn(&world, task));
    }
    Task::Real(fallback::runtime().spawn(task))
}

/// Starts work that blocks its thread, such as disk access. It also ends if the future is dropped.
///
/// # Errors
/// [`Error::ShutDown`] if the work panicked, or if the runtime is ending.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    let (done, result) = oneshot::channel();
    start_blocking(Box::new(move || drop(done.send(work()))));
    async move { result.await.map_err(|_| Error::ShutDown) }
}

fn start_blocking(work: Box<dyn FnOnce() + Send>) {
    #[cfg(feature = "testing")]
    if let Some(world) = World::current() {
        return simulated::spawn_blocking(&world, work);
    }
    drop(fallback::runtime().spawn_blocking(|| {
        prepare_thread();
        work();
    }));
}

/// The same for long work, such as copying the whole state. It gets a thread with low priority: a thread cannot raise its
/// priority again without a privilege, so the work must not run on one that is reused.
///
/// # Errors
/// Also [`Error::Storage`] if the system refuses another thread.
#[cfg(feature = "native")]
pub fn spawn_in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    let (done, result) = oneshot::channel();
    let started = start_in_background(Box::new(move || drop(done.send(work()))));
    async move {
        started?;
        result.await.map_err(|_| Error::ShutDown)
    }
}

#[cfg(feature = "native")]
fn start_in_background(work: Box<dyn FnOnce() + Send>) -> Result<()> {
    #[cfg(feature = "testing")]
    if let Some(world) = World::current() {
        simulated::spawn_blocking(&world, work);
        return Ok(());
    }
    let thread = thread::Builder::new().name("netabase-copy".to_owned()).spawn(|| {
        prepare_thread();
        crate::system::lower_priority();
        work();
    });
    thread.map(drop).map_err(|error| Error::storage("cannot start a thread to copy the state", error))
}

/// How often a thread checks whether another one has made progress.
#[cfg(feature = "native")]
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits until other threads have made a condition true, or until the timeout. It uses no timer of the caller's runtime, whose
/// clock a test of an application may have paused.
#[cfg(feature = "native")]
#[expect(clippy::disallowed_methods, reason = "polls for closed files, and for room in the queue of the log")]
pub async fn wait_for_threads(timeout: Duration, is_done: impl Fn() -> bool + Send + 'static) {
    #[cfg(feature = "testing")]
    if World::current().is_some() {
        let deadline = time::Instant::now() + timeout;
        while !is_done() && time::Instant::now() < deadline {
            time::sleep(POLL_INTERVAL).await;
        }
        return;
    }
    let deadline = std::time::Instant::now() + timeout;
    let wait = move || {
        while !is_done() && std::time::Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
    };
    let _ = spawn_blocking(wait).await;
}

/// Blocks this thread for a moment, so that another one can make progress.
#[cfg(feature = "native")]
#[expect(clippy::disallowed_methods, reason = "polls for closed files, and for room in the queue of the log")]
pub fn wait_for_progress() {
    #[cfg(feature = "testing")]
    assert!(World::current().is_none(), "a queue is full, and a simulation cannot block: use a shorter disk delay");
    thread::sleep(POLL_INTERVAL);
}

#[cfg(all(test, feature = "native", target_os = "linux"))]
mod tests {
    #[tokio::test]
    async fn background_work_has_a_lower_priority_than_its_caller() {
        let priority = || rustix::process::getpriority_process(None).unwrap();
        let before = priority();
        assert!(super::spawn_in_background(priority).await.unwrap() > before);
        assert_eq!(priority(), before);
    }
}
