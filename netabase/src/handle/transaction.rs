//! Transactions: the typed calls over the untyped loop in `retry.rs`.
//!
//! ```text
//! retry ─▶ call: wait in the queue ─▶ run the closure ─▶ commit alone, or in a group ─▶ the caller
//!   ▲                                                         │ conflict: `losses` asks the cluster for a turn
//!   └─────────────────────────────────────────────────────────┘
//! ```
//! Nodes, clients, HTTP and calls with request ids all take this path. Only their [`Snapshot`] differs.

mod call;
mod claims;
mod commit;
mod contender;
mod generated_keys;
mod group;
mod late_snapshot;
mod losses;
mod one_record;
mod open_turn;
mod own_error;
mod queue;
mod renewable;
mod retry;
mod run;

use std::sync::{Arc, Mutex};

use self::call::Closure;
pub(super) use self::call::TransactOptions;
use self::late_snapshot::Site;
pub(super) use self::own_error::OwnError;
pub(super) use self::queue::Queues;
use self::retry::run_to_end;
#[cfg(feature = "paxos")]
pub(super) use self::run::Sequel;
pub(super) use self::run::{Run, Snapshot};
use super::{Netabase, Origin, Receipt, Tx};
use crate::error::{Error, Result};
use crate::schema::Schema;
use crate::sync::lock;

impl<S: Schema> Netabase<S> {
    /// Runs a closure that reads and writes several records at one moment, or not at all. Returns the value of the
    /// closure.
    ///
    /// Transactions are serializable. If another write changes anything that the closure has read, including ranges of
    /// queries, nothing is written and the closure runs again, up to 64 times. So the closure must not have side
    /// effects that may not be repeated. A run that cannot commit may be dropped at an `await`.
    ///
    /// After two conflicts, a transaction gets a turn: all writes to what it has read wait for its next run, on every node. A query
    /// of an index counts as its whole record type there.
    ///
    /// On one node or client, conflicting transactions wait in a queue. `Tuning::request_timeout` limits neither that wait
    /// nor the wait for a turn.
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
    /// # Which records it reads
    /// A transaction that calls a write, an update or a removal takes every write into account that any node had acknowledged
    /// before the call. This also holds if the write is refused, the update finds nothing, or the closure then aborts. Such a run
    /// has nothing to commit, so the call waits like a [linearizable](Self::linearizable) read. If the cluster has newer
    /// writes than the run has seen, the closure runs again. Without a majority, the call fails with [`Error::NoQuorum`].
    ///
    /// On a client, await reads together. Each read is a round trip, but `get_records` or a `try_join!` of several
    /// reads takes only one. A closure that runs again gets up to 256 records of its last run in one round trip, unless they expire
    /// or the cluster has rules for clients. So if closures with six or more such reads contend for their first record, each runs
    /// twice: first at the same time as the others, and then briefly in its turn.
    ///
    /// # Swap two unique values
    /// Each write is checked at once. So move one record to a value that no record uses, within the same transaction.
    /// Do not remove the records instead: a cascade would also remove those that refer to them.
    ///
    /// ```rust
    /// use netabase::prelude::*;
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// struct Guest {
    ///     #[netabase(key)]    id: u64,
    ///     #[netabase(unique)] seat: u32,
    /// }
    ///
    /// const SPARE_SEAT: u32 = u32::MAX;
    ///
    /// #[tokio::main]
    /// async fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     let directory = tempfile::tempdir()?;
    ///     let db = Netabase::<Guest>::start().data_dir(directory.path()).await?;
    ///     db.put_records([Guest { id: 1, seat: 10 }, Guest { id: 2, seat: 20 }]).await?;
    ///
    ///     db.transaction(|tx| async move {
    ///         let first = tx.get_record::<Guest>(1).await?.ok_or_else(|| Error::abort("no such guest"))?;
    ///         let second = tx.get_record::<Guest>(2).await?.ok_or_else(|| Error::abort("no such guest"))?;
    ///         tx.put_record(Guest { seat: SPARE_SEAT, ..first.clone() })?;
    ///         tx.put_record(Guest { seat: first.seat, ..second.clone() })?;
    ///         tx.put_record(Guest { seat: second.seat, ..first })?;
    ///         Ok(())
    ///     }).await?;
    ///
    ///     assert_eq!(db.get_record::<Guest>(1).await?.map(|guest| guest.seat), Some(20));
    ///     Ok(db.shutdown().await?)
    /// }
    /// ```
    ///
    /// # Limits
    /// - A transaction that only reads writes nothing to the log. It asks a majority as a [linearizable](Self::linearizable) read does.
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
    /// - [`Error::Conflict`] if each of the 64 runs had a conflict: check that the closure does not change what it has
    ///   read through `db` instead of `tx`.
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
        transact(&self.origin, TransactOptions::default(), move |untyped| run(Tx::of(untyped))).await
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
        self.origin.in_cluster("try_transaction")?;
        let own = &OwnError::new();
        own.restore(self.transaction(move |tx| own.keep(run(tx))).await)
    }
}

/// Runs the closure until its writes are committed or cannot be. Returns the value of its last run.
pub(super) async fn transact<T, F, Fut>(
    origin: &Origin,
    options: TransactOptions<'_>,
    closure: F,
) -> Result<(Receipt, T)>
where
    F: Fn(Arc<Run>) -> Fut + Send,
    Fut: Future<Output = Result<T>> + Send,
    T: Send,
{
    let last_value = &Mutex::new(None);
    let untyped: Closure<'_> = Box::new(move |run: Arc<Run>| {
        let returned = closure(Arc::clone(&run));
        Box::pin(async move {
            let value = returned.await?;
            run.check_placeholders().await?;
            *lock(last_value) = Some(value);
            Ok(())
        })
    });

    let receipt = run_to_end(origin, options, Site::of::<Fut>(), untyped).await?;
    let value = lock(last_value).take().expect("a transaction succeeds only after its closure did");
    Ok((receipt, value))
}
