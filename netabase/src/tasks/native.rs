//! Threads, each with a tokio runtime.

use std::thread;

use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::LocalSet;
pub(crate) use tokio::time;

use crate::error::{Error, Result};

/// A thread that was started.
#[derive(Debug)]
pub(crate) struct Thread(thread::JoinHandle<()>);

impl Thread {
    /// Waits until the thread has ended.
    pub(crate) async fn ended(self) {
        let _ = spawn_blocking(move || self.join()).await;
    }

    /// Blocks until the thread has ended.
    pub(crate) fn join(self) {
        let _ = self.0.join();
    }
}

/// Starts a thread that runs this task, and the tasks that it starts. All of them end with it.
///
/// # Errors
/// [`Error::Storage`] if the system refuses another thread.
pub(crate) fn spawn_thread<F: Future<Output = ()> + 'static>(
    name: &str,
    task: impl FnOnce() -> F + Send + 'static,
) -> Result<Thread> {
    let failed = |source| Error::storage(format!("the thread `{name}` cannot be started"), source);
    let runtime = runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    #[cfg(any(test, feature = "testing"))]
    let clock = crate::clock::NodeClock::current();
    let run = move || {
        #[cfg(any(test, feature = "testing"))]
        clock.enter();
        let tasks = LocalSet::new();
        tasks.block_on(&runtime, async { (Box::pin(task()) as LocalBoxFuture<'static, ()>).await });
        drop(tasks);
        runtime.shutdown_background();
    };
    thread::Builder::new().name(name.into()).spawn(run).map(Thread).map_err(failed)
}

/// Starts a task on the runtime of the caller. `None` if it panicked or was cancelled.
pub(crate) fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Option<T>> + Send {
    let task: BoxFuture<'static, T> = Box::pin(task);
    let task = tokio::spawn(task);
    async move { task.await.ok() }
}

/// Starts work that blocks its thread, such as disk access. It also ends if the future is dropped.
///
/// # Errors
/// [`Error::ShutDown`] if the work panicked, or if the runtime is ending.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    let (done, result) = oneshot::channel();
    let work: Box<dyn FnOnce() + Send> = Box::new(move || drop(done.send(work())));
    drop(tokio::task::spawn_blocking(work));
    async move { result.await.map_err(|_| Error::ShutDown) }
}
