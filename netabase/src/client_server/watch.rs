//! Watches of clients. Each request has a watcher of its own, which starts where the previous one ended.
//!
//! Invariants:
//! - Successive answers leave no gap and do not overlap, even if they come from different members.
//! - The start advances even if nothing matches, so that it stays within the changes that are kept.
//! - Each member numbers the changes of eventually consistent records by itself. So a start from another member has no
//!   meaning here, and the answer says from which log it comes.
//! - Each change is filtered by the rights that the user has when it is read, not by those at the start of the request.
//! - An answer that reports a change of the rights has no events. The next request reads them with the new rights.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::client::Client;
use super::greeting::Clients;
use super::parts::{ClientServerParts, stopping_error};
use super::upgrading::convert_changes;
use super::vtables::{check_watched_fields, record_vtable, vtable};
use super::watch_table::{Earlier, WatchTable};
use crate::cluster::client_message::{Age, Follower, PAGE_BYTES, ServerError, TokenHash, Watch, Watched};
use crate::error::Error;
use crate::event::Start;
use crate::read::execute::PlacedChange;
use crate::rights::{Access, Filtered, GuardedWatcher, Selection, WatchRights};
use crate::schema::RecordId;
use crate::storage::ChangePosition;
use crate::tasks::time::Instant;

/// How long a request may wait for a change.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// An answer ends after the change that exceeds this. It is half a page, since a change has two values.
const ANSWER_BYTES: usize = PAGE_BYTES / 2;

/// The earlier rights of a watch, during one of its requests.
struct Followed {
    selection: Selection,
    rights: WatchRights,
    /// The token for which the rights were last compared.
    token: Option<TokenHash>,
}

pub(super) struct Watches {
    parts: Rc<ClientServerParts>,
    clients: Rc<Clients>,
    watches: RefCell<WatchTable>,
}

impl Watches {
    pub(super) fn new(parts: &Rc<ClientServerParts>, clients: &Rc<Clients>) -> Self {
        let watches = RefCell::new(WatchTable::new(&parts.submitter.memory));
        Watches { parts: Rc::clone(parts), clients: Rc::clone(clients), watches }
    }

    pub(super) fn expire(&self, now: Instant) {
        self.watches.borrow_mut().expire(now);
    }

    pub(super) fn of_client(&self, client: &Client) -> Vec<WatchRights> {
        self.watches.borrow().of_client(client.peer)
    }

    pub(super) async fn watch(&self, client: &Client, request: Watch) -> Result<Watched, ServerError> {
        let watched = self.next_changes(client, request).await;
        self.parts.check_still_admitted(client).and(watched)
    }

    async fn next_changes(&self, client: &Client, request: Watch) -> Result<Watched, ServerError> {
        let Watch { plan, log: client_log, start, wait_ms, follower, is_stale } = request;
        let wait = Duration::from_millis(wait_ms.into());
        let base = if let Start::Rest { base, .. } = &start { *base } else { 0 };
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        self.parts.reach(if is_stale { Age::Stale } else { Age::Fresh }, &client.access, newest).await?;
        let (log, view) = match newest.eventual {
            true => self.parts.gate.durable_eventual(&client.access)?,
            false => (self.parts.cluster, self.parts.reader_since(&client.access, client.seen.max(base)).await?),
        };
        let (applied, vtable) = (view.applied(), vtable(&self.parts.catalog, view.versions(), &plan, client)?);
        drop(view);
        check_watched_fields(&plan, newest, self.parts.replica.versions().active(plan.record))?;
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
        let first_round = match &start {
            Start::At(place) => place.round,
            Start::Rest { base, .. } => base + 1,
            Start::Now | Start::Current => applied + 1,
        };
        let check_history =
            || self.parts.gate.agreed(&client.access)?.versions().check_history(plan.record, first_round);
        check_history()?;

        let watcher = self.parts.gate.watch(&plan, vtable, start.clone())?;
        let empty = Watched { applied: 0, log, events: Vec::new(), next: start.clone(), lagged: None };
        let mut watched = match follower.filter(|_| !client.access.is_unlimited()) {
            Some(follower) => {
                // Without a cursor, nothing was read before. After a change of the log, the client reports a lag anyway.
                let earlier = (client_log == Some(log)).then(|| self.watches.borrow().find(&follower));
                let selection = Selection { plan: plan.clone(), vtable };
                self.follow(client, (follower, earlier), selection, watcher, empty, wait).await?
            }
            None => self.collect_changes(client, None, watcher, empty, wait).await?,
        };
        if client.access.needs_majority_for(vtable) && !self.stay_readable(client, plan.record, &watched.events).await?
        {
            // The next request filters them with the new rights.
            watched = Watched { events: Vec::new(), next: start, ..watched };
        }
        // A step may have begun to write this type meanwhile.
        check_history()?;
        convert_changes(
            self.parts.gate.newest(&client.access, vtable)?.versions(),
            client,
            (&plan, vtable),
            &mut watched.events,
        )?;
        Ok(Watched { applied: self.parts.replica.applied(), ..watched })
    }

