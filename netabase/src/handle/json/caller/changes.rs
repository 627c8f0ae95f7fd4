//! The watch of one caller of the HTTP API.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::Value;

use super::Caller;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::handle::Cursor;
use crate::handle::json::{JsonChange, JsonChanges};
use crate::rights::{Filtered, Selection, WatchRights};
use crate::schema::RecordId;

/// How many items share one confirmation by a majority.
const HELD_ITEMS_MAX: usize = 64;

/// A watch. Each call names the caller, whose rights may change while it runs. All calls are cancel safe.
pub(crate) struct CallerChanges {
    changes: JsonChanges,
    record: RecordId,
    first_round: u64,
    /// `None` if no rules limit the caller.
    followed: Option<(WatchRights, Selection)>,
    current: Held<Bytes>,
    events: Held<Event>,
}

impl CallerChanges {
    /// How often to call [`check_rights`](Self::check_rights).
    pub(crate) const RIGHTS_INTERVAL: Duration = WatchRights::INTERVAL;

    pub(super) fn new(
        changes: JsonChanges,
        record: RecordId,
        first_round: u64,
        followed: Option<(WatchRights, Selection)>,
    ) -> Self {
        CallerChanges { changes, record, first_round, followed, current: Held::new(), events: Held::new() }
    }

    /// Fails with [`Error::Lagged`] if the caller may read other records than at the start of the watch.
    pub(crate) async fn check_rights(&mut self, caller: &Caller) -> Result<()> {
        let Some((rights, selection)) = &mut self.followed else { return Ok(()) };
        let Some(reader) = caller.reader(selection.vtable)? else { return Ok(()) };
        if rights.have_changed(reader, selection, false).await {
            return Err(Error::Lagged { missed: 0 });
        }
        Ok(())
    }

    /// Returns the next current record, or `None` once they are complete.
    pub(crate) async fn next_current(&mut self, caller: &Caller) -> Result<Option<Value>> {
        loop {
            tokio::task::coop::consume_budget().await;
            if self.current.items.is_empty() {
                let Some(first) = self.changes.source.next_current().await? else { return Ok(None) };
                let confirmation = self.confirmation(caller)?;
                let next_ready = || self.changes.source.next_current().now_or_never()?.transpose();
                self.current.fill(first, confirmation, next_ready);
            }

            let value = self.current.take().await?;
            if let Some(value) = caller.access.current()?.shown(self.record, Some(value)) {
                return Ok(Some(self.changes.to_json(&value)));
            }
        }
    }

    pub(crate) async fn next(&mut self, caller: &Caller) -> Result<JsonChange> {
        loop {
            tokio::task::coop::consume_budget().await;
            if self.events.items.is_empty() {
                let first = poll_fn(|cx| self.changes.source.poll_next(cx)).await.ok_or(Error::ShutDown)??;
                let confirmation = self.confirmation(caller)?;
                let next_ready = || poll_fn(|cx| self.changes.source.poll_next(cx)).now_or_never()?;
                self.events.fill(first, confirmation, next_ready);
            }

            let event = self.events.take().await?;
            // A step may have begun to write this type since the start.
            if let Some((_, selection)) = &self.followed
                && let Some(reader) = caller.reader(selection.vtable)?
            {
                reader.versions().check_history(self.record, self.first_round)?;
            }
            match Filtered::of(event, &caller.access, self.followed.as_mut().map(|(rights, _)| rights))? {
                Filtered::Shown(event) => return self.changes.shown(&event),
                Filtered::Hidden => {}
                Filtered::RightsChanged => return Err(Error::Lagged { missed: 0 }),
            }
        }
    }

    pub(crate) fn cursor(&self) -> Option<Cursor> {
        if self.events.items.is_empty() { self.changes.cursor() } else { None }
    }

    /// The future asks a majority when it is first polled. `None` if this watch does not need that.
    fn confirmation(&self, caller: &Caller) -> Result<Option<Confirmation>> {
        if !self.followed.as_ref().is_some_and(|(_, selection)| caller.access.needs_majority_for(selection.vtable)) {
            return Ok(None);
        }
        let origin = caller.records.origin("watch")?;
        Ok(Some(async move { origin.confirm_reads().await }.boxed()))
    }
}

type Confirmation = BoxFuture<'static, Result<()>>;

/// The items that were taken from a watch, until this node has each agreed write from before them.
struct Held<T> {
    items: VecDeque<Result<T>>,
    /// Outlasts a cancelled call, since a round trip can take longer than the time between two checks of the rights.
    confirmation: Option<Confirmation>,
}

impl<T> Held<T> {
    fn new() -> Self {
        Held { items: VecDeque::new(), confirmation: None }
    }

    fn fill(&mut self, first: T, confirmation: Option<Confirmation>, next_ready: impl FnMut() -> Option<Result<T>>) {
        self.items.push_back(Ok(first));
        if confirmation.is_some() {
            self.items.extend(std::iter::from_fn(next_ready).take(HELD_ITEMS_MAX - 1));
        }
        self.confirmation = confirmation;
    }

    async fn take(&mut self) -> Result<T> {
        if let Some(confirmation) = &mut self.confirmation {
            let confirmed = confirmation.await;
            self.confirmation = None;
            confirmed.inspect_err(|_| self.items.clear())?;
        }
        self.items.pop_front().expect("the caller has filled the queue")
    }
}
