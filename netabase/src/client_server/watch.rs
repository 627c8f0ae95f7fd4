//! Watches of clients. Each request has a watcher of its own, which starts where the previous one ended.
//!
//! Invariants:
//! - Successive answers leave no gap and do not overlap, even if they come from different members.
//! - The start advances even if nothing matches, so that it stays within the changes that are kept.
//! - Each member numbers the changes of eventually consistent records by itself. So a start from another member has no
//!   meaning here, and the answer says from which log it comes.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use super::access::{Access, Client};
use super::serve::{ClientRequestHandler, stopping_error};
use super::vtables::{record_vtable, vtable};
use crate::cluster::Round;
use crate::cluster::client_message::{PAGE_BYTES, ServerError, Watched, WatchedChange};
use crate::error::Error;
use crate::event::{Event, Start, Watcher};
use crate::network::ClusterId;
use crate::schema::Plan;
use crate::storage::ChangePosition;

/// How long a request may wait for a change.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// An answer ends after the change that exceeds this. It is half a page, since a change has two values.
const ANSWER_BYTES: usize = PAGE_BYTES / 2;

impl ClientRequestHandler {
    pub(super) async fn watch(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        client_log: Option<ClusterId>,
        start: Start,
        wait: Duration,
    ) -> Result<Watched, ServerError> {
        let base = if let Start::Rest { base, .. } = &start { *base } else { 0 };
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        let (hub, log, view) = match &self.parts.eventual {
            // Like the hub, without the rows that a power cut could undo.
            Some(records) if newest.eventual => (records.hub(), records.copy(), records.durable_view()),
            _ => (&self.parts.hub, self.parts.cluster, self.view_since(seen.max(base)).await?),
        };
        let (applied, vtable) = (view.applied(), vtable(&self.parts.catalog, &view, &plan, &client.access)?);
        drop(view);
        let is_same_log = client_log.is_none_or(|client_log| client_log == log) && base <= applied;
        let start = match start {
            Start::Now => Start::At(ChangePosition::after_round(applied)),
            Start::Current => Start::Rest { base: applied, last: None },
            Start::At(_) if !is_same_log => Start::At(ChangePosition::after_round(applied)),
            Start::Rest { last, .. } if !is_same_log => Start::Rest { base: applied, last },
            next_start => next_start,
        };
        // The client must learn at once that it has missed changes.
        let wait = if is_same_log { wait.min(WAIT_MAX) } else { Duration::ZERO };
        let watcher = Watcher::start(Arc::clone(hub), &plan, *vtable, start.clone())?;
        self.collect_changes(&client.access, watcher, log, start, wait).await
    }

    async fn collect_changes(
        &self,
        access: &Access,
        mut watcher: Watcher,
        log: ClusterId,
        start: Start,
        wait: Duration,
    ) -> Result<Watched, ServerError> {
        let over = tokio::time::sleep(wait);
        tokio::pin!(over);
        let reads_current = matches!(start, Start::Rest { .. });
        let mut watched = Watched { applied: 0, log, events: Vec::new(), next: start, lagged: None };
        let (mut bytes, mut ends) = (0, false);
        // While the watcher reads current records, its position contains the key of the last one.
        let may_know = |start: &Start| access.is_unlimited() || !matches!(start, Start::Rest { .. });
        let start_of_unread = |watcher: &Watcher| watcher.start_of_unread().filter(may_know);
        loop {
            // Read the frontier first: then everything before it is delivered below.
            let frontier = watcher.frontier();
            match poll_fn(|cx| Poll::Ready(watcher.poll_next(cx))).await {
                Poll::Ready(Some(Ok(event))) => {
                    let Some(change) = watched_change(&event, access) else {
                        // Thousands of such changes must not stop the other requests.
                        tokio::task::yield_now().await;
                        continue;
                    };
                    watched.next = watcher.start_after(&event);
                    bytes += event.change.encoded_bytes();
                    watched.events.push(change);
                    if bytes >= ANSWER_BYTES {
                        break;
                    }
                }
                // The next request starts here and gets the error again.
                Poll::Ready(_) if !watched.events.is_empty() => break,
                Poll::Ready(Some(Err(Error::Lagged { missed }))) => {
                    watched.lagged = Some(missed);
                    watched.next = start_of_unread(&watcher).unwrap_or(watched.next);
                    break;
                }
                Poll::Ready(Some(Err(error))) => return Err(error.into()),
                Poll::Ready(None) => return Err(stopping_error()),
                Poll::Pending => {
                    if let Some(next) =
                        start_of_unread(&watcher).or_else(|| frontier.map(|place| next_start(&watched.next, place)))
                    {
                        watched.next = next;
                    }
                    // The client must learn at once that the current records are complete.
                    let has_read_current = reads_current && matches!(watched.next, Start::At(_));
                    if ends || has_read_current || !watched.events.is_empty() {
                        break;
                    }
                    tokio::select! {
                        biased;
                        () = &mut over => ends = true,
                        () = polled_again() => {}
                    }
                }
            }
        }
        watched.applied = self.parts.replica.applied();
        Ok(watched)
    }
}

/// Returns the start after everything before `frontier` was delivered. A start in the future stays as it is.
fn next_start(next: &Start, frontier: ChangePosition) -> Start {
    match next {
        Start::At(place) => Start::At(frontier.max(*place)),
        _ => Start::At(frontier),
    }
}

/// Resolves when this task is polled again.
async fn polled_again() {
    futures::pending!();
}

/// Returns the change as the client may see it. `None` if it may read neither value.
fn watched_change(event: &Event, access: &Access) -> Option<WatchedChange> {
    let change = &event.change;
    let may_read = |value: &Bytes| access.may_read(change.record, value);
    let before = change.before.clone().filter(|(_, value)| may_read(value));
    let after = change.after.clone().filter(may_read);
    let is_readable = access.is_unlimited() || before.is_some() || after.is_some();
    is_readable.then(|| WatchedChange {
        place: event.place,
        round: event.round,
        key: change.key.clone(),
        before,
        after,
    })
}
