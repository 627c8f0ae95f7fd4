//! Tasks on the event loop of a web page.

use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;
use tokio::task::LocalSet;
use wasm_bindgen_futures::spawn_local;

use crate::error::Result;

pub mod time;

/// A task that replaces a thread.
#[derive(Debug)]
pub struct Thread(oneshot::Receiver<()>);

impl Thread {
    /// Waits until the task has ended.
    pub async fn ended(self) {
        // The task sends nothing: it drops the sender.
        let _ = self.0.await;
    }
}

/// Starts a task that runs this task, and the tasks that it starts. All of them end with it.
#[expect(clippy::unnecessary_wraps, reason = "a system can refuse a thread")]
pub fn spawn_thread<F: Future<Output = ()> + 'static>(
    _name: &str,
    task: impl FnOnce() -> F + 'static,
) -> Result<Thread> {
    let (running, ended) = oneshot::channel();
    spawn_local(async move {
        let tasks = LocalSet::new();
        tasks.run_until(Box::pin(task()) as LocalBoxFuture<'static, ()>).await;
        drop(tasks);
        drop(running);
    });
    Ok(Thread(ended))
}

/// Starts a task on the event loop. `None` if it panicked.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + 'static) -> impl Future<Output = Option<T>> + Send {
    let (done, result) = oneshot::channel();
    spawn_local(async move { drop(done.send(task.await)) });
    async move { result.await.ok() }
}

/// Does work that blocks, such as disk access, before it returns. There is no other thread for it.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    std::future::ready(Ok(work()))
}

/// A web page always runs on real time.
pub fn on_real_time<F: Future>(future: F) -> F {
    future
}
