//! `Records`: the result of a query, read page by page.
//!
//! Invariants:
//! - No view is held between two pages, because the store's file keeps everything that a view shows.
//! - Other tasks of the runtime can run between two pages.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream};

use super::Netabase;
use super::origin::Origin;
use crate::error::Result;
use crate::read::execute::Values;
use crate::schema::{Plan, Query, QueryInternal as _, Record, RecordOf, RecordVtable, Schema};
use crate::storage::Pages;

/// The records that a query selects, one after the other. Created by [`Netabase::stream`].
///
/// Call [`next`](Self::next) in a loop, or use it as a [`Stream`]. It ends after the first error.
#[must_use = "nothing is read until you call `next`"]
pub struct Records<R: Record> {
    pages: BoxStream<'static, Page>,
    page: Page,
    has_ended: bool,
    record: PhantomData<fn() -> R>,
}

/// The values of consecutive records.
type Page = VecDeque<Result<Bytes>>;

impl<S: Schema> Netabase<S> {
    /// Returns the records that a query selects one after the other. Memory use does not grow with their number.
    ///
    /// The records are read in pages of at most 256 records or 1 MiB. Each page is read at one moment, but different
    /// pages at different moments. A record that exists the whole time is returned exactly once, unless a write moves
    /// it within the order of the query. A record that is written or removed in the meantime may be missing. If the query
    /// sorts in memory, a moved record may come at its old place. Use
    /// [`query`](Self::query) or a [`transaction`](Self::transaction) to read everything at one moment.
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
    /// db.put_records((0..1_000).map(|id| Account { id })).await?;
    /// let mut accounts = db.stream(Account::range(10..).reverse());
    /// let mut count = 0;
    /// while let Some(account) = accounts.next().await {
    ///     assert_eq!(account?.id, 999 - count);
    ///     count += 1;
    /// }
    /// assert_eq!(count, 990);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Sorted results
    /// Between the pages of streams and clients, a node keeps 64 results that it has sorted in memory, with 32 MiB of
    /// keys and values. It drops the values first. Other results, and those among more than 100,000 records, are sorted
    /// again for each page.
    pub fn stream<R: RecordOf<S>>(&self, query: Query<R>) -> Records<R> {
        Records::new(&self.origin, query.plan::<S>())
    }
}

impl<R: Record> Records<R> {
    pub(super) fn new(origin: &Origin, plan: Plan) -> Self {
        let pages = pages(origin.clone(), Pages::for_reading(plan), &R::__VTABLE);
        Records { pages, page: VecDeque::new(), has_ended: false, record: PhantomData }
    }

    /// Returns the next record, or `None` at the end.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no record is lost if you drop the future, as in `select!`.
    ///
    /// # Errors
    /// As for [`Netabase::query`]. The stream ends after an error.
    pub async fn next(&mut self) -> Option<Result<R>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

fn pages(origin: Origin, plan: Plan, vtable: &'static RecordVtable) -> BoxStream<'static, Page> {
    let mut is_first = true;
    Box::pin(stream::unfold(Some((origin, plan)), move |rest| {
        let yields = !std::mem::take(&mut is_first);
        async move {
            let (origin, plan) = rest?;
            // A local read never waits, so a loop over a long stream would block its thread.
            if yields {
                crate::tasks::yield_once().await;
            }

            Some(match origin.records(vtable).read(plan.clone(), vtable, Values {}).await {
                Ok(part) => {
                    let rest = part.rest_of(plan).map(|plan| (origin, plan));
                    (part.rows.into_iter().map(Ok).collect(), rest)
                }
                Err(error) => (Page::from([Err(error)]), None),
            })
        }
    }))
}

impl<R: Record> Stream for Records<R> {
    type Item = Result<R>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // A page can be empty, if all of its records have expired.
        while self.page.is_empty() && !self.has_ended {
            match ready!(self.pages.as_mut().poll_next(cx)) {
                Some(page) => self.page = page,
                None => self.has_ended = true,
            }
        }
        let record = self.page.pop_front().map(|value| R::__decode(&value?));
        if let Some(Err(_)) = record {
            self.has_ended = true;
            self.page.clear();
        }
        Poll::Ready(record)
    }
}

impl<R: Record> fmt::Debug for Records<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records").field("record", &R::NAME).field("ended", &self.has_ended).finish_non_exhaustive()
    }
}
