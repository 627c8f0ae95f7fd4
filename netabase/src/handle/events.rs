//! `Events`: what happens to a node and its cluster.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::Stream;

use super::Netabase;
use crate::cluster::Event;
use crate::event::{EventReader, ReadItem};
use crate::schema::Schema;

/// A stream of [`Event`]s of a node and its cluster. Created by [`Netabase::events`].
///
/// Call [`next`](Self::next) in a loop, or use it as a [`Stream`]. The newest 256 events wait for a slow reader. If
/// older ones were dropped, it gets [`Event::Missed`] with their number. An `Events` does not keep the node running.
#[must_use = "call `next` to read the events"]
pub struct Events {
    reader: EventReader<Event>,
}

impl<S: Schema> Netabase<S> {
    /// Returns the events from now on: connections, the leader, the voters, whether this node lags, refused peers, and
    /// the disk.
    ///
    /// The stream ends when the node stops. A client reports the member that it uses, and the leader.
    ///
    /// Events report changes only. To know the current state as well, first call `events`, and then
    /// [`status`](Self::status).
    ///
    /// ```
    /// use netabase::{Event, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let mut events = db.events();
    /// let log = tokio::spawn(async move {
    ///     while let Some(event) = events.next().await {
    ///         match event {
    ///             Event::LeaderChanged { leader: None } => println!("there is no leader: writes wait"),
    ///             Event::DiskNearlyFull { free_bytes } => println!("only {free_bytes} bytes are free"),
    ///             other => println!("{other:?}"),
    ///         }
    ///     }
    /// });
    /// db.shutdown().await?;
    /// log.await.expect("the task ends with the node");
    /// # Ok(())
    /// # }
    /// ```
    pub fn events(&self) -> Events {
        Events { reader: self.origin.event_bus().read() }
    }
}

impl Events {
    /// Waits for the next event. Returns `None` when the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no event is lost if you drop the future.
    pub async fn next(&mut self) -> Option<Event> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let event = ready!(self.reader.poll_next(cx)).map(|read| match read {
            ReadItem::Event(event) => event,
            ReadItem::Missed(events) => Event::Missed { events },
        });
        Poll::Ready(event)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}
