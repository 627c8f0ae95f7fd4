//! Commits the runs of several closures as one ordinary transaction: all their reads of one view, and their writes in order.
//!
//! Invariants:
//! - A run joins only if it has seen exactly the writes that the group has. So the closures have run one after the other.
//! - The log checks the reads of every run, also of one that has aborted. No caller gets its result before that.
//! - A group whose outcome is unknown is never repeated.
//! - The commit is a shared future, which waits for further runs only briefly. So a caller that is slow, cancelled or no longer
//!   polled does not hold it back.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Notify;

use super::run::Sequel;
use crate::command::{Action, Computed, RANGE_ROWS_MAX, Read, Transaction};
use crate::error::Error;
use crate::handle::Origin;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// How long further runs begin on a group. The last one has as much time again to join it.
pub(super) const OPEN_TIME: Duration = Duration::from_millis(5);
/// Each run copies the rows of the earlier ones, and the group must fit into a log entry.
const WRITES_MAX: usize = 1_024;
const READS_MAX: usize = 2_048;
const BYTES_MAX: usize = 256 << 10;

#[derive(Clone)]
pub(super) struct Group {
    unsent: Arc<Unsent>,
    outcome: Shared<BoxFuture<'static, Outcome>>,
}

struct Unsent {
    /// With the records after these writes, while the group is open.
    transaction: Mutex<(Transaction, Option<Sequel>)>,
    opened_at: Instant,
    closed: Notify,
}

#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Committed {
        round: u64,
    },
    Conflict,
    /// Nothing was written. Each transaction must find out alone whether it was the cause.
    Refused,
    Failed(fn() -> Error),
}

/// The state of a group on which a run has begun.
pub(super) struct Basis {
    group: Group,
    writes: usize,
}

impl Group {
    pub(super) fn open(origin: &Origin, first: Transaction, sequel: Sequel) -> Group {
        let unsent = Arc::new(Unsent {
            transaction: Mutex::new((first, Some(sequel))),
            opened_at: time::now(),
            closed: Notify::new(),
        });
        Group { outcome: commit(origin.clone(), Arc::clone(&unsent)).boxed().shared(), unsent }
    }

    /// Returns `None` if the group is closed, or if another run would hardly fit.
    pub(super) fn basis(&self) -> Option<(Basis, Sequel)> {
        let (transaction, sequel) = &*lock(&self.unsent.transaction);
        if self.unsent.opened_at.elapsed() > OPEN_TIME || transaction.writes.len() > WRITES_MAX / 2 {
            return None;
        }
        Some((Basis { group: self.clone(), writes: transaction.writes.len() }, sequel.clone()?))
    }

    pub(super) fn close(&self) {
        lock(&self.unsent.transaction).1 = None;
        self.unsent.closed.notify_one();
    }

    pub(super) fn has_ended(&self) -> bool {
        self.outcome.peek().is_some()
    }

    pub(super) async fn outcome(self) -> Outcome {
        self.outcome.await
    }
}

impl Basis {
    /// Adds a run, and the records after it if it has written. Returns `None` if the group has changed or is full.
    pub(super) fn join(&self, mut run: Transaction, sequel: Option<Sequel>) -> Option<Group> {
        let (transaction, Some(newest)) = &mut *lock(&self.group.unsent.transaction) else { return None };
        if transaction.writes.len() != self.writes || !fit_together(&[transaction, &run]) {
            return None;
        }

        // A run that only reads may have writes that it has given up.
        let computed = if sequel.is_some() { run.computed } else { run.computed.map(Computed::without_writes) };
        transaction.computed =
            transaction.computed.take().zip(computed).and_then(|(first, next)| first.followed_by(next));

        run.reads.retain(|read| !transaction.reads.contains(read));
        transaction.reads.append(&mut run.reads);
        transaction.turn = transaction.turn.into_iter().chain(run.turn).max_by_key(|turn| turn.hold_ms);
        if let Some(sequel) = sequel {
            transaction.grouped.append(&mut run.grouped);
            transaction.writes.append(&mut run.writes);
            *newest = sequel;
        }
        Some(self.group.clone())
    }
}

pub(super) fn fit_together(runs: &[&Transaction]) -> bool {
    let reads = || runs.iter().flat_map(|run| &run.reads);
    let range_rows: u64 = reads().map(|read| if let Read::Range(range) = read { range.seen.rows } else { 0 }).sum();
    range_rows <= RANGE_ROWS_MAX
        && reads().count() <= READS_MAX
        && !reads().any(|read| matches!(read, Read::WholeType { .. }))
        && runs.iter().map(|run| run.writes.len()).sum::<usize>() <= WRITES_MAX
        && runs.iter().map(|run| run.bytes()).sum::<usize>() <= BYTES_MAX
}

async fn commit(origin: Origin, unsent: Arc<Unsent>) -> Outcome {
    let _ = time::timeout(2 * OPEN_TIME, unsent.closed.notified()).await;
    let (transaction, _) = std::mem::take(&mut *lock(&unsent.transaction));
    match origin.submit(Action::Transact(Arc::new(transaction))).await {
        Ok(applied) => Outcome::Committed { round: applied.round },
        Err(Error::Conflict) => Outcome::Conflict,
        Err(Error::NoQuorum) => Outcome::Failed(|| Error::NoQuorum),
        Err(Error::ConnectionLost) => Outcome::Failed(|| Error::ConnectionLost),
        Err(error) if error.may_have_happened() => Outcome::Failed(|| Error::Timeout),
        Err(_) => Outcome::Refused,
    }
}
