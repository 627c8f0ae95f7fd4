//! The task of one connection. It runs where its messages are, since waking a thread costs more than a small request.
//!
//! ```text
//! client   caller: writes the request, as a guest ─┐     client's thread: reads the answer ─▶ caller
//! member                                           └▶ client server: reads, serves, and writes ─┘
//! ```
//! libp2p gives its executor only a future. So the handler and the socket find their task while it polls them.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures::future::BoxFuture;
use tokio::runtime::Handle;

use crate::sync::lock;
use crate::tasks::SharedTask;

tokio::task_local! {
    static CURRENT: Arc<ConnectionTask>;
}

#[derive(Debug, Default)]
pub(super) struct ConnectionTask {
    shared: Arc<SharedTask>,
    destination: Mutex<Option<Handle>>,
    /// Whether the socket still reports to the runtime that the task has left.
    has_left_socket: AtomicBool,
}

impl ConnectionTask {
    /// Starts a task of libp2p on the current runtime.
    pub(super) fn spawn(connection: BoxFuture<'static, ()>) {
        let task = Arc::new(ConnectionTask::default());
        let mut run = Box::pin(Arc::clone(&task.shared).run(CURRENT.scope(Arc::clone(&task), connection)));

        tokio::spawn(async move {
            let until_moved = poll_fn(|cx| match run.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => lock(&task.destination).take().map_or(Poll::Pending, |to| Poll::Ready(Some(to))),
            });
            if let Some(destination) = until_moved.await {
                destination.spawn(async move {
                    task.has_left_socket.store(true, Ordering::Relaxed);
                    run.await;
                });
            }
        });
    }

    /// Returns the task that is being polled.
    pub(super) fn current() -> Option<Arc<ConnectionTask>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Returns `true` once after the task that is being polled has moved.
    pub(super) fn take_has_left_socket() -> bool {
        CURRENT.try_with(|task| task.has_left_socket.swap(false, Ordering::Relaxed)).unwrap_or(false)
    }

    /// Hands the task to this runtime when the current poll ends. It then ends with that runtime, and further calls have no effect.
    pub(super) fn move_to(&self, runtime: &Handle) {
        *lock(&self.destination) = Some(runtime.clone());
    }

    /// Calls `queue`, and writes the request to the socket on this thread if the task is idle. That never blocks.
    pub(super) fn send_now<T>(&self, queue: impl FnOnce() -> T) -> T {
        self.shared.as_guest(queue)
    }
}
