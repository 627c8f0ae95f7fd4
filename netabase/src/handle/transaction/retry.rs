//! Runs the closure of a transaction, again after each conflict, and commits what it wrote.
//!
//! Invariants:
//! - No write is sent before the closure has returned `Ok`.
//! - A run that ended in a conflict changes nothing.
//! - The next run reads at least the writes that caused the conflict, because this node has applied them.
//! - The result of a run that called a write is checked: by the log if it commits, and otherwise at a read index.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join};

use super::generated_keys::GeneratedKeys;
use super::places::{Places, changed_records};
use super::renewable::RenewableReads;
use super::run::{Run, VIEW_LIFETIME, check_size};
use crate::client::nesting::with_nesting;
use crate::client::{PredictedRefusals, RunResult};
use crate::command::{
    Action, Applied, IdempotentRequest, Login, Read, RecordKey, RequestId, RequestOwner, Transaction,
};
use crate::error::{Error, Result};
use crate::handle::{Origin, Receipt};
use crate::sync::lock;
use crate::tasks::time;

/// How often the closure runs before the transaction fails with [`Error::Conflict`].
const RUNS_MAX: u32 = 64;
/// How many runs in a row may exceed the time limit. A single one may be due to a pause of the process.
const SLOW_RUNS_MAX: u32 = 2;
/// How often the writes of one run are sent again because a lock that it has checked was renewed.
const RENEWALS_MAX: u32 = 8;
/// The maximum pause after the first conflict. It doubles with each conflict, up to [`PAUSE_MAX`]. The actual pause is
/// a random part of it.
const PAUSE: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(64);
/// For how many rounds the first conflict holds other writes, if a run depends on a whole record type. It doubles with each conflict.
const HOLD_ROUNDS: u8 = 8;
/// The pause before the closure runs again if an expired record prevents one of its writes.
const EXPIRY_REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// The closure of a transaction without its types.
pub(super) type Closure<'c> = Box<dyn Fn(Arc<Run>) -> BoxFuture<'c, Result<()>> + Send + 'c>;

#[derive(Clone, Copy, Default)]
pub(in crate::handle) struct TransactOptions<'o> {
    pub(in crate::handle) request: Option<RequestId>,
    /// The user over HTTP to whom the request id belongs.
    pub(in crate::handle) login: Option<Login>,
    /// Set if the closure only updates this record. Then conflicts do not count, so the call never fails because of other
    /// writers.
    pub(in crate::handle) updated: Option<&'o RecordKey>,
    /// Whether the call has already waited for a read index.
    pub(in crate::handle) is_confirmed: bool,
    /// Replaces [`RUNS_MAX`], for a caller that has another way to its result.
    pub(in crate::handle) runs_max: Option<u32>,
}

/// Runs the closure until its writes are committed or cannot be. The box keeps the code of the loop in this crate.
pub(super) fn run_to_end<'c>(
    origin: &'c Origin,
    options: TransactOptions<'c>,
    closure: Closure<'c>,
) -> BoxFuture<'c, Result<Receipt>> {
    Box::pin(retry(origin, options, closure))
}

