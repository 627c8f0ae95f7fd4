//! Runs the closure of a transaction, again after each conflict, and commits what it wrote.
//!
//! Invariants:
//! - No write is sent before the closure has returned `Ok`.
//! - A run that ended in a conflict changes nothing.
//! - The next run reads at least the writes that caused the conflict, because this node has applied them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::origin::Origin;
use super::own_error::OwnError;
use super::renewable::RenewableReads;
use super::tx::{self, GeneratedKeys, Run, VIEW_LIFETIME};
use super::{Netabase, Receipt, Tx};
use crate::client::nesting::{is_nested, with_nesting};
use crate::client::{PredictedRefusals, RunResult};
use crate::command::{Action, Applied, IdempotentRequest, RecordKey, Transaction};
use crate::error::{Error, Result};
use crate::schema::Schema;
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
/// The pause before the closure runs again if an expired record prevents one of its writes.
const EXPIRY_REMOVAL_PAUSE: Duration = Duration::from_millis(50);

impl<S: Schema> Netabase<S> {
    /// Runs a closure that reads and writes several records at one moment, or not at all. Returns the value of the
    /// closure.
    ///
    /// Transactions are serializable. If another write changes anything that the closure has read, including ranges of
    /// queries, nothing is written and the closure runs again, up to 64 times. So the closure must not have side
    /// effects that may not be repeated.
    ///
    /// To abort, return an error: nothing is written, and the caller gets the error. [`Error::abort`] creates one with
    /// your own reason. To return your own error type, use [`try_transaction`](Self::try_transaction).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 1, balance: 10 }).await?;
    /// db.put_record(Account { id: 2, balance: 0 }).await?;
    /// let (receipt, left) = db
    ///     .transaction(async |tx| {
    ///         let mut from = tx.get_record::<Account>(1).await?.ok_or_else(|| Error::abort("no such account"))?;
    ///         let mut to = tx.get_record::<Account>(2).await?.ok_or_else(|| Error::abort("no such account"))?;
    ///         from.balance -= 5;
    ///         to.balance += 5;
    ///         let left = from.balance;
    ///         tx.put_record(from)?;
    ///         tx.put_record(to)?;
    ///         Ok(left)
    ///     })
    ///     .await?;
    /// assert_eq!(left, 5);
    /// assert!(receipt.round().is_some());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Limits
    /// - A transaction that only reads needs no consensus: it reads this node's records as of one moment.
    /// - One run can read for 5 seconds. After that, its next read or write makes the closure run again, once.
    /// - A client runs 40 transactions at a time. Calls inside the closure do not wait for a place, but tasks that it
    ///   spawns do.
    /// - Queries can read 10,000 rows per transaction, and all writes together must fit into one log entry (1 MiB,
    ///   unless [`Limits::record_bytes_max`](crate::Limits::record_bytes_max) is larger).
    /// - If an expired record (`ttl`) prevents a write, the closure runs again for up to 2 seconds, until the cluster
    ///   has removed that record.
    ///
    /// # Cancel safety
    /// If you drop the future before the closure has returned, nothing is written. Later, the transaction may still happen, as
    /// a whole and at most once. Its snapshot is released at once.
    ///
    /// # Errors
    /// Nothing was written:
    /// - The error that the closure returned.
    /// - [`Error::Conflict`] if each of the 64 runs had a conflict: read less in the transaction, or change the same
    ///   records from fewer callers at a time.
    /// - [`Error::TransactionTooLarge`] or [`Error::TransactionTooSlow`] if the transaction exceeds one of the limits
    ///   above.
    /// - [`Error::Overloaded`] if the member of a client runs too many transactions for 3 seconds.
    ///
    /// Otherwise as for [`put_record`](Self::put_record), which also lists the errors after which the transaction may
    /// have happened.
    pub async fn transaction<T, F, Fut>(&self, run: F) -> Result<(Receipt, T)>
    where
        F: Fn(Tx<S>) -> Fut + Send,
        Fut: Future<Output = Result<T>> + Send,
        T: Send,
    {
        transact(&self.origin, None, None, run).await
    }

    /// Like [`transaction`](Self::transaction), for a closure with your own error type.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// #[derive(Debug, thiserror::Error)]
    /// enum PayError {
    ///     #[error("no such account")]
    ///     NoAccount,
    ///     #[error(transparent)]
    ///     Database(#[from] netabase::Error),
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let paid: Result<_, PayError> = db
    ///     .try_transaction(async |tx| {
    ///         let account = tx.get_record::<Account>(1).await?.ok_or(PayError::NoAccount)?;
    ///         Ok(tx.put_record(Account { balance: account.balance - 5, ..account })?)
    ///     })
    ///     .await;
    /// assert!(matches!(paid, Err(PayError::NoAccount)));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// As for [`transaction`](Self::transaction).
    ///
    /// # Errors
    /// The error of the closure, or one of [`transaction`](Self::transaction), converted with `From`.
    pub async fn try_transaction<T, E, F, Fut>(&self, run: F) -> Result<(Receipt, T), E>
    where
        F: Fn(Tx<S>) -> Fut + Send,
        Fut: Future<Output = Result<T, E>> + Send,
        T: Send,
        E: From<Error> + Send,
    {
        let own = &OwnError::new();
        own.restore(self.transaction(move |tx| own.keep(run(tx))).await)
    }
}

