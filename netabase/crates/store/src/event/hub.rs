//! The hub: reads the changes of each new round once, and queues each for the watchers whose filters match.
//!
//! The node creates and closes the hub. Watchers register and join from any thread.
//!
//! Invariants:
//! - Every change before `next` has been delivered to the inboxes.
//! - The hub feeds a watcher only from a position that it has not reached yet.
//! - The thread runs only while there are watchers. While it matches changes it holds no view, and it never holds a
//!   lock that a writer needs.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use tokio::sync::{Notify, watch};

use super::PAGE_BYTES;
use super::ended_watchers::EndedWatchers;
use super::filter::Filter;
use super::filter_index::{FilterIndex, WatcherId};
use super::inbox::Inbox;
use crate::collections::HashMap;
use crate::error::{Error, NodeFailure, Result};
use crate::storage::{Change, ChangePosition, Changes, View, Views};
use crate::sync::lock;
use crate::tasks::{self, Thread};

const LOG_TARGET: &str = "netabase::event::hub";

pub struct Hub {
    state: Mutex<State>,
    /// The last applied round.
    applied: watch::Receiver<u64>,
    /// Wakes the thread to check whether there still are watchers.
    awake: Notify,
}

struct State {
    /// `None` once the hub is closed.
    views: Option<Views>,
    failure: Option<NodeFailure>,
    next: ChangePosition,
    filter_index: FilterIndex,
    inboxes: HashMap<WatcherId, Arc<Inbox>>,
    ended: EndedWatchers,
    last_id: u64,
    running: bool,
    thread: Option<Thread>,
}

/// The result of one pass of the thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    /// There may be more changes to deliver now.
    More,
    /// All applied changes are delivered.
    Idle,
    /// There are no watchers left, or the hub is closed.
    Over,
}

impl Hub {
    pub fn new(views: Views, applied: watch::Receiver<u64>) -> Arc<Hub> {
        let state = State {
            views: Some(views),
            failure: None,
            next: ChangePosition::start_of(0),
            filter_index: FilterIndex::default(),
            inboxes: HashMap::default(),
            ended: EndedWatchers::default(),
            last_id: 0,
            running: false,
            thread: None,
        };
        Arc::new(Hub { state: Mutex::new(state), applied, awake: Notify::new() })
    }

    /// Returns the newest view; `None` once the hub is closed.
    pub fn view(&self) -> Option<View> {
        let views = lock(&self.state).views.clone();
        views.map(|views| views.view())
    }

    /// Resolves when this round is applied.
    pub async fn wait_for_round(&self, round: u64) -> Result<()> {
        let mut applied = self.applied.clone();
        applied.wait_for(|applied| *applied >= round).await.map(drop).map_err(|_| Error::ShutDown)
    }

    /// Returns the error that closed the hub; `None` if the node did not fail.
    pub fn failure(&self) -> Option<Error> {
        lock(&self.state).failure.as_ref().map(NodeFailure::to_error)
    }

    /// Registers a watcher that reads the table from `from` on. The hub feeds it after it has joined.
    pub(super) fn register(self: &Arc<Self>, filter: &Filter, from: ChangePosition) -> Result<(WatcherId, Arc<Inbox>)> {
        let mut state = lock(&self.state);
        let Some(views) = &state.views else { return Err(Error::ShutDown) };
        if !state.running {
            let next = ChangePosition::after_round(views.view().applied());
            let hub = Arc::clone(self);
            let thread = tasks::spawn_thread("netabase-watches", async move || hub.run().await)?;
            (state.running, state.thread, state.next) = (true, Some(thread), next);
        }
        state.last_id += 1;
        let (id, inbox) = (WatcherId(state.last_id), Arc::new(Inbox::new(from)));
        state.filter_index.add(id, filter);
        state.inboxes.insert(id, Arc::clone(&inbox));
        Ok((id, inbox))
    }

    /// Starts to feed a watcher that has read the table up to `from`. Returns the position from which on changes are
    /// queued. The watcher must read the changes between the two positions from the table, because the hub has already
    /// passed them.
    pub(super) fn join(&self, inbox: &Inbox, from: ChangePosition) -> ChangePosition {
        let state = lock(&self.state);
        let fed = from.max(state.next);
        inbox.feed_from(fed);
        fed
    }

    /// Returns the position up to which all changes are delivered to the inboxes.
    pub(super) fn delivered_up_to(&self) -> ChangePosition {
        lock(&self.state).next
    }

