//! Watches: a query becomes a stream of changes.

mod source;

use std::fmt;
use std::future::{IntoFuture, poll_fn};
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;

pub(super) use self::source::{Feed, Source, StartWatch};
use super::change::{Change, Cursor};
use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::event::Start;
use crate::schema::{Agreed, Plan, Query, QueryInternal as _, Record, RecordOf, Schema};
use crate::storage::ChangePosition;

impl<S: Schema> Netabase<S> {
    /// Reports each change to the records that a query selects, once and in the order in which the cluster decided the
    /// writes.
    ///
    /// Await the returned [`Watch`] to start it. It then reports every write that this node applies from now on. To
    /// start elsewhere, first call one of its methods.
    ///
    /// A record that enters the selection arrives like a new one, and one that leaves it as a [`Change::Remove`] with `has_left`.
    /// Storing a record without changing it counts as a change.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, #[netabase(index)] city: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let mut changes = db.watch(Account::by_city("Paris")).await?;
    /// db.put_record(Account { id: 7, city: "Paris".into() }).await?;
    /// db.put_record(Account { id: 7, city: "Rome".into() }).await?;
    ///
    /// let arrival = changes.next().await.expect("the node runs")?;
    /// let departure = changes.next().await.expect("the node runs")?;
    /// assert!(matches!(departure, Change::Remove { has_left: true, .. }));
    ///
    /// // After a restart, here or on another node: continue after the first change.
    /// let mut resumed = db.watch(Account::by_city("Paris")).after(arrival.cursor()).await?;
    /// assert!(matches!(resumed.next().await, Some(Ok(Change::Remove { .. }))));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// The watch ends when the node stops, and does not keep the node running.
    ///
    /// Under rules for clients, a watch reports `Error::Lagged` if the node cannot compare the rights, as can happen after the
    /// client has moved to another node. So that is also the first item after a cursor, and all changes follow it.
    ///
    /// # Errors
    /// Awaiting the `Watch` returns:
    /// - [`Error::InvalidCall`] if the query has a `limit`, `reverse` or `after`, or if more than one start was
    ///   given.
    /// - [`Error::Compacted`] if the requested changes are no longer kept.
    /// - [`Error::ShutDown`] or [`Error::Storage`] if the node has stopped.
    /// - On a client also [`Error::Overloaded`] if it has too many watches, and [`Error::NoQuorum`] or
    ///   [`Error::Network`] if no member can answer.
    pub fn watch<R: RecordOf<S>>(&self, query: Query<R>) -> Watch<R> {
        let origin = self.origin.records(&R::__VTABLE).watch(&R::__VTABLE);
        Watch { origin, plan: query.plan::<S>(), starts: Vec::new(), cursor: None, record: PhantomData }
    }
}

/// A watch that has not started yet. Await it to start it.
///
/// # Cancel safety
/// Dropping the future ends the watch, also at the member of a client.
#[must_use = "await this to start the watch"]
pub struct Watch<R: Record> {
    origin: StartWatch,
    plan: Plan,
    starts: Vec<Start>,
    /// The cursor after which the watch starts.
    cursor: Option<Cursor>,
    record: PhantomData<fn() -> R>,
}

impl<R: Record> Watch<R> {
    /// Starts with the first change of this round. If this node has not reached the round yet, the watch waits for it.
    ///
    /// Awaiting the watch returns [`Error::Compacted`] if the changes of this round are no longer kept. A node
    /// keeps [a day of changes, up to a cap](crate::docs::storage#pruning).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let receipt = db.put_record(Account { id: 7 }).await?;
    /// let round = receipt.round().expect("the record was written");
    /// let mut changes = db.watch(Account::all()).from_round(round).await?;
    /// assert_eq!(changes.next().await.expect("the node runs")?.key().0, 7);
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn from_round(self, round: u64) -> Self
    where
        R: Agreed,
    {
        self.starting(Start::At(ChangePosition::start_of(round)))
    }

    /// Starts after a change that was read before, on this node or on another one of the cluster. No change is missed
    /// or repeated. [`Change::cursor`] and [`Changes::cursor`] return a cursor. For records with `consistency = "eventual"`,
    /// it is valid only on the node from which it comes.
    ///
    /// Awaiting the watch returns [`Error::Compacted`] if the next changes are no longer kept, and
    /// [`Error::InvalidCall`] if the cursor belongs to another cluster, for example to the one before a restore.
    ///
    /// After the cursor of a current record, the watch continues with the remaining ones, as they were at that time. It reads the
    /// earlier ones again to find that place. So it fails with [`Error::InvalidCall`] if that record has expired or is hidden by now,
    /// or if the query does not select it. Start again [with the current records](Self::with_current) then.
    pub fn after(mut self, cursor: Cursor) -> Self {
        self.cursor = Some(cursor);
        self.starting(cursor.start())
    }

    /// Starts with the current records that the query selects, each as a [`Change::Put`] without a previous record. All
    /// later changes follow. No write is missed or reported twice. To learn when the current records are complete, read them
    /// with [`Changes::next_current`].
    ///
    /// The current records are those of one moment, however slowly you read them, and memory use does not grow with
    /// their number. Only if more is written in the meantime than the cluster keeps of changes, the watch reports
    /// [`Error::Lagged`], and continues with the remaining records of a later moment.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 1 }).await?;
    /// let mut changes = db.watch(Account::all()).with_current().await?;
    /// db.put_record(Account { id: 2 }).await?;
    /// for id in [1, 2] {
    ///     assert_eq!(changes.next().await.expect("the node runs")?.key().0, id);
    /// }
    /// # db.shutdown().await
    /// # }
    /// ```
    pub fn with_current(self) -> Self {
        self.starting(Start::Current)
    }

