//! Collects the writes of one call in groups, and sends them from a task of its own.
//!
//! The writes hold permits that other calls need, so they must continue while the caller is not polled.
//!
//! Invariant: a group waits for more writes only while an earlier one is in flight and the caller is reading further records.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use tokio::sync::{Notify, mpsc};
use tokio::task::coop;

use crate::error::Result;
use crate::handle::Receipt;
use crate::sync::lock;
use crate::tasks;

/// One for each write of a group.
pub(in crate::handle) type Outcomes = Vec<Result<Receipt>>;

/// The limits of a group. A single write may be larger.
#[derive(Clone, Copy)]
pub(in crate::handle) struct Grouping {
    pub(in crate::handle) writes_max: usize,
    pub(in crate::handle) bytes_max: usize,
}

impl Grouping {
    pub(in crate::handle) const ALONE: Grouping = Grouping { writes_max: 1, bytes_max: 0 };
}

/// Dropping this ends the writes.
pub(super) struct Outbox<W> {
    grouping: Grouping,
    shared: Arc<Shared<W>>,
    outcomes: mpsc::Receiver<Outcomes>,
}

struct Shared<W> {
    unsent: Mutex<Unsent<W>>,
    has_work: Notify,
}

struct Unsent<W> {
    closed: VecDeque<Vec<W>>,
    open: Vec<W>,
    open_bytes: usize,
    /// Whether the task has no group, and is not woken yet.
    is_idle: bool,
}

impl<W> Unsent<W> {
    /// Returns whether there was an open group.
    fn close_group(&mut self) -> bool {
        if self.open.is_empty() {
            return false;
        }
        self.closed.push_back(std::mem::take(&mut self.open));
        self.open_bytes = 0;
        true
    }
}

impl<W: Send + 'static> Outbox<W> {
    /// The caller must keep the writes without an outcome within `in_flight_max`.
    pub(super) fn open(
        grouping: Grouping,
        in_flight_max: usize,
        send: impl Fn(Vec<W>) -> BoxFuture<'static, Outcomes> + Send + 'static,
    ) -> Self {
        let unsent = Unsent { closed: VecDeque::new(), open: Vec::new(), open_bytes: 0, is_idle: false };
        let shared = Arc::new(Shared { unsent: Mutex::new(unsent), has_work: Notify::new() });
        let (finished, outcomes) = mpsc::channel(in_flight_max);
        drop(tasks::spawn(send_groups(Arc::clone(&shared), send, finished)));
        Outbox { grouping, shared, outcomes }
    }
}

impl<W> Outbox<W> {
    pub(super) fn push(&self, write: W, bytes: usize) {
        let Grouping { writes_max, bytes_max } = self.grouping;
        let mut unsent = lock(&self.shared.unsent);
        let mut has_work = std::mem::take(&mut unsent.is_idle);
        if unsent.open_bytes + bytes > bytes_max {
            has_work |= unsent.close_group();
        }

        unsent.open.push(write);
        unsent.open_bytes += bytes;
        if unsent.open.len() >= writes_max || unsent.open_bytes >= bytes_max {
            has_work |= unsent.close_group();
        }
        drop(unsent);

        if has_work {
            self.shared.has_work.notify_one();
        }
    }

    /// Returns the outcomes of the oldest group, or `None` if the task has ended.
    pub(super) async fn next_outcomes(&mut self) -> Option<Outcomes> {
        // Over a long link, the open group must not wait for a round trip.
        if self.outcomes.is_empty() && lock(&self.shared.unsent).close_group() {
            self.shared.has_work.notify_one();
        }
        self.outcomes.recv().await
    }
}

async fn send_groups<W>(
    shared: Arc<Shared<W>>,
    send: impl Fn(Vec<W>) -> BoxFuture<'static, Outcomes>,
    outcomes: mpsc::Sender<Outcomes>,
) {
    let mut running = FuturesOrdered::new();
    while !outcomes.is_closed() {
        for group in shared.take_groups(running.is_empty()) {
            // This task yields in its loop. With a budget, hundreds of writes would be polled in vain.
            running.push_back(coop::unconstrained(send(group)));
        }

        tokio::select! {
            biased;
            () = outcomes.closed() => return,
            // There is room for the outcomes of all writes in flight.
            Some(of_group) = running.next() => drop(outcomes.try_send(of_group)),
            () = shared.has_work.notified() => {}
        }
        coop::consume_budget().await;
    }
}

impl<W> Shared<W> {
    fn take_groups(&self, has_none_in_flight: bool) -> VecDeque<Vec<W>> {
        let mut unsent = lock(&self.unsent);
        if has_none_in_flight && unsent.closed.is_empty() {
            unsent.is_idle = !unsent.close_group();
        }
        std::mem::take(&mut unsent.closed)
    }
}
