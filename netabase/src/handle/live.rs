//! Live queries: the result of a query, and again after each change that affects it.
//!
//! ```text
//! watch of the selection ─▶ is the change within the result? ─▶ run the query again ─▶ does it differ? ─▶ the caller
//! ```
//! Invariant: each result is that of one moment, so it never shows half of a transaction.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use futures::future::try_join_all;

use super::origin::Origin;
use super::watch::Source;
use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::event::Start;
use crate::schema::{
    Condition, Plan, Query, QueryInternal as _, Record, RecordId, RecordOf, RecordVtable, Schema, Selector,
};
use crate::storage::Change;
use crate::tasks::time;

/// After this many changes, other tasks may run.
const CHANGES_PER_POLL: usize = 1_024;
/// The pause before a query runs again whose index is not ready.
const INDEX_PAUSE: Duration = Duration::from_millis(250);

impl<S: Schema> Netabase<S> {
    /// Returns the result of a query, and again whenever it has changed.
    ///
    /// Unlike a [`watch`](Self::watch), this takes any query, also with `limit` and `reverse`. A change outside of the result
    /// does not run the query again. A slow reader skips results, and gets the newest one. On a client, the result also
    /// follows the token and the rights of its user. While a new index is being built, the first result waits for it.
    ///
    /// For a live second page, add `.offset(10)`: the pages then stay joined when a record enters the first one. To
    /// stay at a record instead, use `.after_record(&last)`, which also works after its removal.
    ///
    /// Under rules for clients, the comparison of rights has limits. For example, a live query shows 2,000 records without a
    /// scope, and a new role under the same token hides only record 1,001. The query keeps showing that record until a selected
    /// record changes. The node never sends a later value of it.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Issue { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Issue>::start().data_dir(directory.path()).await?;
    /// let mut newest = db.live(Issue::all().reverse().limit(20)).await?;
    /// assert_eq!(newest.next().await.expect("the node runs")?, []);
    /// db.put_record(Issue { id: 7 }).await?;
    /// assert_eq!(newest.next().await.expect("the node runs")?, [Issue { id: 7 }]);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of a [`watch`](Self::watch).
    pub fn live<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<Live<R>> {
        LiveValues::start(&self.origin, query.plan::<S>(), &R::__VTABLE)
            .map(|values| Live { values, record: PhantomData })
    }
}

/// A running live query. Created by [`Netabase::live`]. Like a handle, it keeps the node running until it is dropped.
///
/// Call [`next`](Self::next) in a loop, or use it as a [`Stream`].
pub struct Live<R: Record> {
    values: LiveValues,
    record: PhantomData<fn() -> R>,
}

impl<R: Record> Live<R> {
    /// Returns the current result at the first call, and later waits for another one. Returns `None` after a shutdown.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no result is lost if you drop the future, as in `select!`.
    ///
    /// # Errors
    /// After an error of [`Netabase::query`], the next call runs the query again. Otherwise as for
    /// [`Changes::next`](crate::Changes::next), but never [`Error::Lagged`].
    pub async fn next(&mut self) -> Option<Result<Vec<R>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<R: Record> Stream for Live<R> {
    type Item = Result<Vec<R>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let decode = |values: Result<&[Bytes]>| values?.iter().map(|value| R::__decode(value)).collect();
        self.values.poll_next(cx).map(|values| values.map(decode))
    }
}

impl<R: Record> fmt::Debug for Live<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Live").field("record", &R::NAME).finish_non_exhaustive()
    }
}

/// A live query without the user's types.
pub(super) struct LiveValues {
    origin: Origin,
    plan: Plan,
    vtable: &'static RecordVtable,
    /// `None` if the query needs Rust types that a tool lacks. Each change then runs the query again.
    selector: Option<Selector>,
    /// The changes of the selected records, and then those of each type to which a condition leads.
    changes: Vec<Source>,
    /// Whether a change may have affected the last result.
    is_stale: bool,
    reading: Option<Answer<Vec<Bytes>>>,
    /// Whether `reading` repeats a read that has reached no member.
    is_retry: bool,
    pause: Option<Answer<()>>,
    /// The hash of the token with which the query last ran.
    token: Option<[u8; 32]>,
    result: Option<Vec<Bytes>>,
    /// The index key and the key of the last record, if the result has reached its limit.
    end: Option<(Vec<u8>, Vec<u8>)>,
}

#[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "only the records of a cluster have references"))]
fn target_type(origin: &Origin, record: RecordId) -> Option<&'static RecordVtable> {
    #[cfg(feature = "client")]
    if let Ok(catalog) = origin.catalog() {
        return catalog.record(record);
    }
    None
}

