//! Tasks of a simulation. They replace threads, too.

use futures::future::{AbortHandle, FutureExt as _, LocalBoxFuture, abortable};
use tokio::sync::oneshot;

use super::time;
use crate::simulated::{Host, ThreadId, World};

#[derive(Debug)]
pub struct Task<T> {
    pub(super) result: oneshot::Receiver<T>,
    pub(super) abort: AbortHandle,
}

/// A task that replaces a thread.
#[derive(Debug)]
pub struct Thread(ThreadId, oneshot::Receiver<()>);

impl Thread {
    pub(super) fn spawn(world: &World, task: LocalBoxFuture<'static, ()>) -> Thread {
        let (thread, (running, ended)) = (world.scheduler.new_thread(), oneshot::channel());
        let run = task.map(move |()| {
            end(thread);
            drop(running);
        });
        world.scheduler.spawn(thread, Box::pin(run));
        Thread(thread, ended)
    }

    pub(super) async fn ended(self) {
        // The task sends nothing: it drops the sender.
        let _ = self.1.await;
    }

    /// Nothing can block, so this drops the tasks. The caller has told them to end.
    pub(super) fn join(self) {
        end(self.0);
    }
}

fn end(thread: ThreadId) {
    if let Some(world) = World::current() {
        world.scheduler.drop_tasks(|other| other == thread);
    }
}

/// Starts a task that ends with the thread of the caller.
pub(super) fn spawn<T: 'static>(world: &World, task: LocalBoxFuture<'static, T>) -> Task<T> {
    let ((task, abort), (done, result)) = (abortable(task), oneshot::channel());
    let run = task.map(|output| drop(output.map(|output| done.send(output))));
    world.scheduler.spawn(world.scheduler.current_thread(), Box::pin(run));
    Task { result, abort }
}

/// Does blocking work as if on another thread: later, and also if the thread of the caller ends before.
pub(super) fn spawn_blocking(world: &World, work: Box<dyn FnOnce()>) {
    world.scheduler.spawn(ThreadId::default(), Box::pin(wait_for_disk().map(|()| work())));
}

pub(super) async fn wait_for_disk() {
    if let Some(delay) = World::current().map(|world| world.disk_delay()) {
        // Even without a delay, other tasks can run first.
        futures::join!(time::sleep(delay), super::yield_once());
    }
}

pub(super) async fn wait_for_flush() {
    if World::current().is_some()
        && let Some(delay) = Host::current().flush_delay()
    {
        time::sleep(delay).await;
    }
}