/// Attaches the request id to a transaction, together with the return value of its closure, which is stored with it.
pub(super) type AttachRequestId<'a, T> = &'a (dyn Fn(&T) -> Result<IdempotentRequest> + Send + Sync);

/// Runs the closure until its writes are committed or cannot be. `name` is set for a call with a request id.
///
/// `updated` is set if the closure only updates this record. Then conflicts do not count, so the call never fails because of
/// other writers.
pub(super) async fn transact<S, T, F, Fut>(
    origin: &Origin,
    name: Option<AttachRequestId<'_, T>>,
    updated: Option<&RecordKey>,
    closure: F,
) -> Result<(Receipt, T)>
where
    S: Schema,
    F: Fn(Tx<S>) -> Fut + Send,
    Fut: Future<Output = Result<T>> + Send,
    T: Send,
{
    let mut pause = PAUSE;
    let predicted_refusals: Arc<Mutex<PredictedRefusals>> = Arc::default();
    let (mut conflicts, mut slow_runs, mut generated_keys) = (0, 0, GeneratedKeys::default());
    // The only record that the closure reads, if that is known.
    let mut contended = updated.cloned();
    let _place = match updated {
        Some(key) => origin.submitter()?.turns.wait_in_session(key, is_nested()).await,
        None => None,
    };
    while conflicts < RUNS_MAX {
        if let Some(key) = &contended {
            origin.submitter()?.wait_for_turn(key).await;
        }
        let run = Run::begin(origin, &predicted_refusals, generated_keys).await?;
        let (began, _ends) = (time::now(), EndOnDrop(&run));
        let result = origin.until_shutdown(run_closure(&run, closure(Tx::of(Arc::clone(&run))))).await?;
        generated_keys = run.take_generated_keys();
        let was_slow = time::now() - began >= VIEW_LIFETIME;
        let RunResult { mut transaction, again } = match run.end(result.is_ok(), name.is_some()).await {
            Ok(ended) => ended,
            Err(error) => return Err(result.err().unwrap_or(error)),
        };
        slow_runs = if again && was_slow { slow_runs + 1 } else { 0 };
        if slow_runs == SLOW_RUNS_MAX {
            return Err(Error::TransactionTooSlow { limit: VIEW_LIFETIME });
        }
        if !again {
            let value = result?;
            transaction.name = name.map(|name| name(&value)).transpose()?;
            // A call with a request id is sent even if it writes nothing, because its return value must be stored.
            if transaction.writes.is_empty() && name.is_none() {
                return Ok((Receipt::nothing(), value));
            }
            tx::check_size(origin, transaction.bytes())?;
            if contended.is_none() {
                contended = transaction.only_read();
                if let Some(key) = &contended {
                    origin.submitter()?.wait_for_turn(key).await;
                }
            }
            let renewable_reads = std::mem::take(&mut *lock(&run.renewable_reads));
            match commit(origin, Arc::new(transaction), &renewable_reads).await {
                Ok(applied) => return Ok((Receipt::of(applied), value)),
                Err(Error::Conflict) if updated.is_some() => continue,
                Err(Error::Conflict) => {}
                // The write was valid when the closure ran, so run it again: the write then returns this error there. A
                // call with a request id has its final outcome.
                Err(
                    Error::UniqueViolation { .. }
                    | Error::AlreadyExists { .. }
                    | Error::MissingReference { .. }
                    | Error::StillReferenced { .. },
                ) if name.is_none() => {}
                Err(error) => return Err(error),
            }
        }
        if lock(&predicted_refusals).take_awaits_expiry_removal() {
            // Not counted as a conflict. This ends, too: after a while, the write returns its refusal to the closure.
            time::sleep(EXPIRY_REMOVAL_PAUSE).await;
            continue;
        }
        conflicts += 1;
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
async fn run_closure<T>(run: &Run, closure: impl Future<Output = Result<T>>) -> Result<T> {
    let mut closure = std::pin::pin!(with_nesting(true, closure));
    tokio::select! {
        biased;
        result = &mut closure => return result,
        () = time::sleep(VIEW_LIFETIME) => run.release(),
    }
    closure.await
}

/// Frees what a run holds, even if a task of the application still has a clone of its `Tx`.
struct EndOnDrop<'r>(&'r Run);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.abandon();
    }
}