impl LiveValues {
    pub(super) fn start(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Answer<LiveValues> {
        // The watch or the first read refuses an invalid query.
        let selector = Selector::new(&plan, vtable).ok();
        let mut watched = plan.whole();
        watched.conditions.retain(|condition| !condition.crosses_reference());
        let watch = |vtable, plan| origin.records(vtable).watch(vtable).start(plan, Start::Now, None);
        let mut starts = vec![watch(vtable, watched)];
        for record in Condition::targets(&plan.conditions) {
            starts.extend(target_type(origin, record).map(|target| watch(target, Plan::all(record))));
        }

        let origin = origin.clone();
        let changes = Answer::pending(try_join_all(starts));
        changes.map(move |changes| LiveValues {
            origin,
            plan,
            vtable,
            selector,
            changes,
            is_stale: true,
            reading: None,
            is_retry: false,
            pause: None,
            token: None,
            result: None,
            end: None,
        })
    }

    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<&[Bytes]>>> {
        loop {
            // A result for the earlier user must not be returned.
            let token = self.origin.token_hash();
            if std::mem::replace(&mut self.token, token) != token {
                self.reading = None;
                self.is_stale = true;
            }

            if let Some(reading) = &mut self.reading {
                let values = ready!(Pin::new(reading).poll(cx));
                (self.reading, self.is_stale) = (None, values.is_err());
                // The timeout of a read also runs while the caller does not poll it. So the outage may have ended long ago.
                self.is_retry = !self.is_retry && matches!(values, Err(Error::NoQuorum));
                if self.is_retry {
                    continue;
                }
                if let Err(
                    error @ (Error::IndexNotReady { .. }
                    | Error::MigrationPending { .. }
                    | Error::ConversionStuck { .. }),
                ) = &values
                {
                    self.pause = Some(Answer::pending(async {
                        time::sleep(INDEX_PAUSE).await;
                        Ok(())
                    }));
                    // Somebody must correct the records of a stuck conversion, so the caller gets that error.
                    if !matches!(error, Error::ConversionStuck { .. }) {
                        continue;
                    }
                }
                if matches!(values, Err(Error::NoQuorum)) {
                    self.result = None;
                }
                let values = values?;
                if self.result.as_ref() != Some(&values) {
                    self.end = self.end_of(&values);
                    return Poll::Ready(Some(Ok(self.result.insert(values))));
                }
            }
            if !self.take_changes(cx)? {
                return Poll::Ready(None);
            }
            if !self.is_stale {
                return Poll::Pending;
            }
            if let Some(pause) = &mut self.pause {
                let paused = ready!(Pin::new(pause).poll(cx));
                self.pause = None;
                paused?;
            }
            self.reading = Some(self.origin.records(self.vtable).query(self.plan.clone(), self.vtable));
        }
    }

    /// Is ready when a change may have affected the last result. Reads nothing.
    #[cfg(all(target_family = "wasm", feature = "json"))]
    pub(super) fn poll_stale(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<()>>> {
        if !self.take_changes(cx)? {
            return Poll::Ready(None);
        }
        if self.is_stale || self.token != self.origin.token_hash() { Poll::Ready(Some(Ok(()))) } else { Poll::Pending }
    }

    /// The next result is from a read that begins after this call, also if it equals the last one.
    #[cfg(all(target_family = "wasm", feature = "json"))]
    pub(super) fn read_again(&mut self) {
        self.reading = None;
        self.result = None;
        self.is_stale = true;
    }

    /// Looks at the changes that have arrived. Returns whether more can follow.
    fn take_changes(&mut self, cx: &mut Context<'_>) -> Result<bool> {
        (0..self.changes.len()).try_fold(true, |continues, watch| Ok(continues && self.take_changes_of(watch, cx)?))
    }

    fn take_changes_of(&mut self, watch: usize, cx: &mut Context<'_>) -> Result<bool> {
        for _ in 0..CHANGES_PER_POLL {
            match self.changes[watch].poll_next(cx) {
                Poll::Pending => return Ok(true),
                Poll::Ready(None) => return Ok(false),
                Poll::Ready(Some(Ok(event))) => {
                    self.is_stale = self.is_stale || watch > 0 || self.is_affected_by(&event.change)
                }
                Poll::Ready(Some(Err(Error::Lagged { .. }))) => self.is_stale = true,
                // The next result shows the caller that the outage is over, also if it equals the last one.
                Poll::Ready(Some(Err(Error::NoQuorum))) => {
                    self.result = None;
                    self.is_stale = true;
                    return Err(Error::NoQuorum);
                }
                Poll::Ready(Some(Err(error))) => return Err(error),
            }
        }
        cx.waker().wake_by_ref();
        Ok(true)
    }

    fn end_of(&self, values: &[Bytes]) -> Option<(Vec<u8>, Vec<u8>)> {
        let last = values.last().filter(|_| Some(values.len()) == self.plan.limit)?;
        let selector = self.selector.as_ref()?;
        let key = selector.key_of(last).ok()?;
        Some((selector.position(&key, last).ok()??, key))
    }

    fn is_affected_by(&self, change: &Change) -> bool {
        let (Some(selector), Some((index_key, key))) = (&self.selector, &self.end) else { return true };
        change.values().any(|value| match selector.position(&change.key, value) {
            Ok(position) => position.is_some_and(|position| {
                let order = (&position, &change.key[..]).cmp(&(index_key, key));
                if self.plan.reverse { order.is_ge() } else { order.is_le() }
            }),
            Err(_) => true,
        })
    }
}