    fn starting(mut self, start: Start) -> Self {
        self.starts.push(start);
        self
    }

    /// Returns where the watch starts, if it is valid.
    fn check(&mut self) -> Result<Start> {
        let refused = |reason: &str| Err(Error::InvalidCall { call: "watch", reason: reason.into() });
        if self.plan.limit.is_some() || self.plan.reverse || self.plan.after.is_some() {
            return refused(
                "a watch has no end and reports changes in the order of the writes: remove `limit`, `reverse` and \
                 `after` from the query; to resume a watch, call `db.watch(..).after(cursor)`",
            );
        }
        if self.starts.len() > 1 {
            return refused("it has more than one start: call only one of `from_round`, `after` and `with_current`");
        }
        Ok(self.starts.pop().unwrap_or(Start::Now))
    }
}

impl<R: Record> IntoFuture for Watch<R> {
    type Output = Result<Changes<R>>;
    type IntoFuture = Answer<Changes<R>>;

    fn into_future(mut self) -> Self::IntoFuture {
        let start = match self.check() {
            Ok(start) => start,
            Err(error) => return Answer::ready(Err(error)),
        };
        let Watch { origin, plan, cursor, .. } = self;
        origin.start(plan, start, cursor).map(|source| Changes { source, record: PhantomData })
    }
}

impl<R: Record> fmt::Debug for Watch<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("record", &R::NAME).field("starts", &self.starts).finish_non_exhaustive()
    }
}

/// A running watch. Dropping it ends the watch, also at the member of a client.
///
/// Call [`next`](Self::next) in a loop, or use it as a [`Stream`].
///
/// A slow reader does not affect writes or other watches. Up to 1,024 changes, or 1 MiB of them, wait in memory. The
/// others are read from disk, where they stay [up to a cap](crate::docs::storage#pruning).
pub struct Changes<R: Record> {
    source: Source,
    record: PhantomData<fn() -> R>,
}

impl<R: Record> Changes<R> {
    /// Waits for the next change. Returns `None` when the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no change is lost if you drop the future, as in `select!`.
    ///
    /// # Errors
    /// The watch continues after these errors:
    /// - [`Error::Lagged`] if changes were discarded before they were read, or if the
    ///   [rights of a client](crate::docs::watches#when-rights-change) show or hide other records now. Read the watched records again.
    /// - [`Error::Codec`] if one record cannot be decoded.
    /// - [`Error::NoQuorum`] each time that no majority has answered for the timeout of a call. The watched records may be
    ///   outdated then. The changes arrive after the outage, and none is missed. A [`stale`](crate::Netabase::stale) handle only waits.
    /// - [`Error::NotAuthorized`] each time that the members have refused the token of a client for the timeout of a call.
    ///   Renew it with `set_token`: no change is missed.
    ///
    /// It ends after any other error, such as:
    /// - [`Error::Storage`] if the node has failed.
    /// - [`Error::Removed`] if the node or client was removed from the cluster.
    /// - [`Error::NotAuthorized`] if the shared invite of the client has expired or was revoked.
    /// - [`Error::SchemaMismatch`] if the cluster writes records that this program cannot read.
    pub async fn next(&mut self) -> Option<Result<Change<R>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next of the records with which the watch starts under [`with_current`](Watch::with_current), or `None` once
    /// they are complete. [`next`](Self::next) then returns the later changes.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 1 }).await?;
    /// let mut changes = db.watch(Account::all()).with_current().await?;
    /// let mut cache = Vec::new();
    /// while let Some(account) = changes.next_current().await? {
    ///     cache.push(account);
    /// }
    /// assert_eq!(cache, [Account { id: 1 }]);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// This method is cancel safe: no record is lost if you drop the future, as in `select!`.
    ///
    /// # Errors
    /// Those of [`next`](Self::next), and [`Error::ShutDown`] if the watch has ended before the records were complete.
    pub async fn next_current(&mut self) -> Result<Option<R>> {
        self.source.next_current().await?.as_deref().map(R::__decode).transpose()
    }

    /// Returns a cursor after everything that this watch has returned, for [`Watch::after`].
    ///
    /// Unlike [`Change::cursor`], it also advances while only other records change. So store it regularly if the watched
    /// records rarely change: an old cursor expires when the history is [pruned](crate::docs::storage#pruning). It advances while you wait in
    /// [`next`](Self::next), on a client at least every 10 seconds.
    ///
    /// Returns `None` until the records of [`with_current`](Watch::with_current) are complete, and if the next item of a
    /// client's watch is an error.
    #[must_use]
    pub fn cursor(&self) -> Option<Cursor> {
        self.source.cursor()
    }
}

impl<R: Record> Stream for Changes<R> {
    type Item = Result<Change<R>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.source.poll_next(cx);
        next.map(|item| item.map(|event| event.and_then(|event| Change::of(&event, self.source.cursor_of(&event)))))
    }
}

impl<R: Record> fmt::Debug for Changes<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("record", &R::NAME).field("source", &self.source).finish()
    }
}
