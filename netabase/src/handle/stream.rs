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
use futures::Stream;

use super::Netabase;
use super::origin::{LocalRecords, Origin, RecordsOrigin};
use crate::error::Result;
use crate::schema::{Plan, Query, Record, RecordOf, RecordVtable, Schema};
use crate::storage::Pages;

#[cfg(feature = "client")]
mod client_pages;

/// The records that a query selects, one after the other. Created by [`Netabase::stream`].
///
/// Call [`next`](Self::next) in a loop, or use it as a [`Stream`]. It ends after the first error.
#[must_use = "nothing is read until you call `next`"]
pub struct Records<R: Record> {
    source: Box<dyn PageSource>,
    page: Page,
    record: PhantomData<fn() -> R>,
}

/// Where the pages come from.
trait PageSource: Send {
    /// Returns the next page, or `None` at the end.
    fn poll_page(&mut self, vtable: &RecordVtable, cx: &mut Context<'_>) -> Poll<Option<Page>>;
    /// Ends the stream.
    fn end(&mut self);
    fn has_ended(&self) -> bool;
}

/// The values of consecutive records.
type Page = VecDeque<Result<Bytes>>;

impl<S: Schema> Netabase<S> {
    /// Returns the records that a query selects one after the other. Memory use does not grow with their number.
    ///
    /// The records are read in pages of at most 256 records or 1 MiB. Each page is read at one moment, but different
    /// pages at different moments. A record that exists the whole time is returned exactly once, unless a write moves
    /// it within the order of the query. A record that is written or removed in the meantime may be missing. Use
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
    pub fn stream<R: RecordOf<S>>(&self, query: Query<R>) -> Records<R> {
        Records::new(&self.origin, query.plan::<S>())
    }
}

impl<R: Record> Records<R> {
    pub(super) fn new(origin: &Origin, plan: Plan) -> Self {
        let source: Box<dyn PageSource> = match origin.of(&R::__VTABLE) {
            RecordsOrigin::Local(records) => {
                Box::new(LocalPages { records, pages: Pages::of(plan), has_yielded: true })
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Box::new(client_pages::ClientPages::new(client, plan)),
        };
        Records { source, page: VecDeque::new(), record: PhantomData }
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

/// The pages of records in this process.
struct LocalPages {
    records: LocalRecords,
    pages: Pages,
    /// Whether other tasks could run since the last page was read.
    has_yielded: bool,
}

impl PageSource for LocalPages {
    fn poll_page(&mut self, vtable: &RecordVtable, cx: &mut Context<'_>) -> Poll<Option<Page>> {
        if self.pages.is_finished() {
            return Poll::Ready(None);
        }
        // Yield once per page. Nothing else here waits, so a loop over a long stream would block its thread.
        if !std::mem::replace(&mut self.has_yielded, true) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.has_yielded = false;
        Poll::Ready(Some(match self.records.read(vtable, |view| Ok(self.pages.read(view, vtable))) {
            Ok(rows) => rows.into_iter().map(|row| row.map(|row| row.value)).collect(),
            Err(error) => VecDeque::from([Err(error)]),
        }))
    }

    fn end(&mut self) {
        self.pages.end();
    }

    fn has_ended(&self) -> bool {
        self.pages.is_finished()
    }
}

impl<R: Record> Stream for Records<R> {
    type Item = Result<R>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // A page can be empty, if all of its records have expired.
        while self.page.is_empty() {
            match ready!(self.source.poll_page(&R::__VTABLE, cx)) {
                Some(page) => self.page = page,
                None => return Poll::Ready(None),
            }
        }
        let record = self.page.pop_front().map(|value| R::__decode(&value?));
        if let Some(Err(_)) = record {
            self.source.end();
            self.page.clear();
        }
        Poll::Ready(record)
    }
}

impl<R: Record> fmt::Debug for Records<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records")
            .field("record", &R::NAME)
            .field("ended", &self.source.has_ended())
            .finish_non_exhaustive()
    }
}
