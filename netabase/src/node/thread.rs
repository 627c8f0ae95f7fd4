//! The node's own thread: one runtime that runs the member and all its tasks.
//!
//! Invariants:
//! - The thread stops in order by itself when its `NodeThread` is dropped.
//! - A failed node keeps the reason of its failure.

mod run;

use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::{mpsc, oneshot, watch};

use self::run::run;
use super::assemble::{NodeParts, SharedParts};
use super::damage::{DamageHandler, DamageReports};
use crate::client_server::NodeSlot;
use crate::cluster::Event;
use crate::consensus::{Control, LeaderRequest};
use crate::error::{Error, NodeFailure, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::EventualStore;
use crate::sync::lock;
use crate::tasks;

/// The capacity of the queue of requests to the member.
const CONTROL_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct NodeThread {
    control: mpsc::Sender<Control>,
    failure: Arc<OnceLock<NodeFailure>>,
    /// Whether `stop` was called.
    shutting_down: watch::Sender<bool>,
    /// Closed when the node has ended and its failure, if any, is stored.
    ended: watch::Receiver<()>,
    #[cfg_attr(not(any(test, feature = "testing")), expect(dead_code, reason = "only tests crash a node"))]
    killed: watch::Sender<bool>,
    thread: Mutex<Option<tasks::Thread>>,
}

pub(super) type Started = (SharedParts, Arc<Hub>, Option<Arc<EventualStore>>, NodeSlot);

impl NodeThread {
    /// Returns when the log is replayed and the network listens.
    pub(super) async fn start(
        node_parts: NodeParts,
        event_bus: &Arc<EventBus<Event>>,
        damage: &Arc<DamageReports>,
    ) -> Result<(NodeThread, Started)> {
        let (ready, started) = oneshot::channel();
        let (control, control_requests) = mpsc::channel(CONTROL_MAX);
        let (killed, kill) = watch::channel(false);
        let (running, ended) = watch::channel(());
        let failure = Arc::new(OnceLock::new());

        let reason = Arc::clone(&failure);
        let close_on_drop = CloseEventsOnDrop(Arc::clone(event_bus));
        let found = DamageHandler { reports: Arc::clone(damage), control: control.downgrade() };
        let thread = tasks::spawn_thread("netabase-node", async move || {
            run(node_parts, ready, control_requests, kill, &close_on_drop.0, &reason, found).await;
            drop(close_on_drop);
            drop(running);
        })?;

        let started = started.await.map_err(|_| Error::ShutDown)??;
        let shutting_down = watch::Sender::new(false);
        Ok((NodeThread { control, failure, shutting_down, ended, killed, thread: Mutex::new(Some(thread)) }, started))
    }

    /// Returns why the node has stopped by itself.
    pub(super) fn failure(&self) -> Option<&NodeFailure> {
        self.failure.get()
    }

    /// Returns the verdict of the leader. `None` if the member has ended.
    pub(super) async fn ask_leader(&self, request: LeaderRequest) -> Option<Result<()>> {
        let (answer, answered) = oneshot::channel();
        self.control.send(Control::AskLeader { request, answer }).await.ok()?;
        tasks::answer(&self.control, answered).await
    }

    /// Resolves when a shutdown has begun.
    pub(super) async fn shutting_down(&self) {
        // Cannot fail, since `self` holds the sender.
        let _ = self.shutting_down.subscribe().wait_for(|has_begun| *has_begun).await;
    }

    pub(super) async fn ended(&self) {
        let mut ended = self.ended.clone();
        while ended.changed().await.is_ok() {}
    }

    /// Makes everything durable, and waits until the thread has ended.
    pub(super) async fn stop(&self) {
        self.shutting_down.send_replace(true);
        let (done, stopped) = oneshot::channel();
        let _ = self.control.send(Control::ShutDown(done)).await;
        tasks::answer(&self.control, stopped).await;
        self.join().await;
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) async fn kill(&self) {
        self.killed.send_replace(true);
        self.join().await;
    }

    async fn join(&self) {
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread {
            thread.ended().await;
        }
    }
}

/// Closes the event bus when the thread ends, even after a panic.
struct CloseEventsOnDrop(Arc<EventBus<Event>>);

impl Drop for CloseEventsOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}