    /// Collects changes unless the rights of the user have changed, and keeps these rights for the next request.
    async fn follow(
        &self,
        client: &Client,
        (mut follower, earlier): (Follower, Option<Earlier>),
        selection: Selection,
        watcher: GuardedWatcher,
        empty: Watched,
        wait: Duration,
    ) -> Result<Watched, ServerError> {
        let token = self.clients.logins.borrow().token(client.peer);
        follower.token = follower.token.filter(|_| earlier.is_some());
        let may_differ = match earlier {
            None | Some(Earlier::Rights(_)) => false,
            Some(Earlier::NoticeLost) => true,
            // The first request after a cursor has no token, since the cursor does not show under which rights it was read.
            Some(Earlier::Unknown) => {
                follower.token.is_none()
                    || follower.token != token
                    || client.access.login_reads()
                    || client.access.scoped_type(selection.plan.record).is_some()
            }
        };
        let rights = match earlier {
            Some(Earlier::Rights(rights)) => rights,
            _ => self.current_rights(client, &selection).await?,
        };
        let mut followed = Followed { selection, rights, token: follower.token.or(token) };

        let watched = if may_differ || self.have_rights_changed(client, &mut followed).await? {
            notice(empty)
        } else {
            // The client cancels this request if it gets a new token.
            self.watches.borrow_mut().keep(Instant::now(), client.peer, &follower, followed.rights.clone());
            self.collect_changes(client, Some(&mut followed), watcher, empty, wait).await?
        };

        if watched.lagged == Watched::RIGHTS_CHANGED {
            follower.notices = follower.notices.saturating_add(1);
            followed.rights = self.current_rights(client, &followed.selection).await?;
        }
        self.watches.borrow_mut().keep(Instant::now(), client.peer, &follower, followed.rights);
        Ok(watched)
    }

    /// Returns whether the user may read these changes after all agreed writes so far.
    async fn stay_readable(
        &self,
        client: &Client,
        record: RecordId,
        events: &[PlacedChange],
    ) -> Result<bool, ServerError> {
        if events.is_empty() {
            return Ok(true);
        }
        // With this error, the watch waits for the end of the outage.
        self.parts
            .confirm()
            .await
            .map_err(|_| ServerError::Elsewhere { reason: Error::NoQuorum.to_string().into() })?;

        let access = self.current_access(client)?.current()?;
        let mut values =
            events.iter().flat_map(|event| event.before.iter().map(|(_, value)| value).chain(&event.after));
        Ok(values.all(|value| access.shown(record, Some(value.clone())).is_some()))
    }

    fn current_access(&self, client: &Client) -> Result<Access, ServerError> {
        self.clients.logins.borrow().access(Instant::now(), client.peer, client.permission)
    }

    async fn current_rights(&self, client: &Client, selection: &Selection) -> Result<WatchRights, ServerError> {
        let view = self.parts.gate.newest(&self.current_access(client)?, selection.vtable)?;
        Ok(WatchRights::new(view, selection).await)
    }

    async fn have_rights_changed(&self, client: &Client, followed: &mut Followed) -> Result<bool, ServerError> {
        let view = self.parts.gate.newest(&self.current_access(client)?, followed.selection.vtable)?;
        let token = self.clients.logins.borrow().token(client.peer);
        let has_new_token = std::mem::replace(&mut followed.token, token) != token;
        Ok(followed.rights.have_changed(view, &followed.selection, has_new_token).await)
    }

    async fn collect_changes(
        &self,
        client: &Client,
        mut followed: Option<&mut Followed>,
        mut watcher: GuardedWatcher,
        empty: Watched,
        wait: Duration,
    ) -> Result<Watched, ServerError> {
        let over = tokio::time::sleep(wait);
        tokio::pin!(over);
        let reads_current = matches!(empty.next, Start::Rest { .. });
        let mut watched = empty.clone();
        let (mut bytes, mut ends) = (0, false);
        loop {
            // Read the frontier first: then everything before it is delivered below.
            let frontier = watcher.frontier();
            let access = &self.current_access(client)?;
            let poll = |cx: &mut Context<'_>| {
                Poll::Ready(watcher.poll_next(cx, access, followed.as_mut().map(|followed| &mut followed.rights)))
            };
            match poll_fn(poll).await {
                Poll::Ready(Some(Ok(Filtered::RightsChanged))) => return Ok(notice(empty)),
                // Thousands of such changes must not stop the other requests.
                Poll::Ready(Some(Ok(Filtered::Hidden))) => tokio::task::yield_now().await,
                Poll::Ready(Some(Ok(Filtered::Shown(event)))) => {
                    watched.next = watcher.start_after(&event);
                    bytes += event.change.encoded_bytes();
                    let change = PlacedChange::new(event.place, event.round, Arc::unwrap_or_clone(event.change));
                    watched.events.push(PlacedChange { has_left: event.has_left, ..change });
                    if bytes >= ANSWER_BYTES {
                        break;
                    }
                }
                // The next request starts here and gets the error again.
                Poll::Ready(_) if !watched.events.is_empty() => break,
                Poll::Ready(Some(Err(Error::Lagged { missed }))) => {
                    watched.lagged = Some(missed);
                    watched.next = watcher.start_of_unread(access).unwrap_or(watched.next);
                    break;
                }
                Poll::Ready(Some(Err(error))) => return Err(error.into()),
                Poll::Ready(None) => return Err(stopping_error()),
                Poll::Pending => {
                    if let Some(next) = watcher
                        .start_of_unread(access)
                        .or_else(|| frontier.map(|place| next_start(&watched.next, place)))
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
                        () = tokio::time::sleep(WatchRights::INTERVAL), if followed.is_some() => {}
                        () = polled_again() => {}
                    }
                    if let Some(followed) = &mut followed {
                        // The client asks again with its new token.
                        if followed.token != self.clients.logins.borrow().token(client.peer) {
                            break;
                        }
                        if self.have_rights_changed(client, followed).await? {
                            return Ok(notice(empty));
                        }
                    }
                }
            }
        }
        Ok(watched)
    }
}

/// Returns the answer that reports a change of the rights.
fn notice(empty: Watched) -> Watched {
    Watched { lagged: Watched::RIGHTS_CHANGED, ..empty }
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
