//! Starts threads with a runtime of their own, and tasks and blocking work on them. Also has the timers.
//!
//! A web page has one thread, which must not block. There, `browser.rs` replaces threads by tasks and has other timers.
//! `simulated.rs` does the same for a simulation.
//!
//! All of them are boxed first. So tokio's code for a task is compiled once, and not once for each call, which takes a tenth of
//! the time in which this crate is built.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::LocalBoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

#[cfg(target_family = "wasm")]
mod browser;
mod linger;
#[cfg(not(target_family = "wasm"))]
mod native;
#[cfg(feature = "testing")]
mod simulated;

#[cfg(target_family = "wasm")]
pub use self::browser::{Thread, on_real_time, spawn, spawn_blocking, spawn_thread, time};
pub use self::linger::Linger;
#[cfg(not(target_family = "wasm"))]
pub use self::native::fallback::on_real_time;
#[cfg(not(target_family = "wasm"))]
pub use self::native::{Thread, spawn, spawn_blocking, spawn_thread, time};
#[cfg(feature = "native")]
pub use self::native::{shared::SharedTask, spawn_in_background, wait_for_progress, wait_for_threads};

/// Returns a value for the future of a call, and a function that tells the call's tasks whether that value still exists.
pub fn caller() -> (impl Send, impl Fn() -> bool + Send + Sync + 'static) {
    let caller = std::sync::Arc::new(());
    let weak = std::sync::Arc::downgrade(&caller);
    (caller, move || weak.strong_count() > 0)
}

/// Returns `Pending` once, on any executor. tokio's `yield_now` would wait until no other task is ready.
pub async fn yield_once() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// A task that was started. It continues if this is dropped. Resolves with `None` if it panicked or was aborted.
#[derive(Debug)]
pub enum Task<T> {
    Real(JoinHandle<T>),
    #[cfg(feature = "testing")]
    Simulated(simulated::Task<T>),
}

impl<T> Task<T> {
    pub fn abort(&self) {
        match self {
            Task::Real(task) => task.abort(),
            #[cfg(feature = "testing")]
            Task::Simulated(task) => task.abort.abort(),
        }
    }
}

impl<T> Future for Task<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        match &mut *self {
            Task::Real(task) => Pin::new(task).poll(context).map(Result::ok),
            #[cfg(feature = "testing")]
            Task::Simulated(task) => Pin::new(&mut task.result).poll(context).map(Result::ok),
        }
    }
}

/// Starts a task on the current thread.
pub fn spawn_local<T: 'static>(task: impl Future<Output = T> + 'static) -> Task<T> {
    let task: LocalBoxFuture<'static, T> = Box::pin(task);
    #[cfg(feature = "testing")]
    if let Some(world) = crate::simulated::World::current() {
        return Task::Simulated(simulated::spawn(&world, task));
    }
    Task::Real(tokio::task::spawn_local(task))
}

/// Marks that this thread will now block on its disk. In a simulation, time passes here and other tasks run.
#[cfg_attr(not(feature = "testing"), expect(clippy::unused_async, reason = "a real disk blocks by itself"))]
pub async fn wait_for_disk() {
    #[cfg(feature = "testing")]
    simulated::wait_for_disk().await;
}

/// Marks the start of a flush of the store, which a simulation can delay.
#[cfg_attr(not(feature = "testing"), expect(clippy::unused_async, reason = "a real disk blocks by itself"))]
pub async fn wait_for_flush() {
    #[cfg(feature = "testing")]
    simulated::wait_for_flush().await;
}

/// Waits for the answer to a request in this queue. Returns `None` if the task that reads the queue has ended.
///
/// Without the queue, the wait might never end: a request that arrives while the receiver is being dropped stays in the queue
/// until the last sender is dropped, too.
pub async fn answer<Q, T>(queue: &mpsc::Sender<Q>, mut answer: oneshot::Receiver<T>) -> Option<T> {
    tokio::select! {
        biased;
        answer = &mut answer => answer.ok(),
        () = queue.closed() => answer.try_recv().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_without_a_reader_is_not_awaited_forever() {
        let (queue, requests) = mpsc::channel::<oneshot::Sender<()>>(1);
        let (_lost, result) = oneshot::channel::<()>();
        drop(requests);
        assert_eq!(answer(&queue, result).await, None);
    }
}
