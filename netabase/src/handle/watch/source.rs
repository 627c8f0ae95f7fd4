//! The events of a watch, without the user's types: from the hub of a node, or from the member of a client.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

#[cfg(feature = "client")]
use crate::client;
use crate::error::{Error, Result};
use crate::event::{Event, Hub, Start, Watcher};
use crate::handle::Answer;
use crate::handle::change::{Cursor, check_log};
use crate::handle::origin::{Origin, RecordsOrigin};
use crate::network::ClusterId;
use crate::schema::{Plan, RecordVtable};

/// Where a watch reads its changes.
pub(in crate::handle) enum WatchOrigin {
    /// The hub of this node, and the id of the log that numbers the changes.
    Node(Arc<Hub>, ClusterId),
    /// A member, through a client. It names the log in its answers.
    #[cfg(feature = "client")]
    Client(Arc<client::Shared>),
}

impl WatchOrigin {
    pub(in crate::handle) fn of(origin: &Origin, vtable: &RecordVtable) -> Self {
        match origin.of(vtable) {
            RecordsOrigin::Local(node) => {
                let (hub, log) = node.changes_of(vtable);
                WatchOrigin::Node(hub, log)
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(reader) => WatchOrigin::Client(reader.shared),
        }
    }

    /// Starts a watch. The start follows from `cursor`, if there is one.
    pub(in crate::handle) fn start(
        self,
        plan: Plan,
        vtable: RecordVtable,
        start: Start,
        cursor: Option<Cursor>,
    ) -> Answer<Source> {
        let of_cursor = cursor.map(Cursor::log);
        match self {
            WatchOrigin::Node(hub, log) => Answer::ready(
                check_log(of_cursor.unwrap_or(log), log)
                    .and_then(|()| Watcher::start(hub, &plan, vtable, start))
                    .map(|watcher| Source::of(Feed::Node(watcher, log))),
            ),
            #[cfg(feature = "client")]
            WatchOrigin::Client(client) => Answer::pending(async move {
                let watch = client::Watch::begin(client, plan, of_cursor, start).await?;
                check_log(of_cursor.unwrap_or(watch.log()), watch.log())?;
                Ok(Source::of(Feed::Client(watch)))
            }),
        }
    }
}

/// A running watch.
#[derive(Debug)]
pub(in crate::handle) struct Source {
    feed: Feed,
    /// The change that `next_current` has found after the current records.
    first_change: Option<Event>,
}

#[derive(Debug)]
enum Feed {
    Node(Watcher, ClusterId),
    #[cfg(feature = "client")]
    Client(client::Watch),
}

impl Source {
    fn of(feed: Feed) -> Self {
        Source { feed, first_change: None }
    }

    pub(in crate::handle) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        match (self.first_change.take(), &mut self.feed) {
            (Some(event), _) => Poll::Ready(Some(Ok(event))),
            (None, Feed::Node(watcher, _)) => watcher.poll_next(cx),
            #[cfg(feature = "client")]
            (None, Feed::Client(watch)) => watch.poll_next(cx),
        }
    }

    /// Returns the value of the next current record, or `None` once they are complete.
    pub(in crate::handle) async fn next_current(&mut self) -> Result<Option<Bytes>> {
        poll_fn(|cx| {
            if self.cursor().is_none() {
                match self.poll_next(cx)? {
                    Poll::Ready(Some(event)) if event.change_position().is_some() => self.first_change = Some(event),
                    Poll::Ready(Some(event)) => return Poll::Ready(Ok(event.change.after.clone())),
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
        let first_unread = match (&self.first_change, &self.feed) {
            (Some(event), _) => event.place,
            (None, Feed::Node(watcher, _)) => watcher.first_unread()?,
            #[cfg(feature = "client")]
            (None, Feed::Client(watch)) => watch.first_unread()?,
        };
        Some(Cursor::new(self.log(), first_unread.previous()))
    }

    /// Returns the log that numbers the last returned event.
    pub(in crate::handle) fn log(&self) -> ClusterId {
        match &self.feed {
            Feed::Node(_, log) => *log,
            #[cfg(feature = "client")]
            Feed::Client(watch) => watch.log(),
        }
    }
}
