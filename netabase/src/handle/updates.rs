//! Combines the updates of one record into one transaction per round.
//!
//! ```text
//! callers ─▶ open batch ── the batch before it has ended ──▶ one read, the closures in order, a write for each ─▶ log
//! ```
//! Invariants:
//! - A batch is a shared future. Each of its callers polls it, and so does the next batch. So a caller that is cancelled or
//!   no longer polled does not affect the others.
//! - If a batch is refused or a closure panics, each caller repeats its update alone, and gets its own error.
//! - An update is never repeated if it may have happened.

mod queues;

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, Weak};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};

pub(super) use self::queues::UpdateQueues;
use self::queues::{BatchOutcome, NewestBatch, Update, Updates};
use super::encode::encode;
use super::origin::Origin;
use super::transaction::{Run, TransactOptions, transact};
use super::{Netabase, Receipt};
use crate::client::nesting::{is_nested, with_nesting};
use crate::collections::prune;
use crate::command::{Applied, RecordKey, Write};
use crate::error::{Error, Result};
use crate::read::StoredType;
use crate::schema::{Key, RecordId, RecordOf, RecordVtable, Schema};
use crate::sync::lock;

/// A batch takes no further update after it has written this much, so that it fits into a log entry.
const BATCH_BYTES_MAX: usize = 256 << 10;

impl<S: Schema> Netabase<S> {
    /// Replaces a record by the result of `change`, and returns that. If it is `None`, nothing is written.
    pub(crate) async fn update_in_turn<R: RecordOf<S>>(
        &self,
        key: &R::Key,
        change: impl Fn(Option<R>) -> Result<Option<R>> + Send + Sync + 'static,
    ) -> Result<Option<(Receipt, R)>> {
        let key = (RecordId::of_member::<S, R>(), key.to_bytes().into());
        let last = Arc::new(Mutex::new(None));
        let (origin, result) = (self.origin.clone(), Arc::clone(&last));
        let update: Arc<Update> = Arc::new(move |value| {
            let record = change(value.map(R::__decode).transpose()?)?;
            let value = record.as_ref().map(|record| encode::<S, R>(&origin, record)).transpose()?;
            *lock(&result) = record;
            Ok(value)
        });
        let receipt = update_in_batch(&self.origin, &key, &R::__VTABLE, &update).await?;

        let receipt = Receipt::of(Applied::new(receipt.round().unwrap_or_default(), true));
        let record = lock(&last).take();
        Ok(record.map(|record| (receipt, record)))
    }
}

async fn update_in_batch(
    origin: &Origin,
    key: &RecordKey,
    vtable: &'static RecordVtable,
    update: &Arc<Update>,
) -> Result<Receipt> {
    loop {
        let (position, batch) = join_batch(origin, origin.in_cluster("write")?.update_queues(), key, vtable, update);
        match batch.await {
            BatchOutcome::Committed { receipt, count } if position < count => return Ok(receipt),
            BatchOutcome::Committed { .. } => {}
            BatchOutcome::Failed(error) => return Err(error()),
            BatchOutcome::Refused => return update_alone(origin, key, vtable, update).await,
        }
    }
}

/// Adds an update to the open batch of its record, or to a new one. Returns its position there.
fn join_batch(
    origin: &Origin,
    queues: &UpdateQueues,
    key: &RecordKey,
    vtable: &'static RecordVtable,
    update: &Arc<Update>,
) -> (usize, Shared<BoxFuture<'static, BatchOutcome>>) {
    let mut queues = lock(&queues.0);
    let queue = (key.clone(), is_nested());
    let newest = queues.get(&queue);
    let newest = newest.and_then(|newest| newest.updates.upgrade().zip(newest.outcome.as_ref()?.upgrade()));
    if let Some((updates, batch)) = &newest {
        let mut updates = lock(updates);
        if updates.is_open {
            updates.all.push(Arc::downgrade(update));
            return (updates.all.len() - 1, batch.clone());
        }
    }
    let updates = Arc::new(Mutex::new(Updates { all: vec![Arc::downgrade(update)], is_open: true }));
    let (origin, key, own_updates) = (origin.clone(), key.clone(), Arc::clone(&updates));
    let batch = async move {
        if let Some((_, previous)) = newest {
            previous.await;
        }
        run_batch(&origin, &key, vtable, &own_updates).await
    };
    let batch = with_nesting(queue.1, batch).boxed().shared();
    prune(&mut queues, |newest| newest.updates.strong_count() > 0);
    queues.insert(queue, NewestBatch { updates: Arc::downgrade(&updates), outcome: batch.downgrade() });
    (0, batch)
}

async fn run_batch(
    origin: &Origin,
    key: &RecordKey,
    vtable: &'static RecordVtable,
    updates: &Mutex<Updates>,
) -> BatchOutcome {
    let close = || {
        let mut updates = lock(updates);
        updates.is_open = false;
        updates.all.clone()
    };
    // The batch stays open while it waits for its first turn.
    let options = TransactOptions { updated: Some(key), ..TransactOptions::default() };
    let closure = |run| apply_updates(run, key, vtable, close());
    let ended = AssertUnwindSafe(transact(origin, options, closure)).catch_unwind().await;
    close();
    match ended {
        Ok(Ok((receipt, count))) => BatchOutcome::Committed { receipt, count },
        Ok(Err(Error::NoQuorum)) => BatchOutcome::Failed(|| Error::NoQuorum),
        Ok(Err(Error::ConnectionLost)) => BatchOutcome::Failed(|| Error::ConnectionLost),
        Ok(Err(error)) if error.may_have_happened() => BatchOutcome::Failed(|| Error::Timeout),
        Ok(Err(_)) | Err(_) => BatchOutcome::Refused,
    }
}

async fn update_alone(
    origin: &Origin,
    key: &RecordKey,
    vtable: &'static RecordVtable,
    update: &Arc<Update>,
) -> Result<Receipt> {
    let options = TransactOptions { updated: Some(key), ..TransactOptions::default() };
    let closure = |run| apply_updates(run, key, vtable, vec![Arc::downgrade(update)]);
    Ok(transact(origin, options, closure).await?.0)
}

/// Applies the first updates, at least one, and returns their number. Each has its own write, for watches and for the rules
/// for clients.
async fn apply_updates(
    run: Arc<Run>,
    (record, key): &RecordKey,
    vtable: &'static RecordVtable,
    updates: Vec<Weak<Update>>,
) -> Result<usize> {
    run.note_write_call();

    let mut value = None;
    let mut bytes = 0;
    for (position, update) in updates.iter().enumerate() {
        if bytes >= BATCH_BYTES_MAX {
            return Ok(position);
        }
        // An update can make its record expire. Then the next one must not get it.
        if position == 0 || vtable.expires() {
            value = run.snapshot.get(StoredType { id: *record, vtable }, key.to_vec()).await?;
        }
        let Some(update) = update.upgrade() else { continue };
        let Some(new) = update(value.as_deref())? else { continue };
        bytes += new.len();
        run.write(Write::Put { record: *record, value: new.clone() })?;
        value = Some(new);
    }
    Ok(updates.len())
}