async fn retry(origin: &Origin, options: TransactOptions<'_>, closure: Closure<'_>) -> Result<Receipt> {
    let TransactOptions { request, login, updated, mut is_confirmed, runs_max } = options;
    let mut pause = PAUSE;
    let predicted_refusals: Arc<Mutex<PredictedRefusals>> = Arc::default();
    let mut conflicts = 0;
    let mut hold_rounds = HOLD_ROUNDS;
    let mut slow_runs = 0;
    let mut generated_keys = GeneratedKeys::default();

    // The only record that the closure reads, if that is known.
    let mut contended = updated.cloned();
    let mut places = Places::default();
    places.move_to(origin, updated.into_iter().cloned().collect()).await?;
    while conflicts < runs_max.unwrap_or(RUNS_MAX) {
        if let Some(key) = &contended {
            origin.submitter()?.wait_for_turn(key).await;
        }
        let run = Run::begin(origin, &predicted_refusals, generated_keys).await?;
        let began = time::now();
        let _ends = EndOnDrop(&run);
        let result = origin.until_shutdown(run_closure(&run, closure(Arc::clone(&run)))).await?;
        generated_keys = run.generated_keys.for_next_run();
        let was_slow = time::now() - began >= VIEW_LIFETIME;
        let RunResult { mut transaction, again } = match run.snapshot.end(result.is_ok(), request.is_some()).await {
            Ok(ended) => ended,
            Err(error) => return Err(result.err().unwrap_or(error)),
        };
        slow_runs = if again && was_slow { slow_runs + 1 } else { 0 };
        if slow_runs == SLOW_RUNS_MAX {
            return Err(Error::TransactionTooSlow { limit: VIEW_LIFETIME });
        }
        // Such a run conflicts with every write to a record type. That must delay the call, but not fail it.
        let mut is_caused_by_upgrade = false;
        if !again {
            // A call with a request id is sent even if it writes nothing, because its return value must be stored.
            let commits = result.is_ok() && (request.is_some() || !transaction.writes.is_empty());
            if !commits {
                // On a follower that lags, an update may have missed its record. After `NoQuorum`, a second wait is of no use.
                if run.has_called_write() && !is_confirmed && !matches!(result, Err(Error::NoQuorum)) {
                    origin.confirm_reads().await?;
                    // Every later run has the writes that were acknowledged before the call, so this repeats only once.
                    is_confirmed = true;
                    if run.snapshot.may_be_stale()? {
                        continue;
                    }
                }
                return result.map(|()| Receipt::nothing());
            }

            if updated.is_none() && places.move_to(origin, changed_records(&transaction, origin.catalog()?)).await? {
                conflicts += 1;
                continue;
            }

            if let Some(id) = request {
                transaction.name =
                    Some(IdempotentRequest { id, owner: RequestOwner::Unknown, value: run.stored_result() });
            }
            transaction.set_hold_rounds(hold_rounds);
            hold_rounds = hold_rounds.saturating_mul(2);
            is_caused_by_upgrade = transaction.reads.iter().any(|read| matches!(read, Read::WholeType { .. }));
            check_size(origin, transaction.bytes())?;
            if let Some(name) = &mut transaction.name {
                name.owner = origin.request_owner(login).await?;
            }
            if contended.is_none() {
                contended = transaction.only_read();
                if let Some(key) = &contended {
                    origin.submitter()?.wait_for_turn(key).await;
                }
            }
            let renewable_reads = std::mem::take(&mut *lock(&run.renewable_reads));
            let committed = commit(origin, Arc::new(transaction), &renewable_reads);
            let (outcome, ()) = join(committed, generated_keys.give_back(origin)).await;
            match outcome {
                Ok(applied) => return Ok(Receipt::of(applied)),
                Err(Error::Conflict) if updated.is_some() => continue,
                Err(Error::Conflict) => {}
                // The write was valid when the closure ran, so run it again: the write then returns this error there. A
                // call with a request id has its final outcome.
                Err(
                    Error::UniqueViolation { .. }
                    | Error::AlreadyExists { .. }
                    | Error::MissingReference { .. }
                    | Error::StillReferenced { .. },
                ) if request.is_none() => {}
                Err(error) => return Err(error),
            }
        }
        if lock(&predicted_refusals).take_awaits_expiry_removal() {
            // Not counted as a conflict. This ends, too: after a while, the write returns its refusal to the closure.
            time::sleep(EXPIRY_REMOVAL_PAUSE).await;
            continue;
        }
        conflicts += u32::from(!is_caused_by_upgrade || runs_max.is_some());
        time::sleep(pause.mul_f64(crate::entropy::fraction())).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
    Err(Error::Conflict)
}

/// Submits a transaction, and again while its only conflicts are renewals.
async fn commit(origin: &Origin, mut transaction: Arc<Transaction>, reads: &RenewableReads) -> Result<Applied> {
    for _ in 0..=RENEWALS_MAX {
        let outcome = origin.submit(Action::Transact(Arc::clone(&transaction))).await;
        if !matches!(outcome, Err(Error::Conflict)) || !reads.renew(origin, &mut transaction).await {
            return outcome;
        }
    }
    Err(Error::Conflict)
}

/// Runs the closure to its end. Releases its view if that takes too long.
async fn run_closure(run: &Run, closure: BoxFuture<'_, Result<()>>) -> Result<()> {
    let mut closure = std::pin::pin!(with_nesting(true, closure));
    tokio::select! {
        biased;
        result = &mut closure => return result,
        () = time::sleep(VIEW_LIFETIME) => run.snapshot.release(),
    }
    closure.await
}

/// Frees what a run holds, even if a task of the application still has a clone of its `Tx`.
struct EndOnDrop<'r>(&'r Run);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.snapshot.abandon();
    }
}
