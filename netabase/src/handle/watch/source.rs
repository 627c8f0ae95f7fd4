//! The events of a watch, without the user's types: from the hub of a node, or from the member of a client.

use std::fmt::Debug;
use std::future::poll_fn;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::event::{Event, Start};
use crate::handle::Answer;
use crate::handle::change::{CurrentOrder, Cursor};
use crate::network::ClusterId;
use crate::schema::Plan;
use crate::storage::ChangePosition;

/// Starts a watch from its plan, its start, and the log to which its cursor belongs.
type Begin = dyn FnOnce(Plan, Start, Option<ClusterId>) -> Answer<Source> + Send + Sync;

/// A watch that can be started. Does not keep the node or the client running.
pub(crate) struct StartWatch(Box<Begin>);

impl StartWatch {
    pub(in crate::handle) fn new(
        begin: impl FnOnce(Plan, Start, Option<ClusterId>) -> Answer<Source> + Send + Sync + 'static,
    ) -> Self {
        StartWatch(Box::new(begin))
    }

    /// Lets the start wait for something else first.
    #[cfg(feature = "paxos")]
    pub(in crate::handle) fn after(self, first: impl Future<Output = Result<()>> + Send + 'static) -> Self {
        // The mutex only makes the future `Sync`.
        let first = std::sync::Mutex::new(Answer::pending(first));
        StartWatch::new(move |plan, start, log| {
            let first = first.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
            first.then(move |()| (self.0)(plan, start, log))
        })
    }

    /// Starts the watch. The start follows from `cursor`, if there is one.
    pub(in crate::handle) fn start(self, plan: Plan, start: Start, cursor: Option<Cursor>) -> Answer<Source> {
        let last_read = cursor.filter(|_| matches!(start, Start::Rest { last: None, .. }));
        let order = CurrentOrder::of(&plan);
        let source = (self.0)(plan, start, cursor.map(Cursor::log)).map(move |source| Source { order, ..source });
        match last_read {
            Some(cursor) => Answer::pending(async move { source.await?.skip_through(cursor).await }),
            None => source,
        }
    }
}

/// The events that a backend delivers to one watch.
pub(in crate::handle) trait Feed: Debug + Send + Sync {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>>;

    /// Returns the position of the next change; `None` while current records may be left.
    fn first_unread(&self) -> Option<ChangePosition>;

    /// Returns the log that numbers the last returned event.
    fn log(&self) -> ClusterId;
}

/// A running watch.
#[derive(Debug)]
pub(in crate::handle) struct Source {
    feed: Box<dyn Feed>,
    /// The change that `next_current` has found after the current records.
    first_change: Option<Event>,
    /// Whether `skip_through` has found a change of the rights, which is the next item.
    has_other_rights: bool,
    order: CurrentOrder,
}

impl Source {
    pub(in crate::handle) fn of(feed: impl Feed + 'static) -> Self {
        Source { feed: Box::new(feed), first_change: None, has_other_rights: false, order: CurrentOrder::default() }
    }

    pub(in crate::handle) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        if std::mem::take(&mut self.has_other_rights) {
            return Poll::Ready(Some(Err(Error::Lagged { missed: 0 })));
        }
        match self.first_change.take() {
            Some(event) => Poll::Ready(Some(Ok(event))),
            None => self.feed.poll_next(cx),
        }
    }

    /// Returns the value of the next current record, or `None` once they are complete.
    pub(in crate::handle) async fn next_current(&mut self) -> Result<Option<Bytes>> {
        Ok(self.next_current_event().await?.and_then(|event| event.change.after.clone()))
    }

    /// Skips the current records up to and including the one of this cursor.
    async fn skip_through(mut self, cursor: Cursor) -> Result<Source> {
        let mut has_other_rights = false;
        loop {
            tokio::task::coop::consume_budget().await;
            match self.next_current_event().await {
                Ok(Some(event)) if cursor.is_of_record(self.order, &event.change.key) => {
                    return Ok(Source { has_other_rights, ..self });
                }
                Ok(Some(_)) => {}
                Ok(None) => {
                    let reason = "the record of this cursor has expired or is hidden by now, or the query is another one: start \
                                  with the current records (`with_current()`)";
                    return Err(Error::InvalidCall { call: "after", reason: reason.to_owned() });
                }
                Err(Error::Lagged { missed: 0 }) if cursor.log() == self.feed.log() => has_other_rights = true,
                // The records of that time can no longer be restored.
                Err(Error::Lagged { missed }) => {
                    return Err(Error::Compacted { oldest: cursor.round().saturating_add(missed).saturating_add(1) });
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn next_current_event(&mut self) -> Result<Option<Event>> {
        poll_fn(|cx| {
            if self.cursor().is_none() {
                match self.poll_next(cx)? {
                    Poll::Ready(Some(event)) if event.change_position().is_some() => self.first_change = Some(event),
                    Poll::Ready(Some(event)) => return Poll::Ready(Ok(Some(event))),
                    _ if self.cursor().is_some() => {}
                    Poll::Ready(None) => return Poll::Ready(Err(Error::ShutDown)),
                    Poll::Pending => return Poll::Pending,
                }
            }
            Poll::Ready(Ok(None))
        })
        .await
    }

    /// Returns a cursor after all returned events; `None` while current records may be left.
    pub(in crate::handle) fn cursor(&self) -> Option<Cursor> {
        let first_unread = match &self.first_change {
            Some(event) => event.place,
            None => self.feed.first_unread()?,
        };
        Some(Cursor::new(self.feed.log(), first_unread.previous()))
    }

    /// Returns the cursor after the last returned event.
    pub(in crate::handle) fn cursor_of(&self, event: &Event) -> Cursor {
        Cursor::of(self.feed.log(), self.order, event)
    }
}