    /// Returns the oldest round that a watch has yet to read from the change table.
    pub fn unread_round(&self) -> Option<u64> {
        let mut state = lock(&self.state);
        let ended = state.ended.unread_round(tasks::time::now());
        let running = state.inboxes.values().map(|inbox| inbox.unread_round().unwrap_or(state.next.round));
        running.chain(ended).min()
    }

    pub(super) fn deregister(&self, id: WatcherId, filter: &Filter, unread_round: Option<u64>) {
        let mut state = lock(&self.state);
        state.ended.add(unread_round);
        state.filter_index.remove(id, filter);
        state.inboxes.remove(&id);
        if state.inboxes.is_empty() {
            self.awake.notify_one();
        }
    }

    /// Ends every watch, and waits until the thread has released the store. The thread itself must not call this. The first
    /// failure stays.
    pub fn close(&self, failure: Option<&Error>) {
        let thread = self.end(failure);
        self.awake.notify_one();
        // In a web page, a task that waits has released the store.
        #[cfg(target_family = "wasm")]
        drop(thread);
        #[cfg(not(target_family = "wasm"))]
        if let Some(thread) = thread {
            thread.join();
        }
    }

    fn end(&self, failure: Option<&Error>) -> Option<Thread> {
        let mut state = lock(&self.state);
        state.views = None;
        state.failure = state.failure.take().or_else(|| failure.map(NodeFailure::of));
        let wakers: Vec<Waker> = state.inboxes.values().filter_map(|inbox| inbox.close()).collect();
        let thread = state.thread.take();
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        thread
    }

    /// The main function of the thread.
    async fn run(&self) {
        let mut applied = self.applied.clone();
        loop {
            applied.mark_unchanged();
            match self.pass() {
                Pass::More => {}
                Pass::Over => return,
                Pass::Idle => {
                    tokio::select! {
                        biased;
                        Ok(()) = applied.changed() => {}
                        () = self.awake.notified() => {}
                    }
                }
            }
        }
    }

    /// Delivers one page of changes.
    fn pass(&self) -> Pass {
        let (views, next) = {
            let mut state = lock(&self.state);
            if state.inboxes.is_empty() || state.views.is_none() {
                // The next watcher that registers starts a new thread.
                state.running = false;
            }
            match &state.views {
                Some(views) if state.running => (views.clone(), state.next),
                _ => return Pass::Over,
            }
        };
        let (applied, changes) = {
            let view = views.view();
            (view.applied(), view.changes(next, PAGE_BYTES))
        };
        drop(views);
        match changes {
            Ok(Changes::Page { changes, next }) => {
                self.deliver(&changes, next);
                if next.round > applied { Pass::Idle } else { Pass::More }
            }
            // The whole table was replaced before this thread could read it: all watchers have to read the table
            // themselves.
            Ok(Changes::Pruned { oldest }) => {
                let mut state = lock(&self.state);
                let cut = state.next;
                state.next = ChangePosition::start_of(oldest);
                let wakers: Vec<Waker> = state.inboxes.values().filter_map(|inbox| inbox.cut(cut)).collect();
                drop(state);
                wakers.into_iter().for_each(Waker::wake);
                Pass::More
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, %error, "cannot read the change table: all watches end");
                drop(self.end(Some(&error)));
                Pass::Over
            }
        }
    }

    fn deliver(&self, changes: &[(ChangePosition, Change)], next: ChangePosition) {
        let (mut found, mut wakers) = (Vec::new(), Vec::new());
        let mut state = lock(&self.state);
        let State { filter_index, inboxes, .. } = &mut *state;
        for (place, change) in changes {
            filter_index.find(change, &mut found);
            if found.is_empty() {
                continue;
            }
            // With its own memory. Otherwise a small queued change would keep a large row in memory.
            let change = Arc::new(change.detached());
            let inboxes = found.iter().filter_map(|id| inboxes.get(id));
            wakers.extend(inboxes.filter_map(|inbox| inbox.push(*place, &change)));
        }
        state.next = next;
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns the number of watchers.
    #[cfg(any(test, feature = "testing"))]
    pub fn watchers(&self) -> usize {
        lock(&self.state).inboxes.len()
    }

    /// Whether the thread runs or is about to start.
    #[cfg(test)]
    pub(super) fn is_running(&self) -> bool {
        lock(&self.state).running
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = lock(&self.state);
        f.debug_struct("Hub").field("watchers", &state.inboxes.len()).field("next", &state.next).finish_non_exhaustive()
    }
}
