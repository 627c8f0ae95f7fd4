//! A watch through any member: each request asks for the changes after the previous answer.
//!
//! Members keep histories of different lengths. If the current one lacks changes that another one has, the client leaves it.
//!
//! Each member numbers the changes of eventually consistent records by itself. So after a change of the member, such a watch
//! reports [`Error::Lagged`], and continues with the newest changes there.
//!
//! After a change of the token, a watch returns nothing that it has received before, until a member has checked it again.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::OwnedSemaphorePermit;

use super::ask::into_error;
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::client_message::{Follower, ServerError, TokenHash, Watch as WatchRequest, Watched};
use crate::entropy;
use crate::error::{Error, Result};
use crate::event::{Event, Start};
use crate::network::ClusterId;
use crate::read::execute::PlacedChange;
use crate::schema::{Plan, Selector};
use crate::storage::{Change, ChangePosition};
use crate::tasks::time;

/// How long a request waits at the member for a change.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How much longer its answer may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The additional pause while the rules wait for migration steps.
const MIGRATION_PAUSE: Duration = Duration::from_millis(500);

type Asking = BoxFuture<'static, Asked>;

enum Asked {
    Answered(Result<Watched>),
    /// No member answers at the moment, for example because they refuse the token, or lack a majority.
    Refused(Error),
    ShutDown,
}

/// A running watch. It does not keep the client running.
pub(crate) struct Watch {
    shared: Arc<Shared>,
    plan: Plan,
    /// Filters the changes, if a member with an older program may send those of all records (`older_member`).
    selector: Option<Box<Selector>>,
    /// The log that numbers the changes, and in which `next` is a position.
    log: ClusterId,
    next: Start,
    ready: VecDeque<Result<Event>>,
    asking: Option<Asking>,
    follower: Follower,
    /// The token of the client when `asking` began.
    token: TokenHash,
    /// Whether it waits through an outage without an error.
    is_stale: bool,
    ended: bool,
    _slot: OwnedSemaphorePermit,
}

impl Watch {
    /// Starts a watch, and waits for the first answer of a member. `log` is the log in which `start` is a position. The
    /// caller must compare it with the log of the member.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the requested changes are no longer kept; [`Error::Overloaded`] if there are too many
    /// watches.
    pub(crate) async fn begin(
        shared: Arc<Shared>,
        plan: Plan,
        log: Option<ClusterId>,
        start: Start,
        is_stale: bool,
    ) -> Result<Watch> {
        plan.check_parts()?;
        let slot = shared.permits().watch()?;
        let token = shared.token().hash();
        let follower = Follower { id: entropy::bytes(), notices: 0, token: None };
        let first = WatchRequest {
            plan: plan.clone(),
            log,
            start: start.clone(),
            wait_ms: 0,
            follower: Some(follower),
            is_stale,
        };
        let selector = own_selector(&shared, &plan)?;
        let watched = shared.read(first).await?;
        let mut watch = Watch {
            shared,
            plan,
            selector,
            log: watched.log,
            next: start,
            ready: VecDeque::new(),
            asking: None,
            follower,
            token,
            is_stale,
            ended: false,
            _slot: slot,
        };
        watch.on_answer(Ok(watched));
        Ok(watch)
    }

    /// Returns the log that numbers the last returned event.
    pub(crate) fn log(&self) -> ClusterId {
        self.log
    }

    /// Returns the position before which every change was returned; `None` while current records may be left.
    pub(crate) fn first_unread(&self) -> Option<ChangePosition> {
        match (self.ready.front(), &self.next) {
            (Some(next), _) => next.as_ref().ok()?.change_position(),
            (None, Start::At(place)) => Some(*place),
            (None, _) => None,
        }
    }

    /// Returns the next event, or `None` at the end, like a watcher on a node.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        loop {
            self.follow_token();
            let is_checked = self.follower.token == Some(self.token);
            if is_checked && let Some(next) = self.ready.pop_front() {
                return Poll::Ready(Some(next));
            }
            if self.ended {
                return Poll::Ready(None);
            }
            let asking = self.asking.get_or_insert_with(|| {
                let wait_ms = if is_checked { WAIT_MAX.as_millis() as u32 } else { 0 };
                let watch = WatchRequest {
                    plan: self.plan.clone(),
                    log: Some(self.log),
                    start: self.next.clone(),
                    wait_ms,
                    follower: Some(self.follower),
                    is_stale: self.is_stale,
                };
                Box::pin(ask(Arc::clone(&self.shared), watch))
            });
            let answer = ready!(asking.as_mut().poll(cx));
            self.asking = None;
            let reads_current = self.first_unread().is_none();
            match answer {
                Asked::Answered(answer) => self.on_answer(answer),
                Asked::Refused(error) => return Poll::Ready(Some(Err(error))),
                Asked::ShutDown => self.ended = true,
            }
            // A reader of the current records stops here. If it took the first change, a new token could not discard that.
            if reads_current && self.first_unread().is_some() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }

    /// If the client has a new token, discards the unread changes, so that the next request gets them again.
    fn follow_token(&mut self) {
        let token = self.shared.token().hash();
        if self.ended || std::mem::replace(&mut self.token, token) == token {
            return;
        }
        self.asking = None;
        while let Some(place) = self.ready.back().and_then(|last| last.as_ref().ok()?.change_position()) {
            self.ready.pop_back();
            self.next = Start::At(place);
        }
    }

    fn on_answer(&mut self, answer: Result<Watched>) {
        // Current records can be left from before a change of the token. They stay if the rights are the same.
        if !answer.as_ref().is_ok_and(|watched| watched.lagged.is_none() && watched.log == self.log) {
            self.ready.retain(Result::is_err);
        }
        self.follower.token = Some(self.token);

        match answer {
            Ok(Watched { applied, log, events, next, lagged }) => {
                self.shared.raise_seen_round(applied);
                self.follower.notices += u64::from(lagged == Watched::RIGHTS_CHANGED);
                if std::mem::replace(&mut self.log, log) != log {
                    self.ready.push_back(Err(Error::Lagged { missed: 0 }));
                }
                self.ready.extend(lagged.map(|missed| Err(Error::Lagged { missed })));
                for change in events {
                    let event = self.event(change);
                    if let Some(event) = self.selected(event) {
                        self.ready.push_back(Ok(event));
                    }
                }
                self.next = next;
            }
            // The reader was too slow, or no member was available for too long.
            Err(Error::Compacted { oldest }) => {
                let from = match &self.next {
                    Start::At(place) => place.round,
                    _ => oldest,
                };
                self.next = Start::At(ChangePosition::start_of(oldest));
                self.ready.push_back(Err(Error::Lagged { missed: oldest.saturating_sub(from).max(1) }));
            }
            Err(error) => {
                self.ready.push_back(Err(error));
                self.ended = true;
            }
        }
    }

    /// Returns the part of an event that the watch selects.
    fn selected(&self, event: Event) -> Option<Event> {
        let Some(selector) = &self.selector else { return Some(event) };
        let change = &event.change;
        let is_selected = change.values().any(|value| matches!(selector.position(&change.key, value), Ok(Some(_))));
        is_selected.then(|| event.within(selector))
    }

    fn event(&self, change: PlacedChange) -> Event {
        let PlacedChange { place, round, key, before, after, has_left } = change;
        Event { place, round, change: Arc::new(Change { record: self.plan.record, key, before, after }), has_left }
    }
}

/// Returns `None` if each member can filter the changes.
fn own_selector(shared: &Shared, plan: &Plan) -> Result<Option<Box<Selector>>> {
    let may_be_newer = plan.version.is_some() && shared.active(plan.record) < plan.version;
    let vtable = shared.catalog().record(plan.record).filter(|vtable| may_be_newer && vtable.before.is_some());
    vtable.map(|vtable| Selector::new(plan, vtable).map(Box::new)).transpose()
}

/// Asks one member after the other. Only a stale watch does that for as long as an outage takes.
async fn ask(shared: Arc<Shared>, watch: WatchRequest) -> Asked {
    let began = time::now();
    let mut lacking = Vec::new();
    loop {
        let member = match time::timeout(shared.timeout(), shared.member()).await {
            Ok(Ok(member)) => member,
            Ok(Err(Error::ShutDown)) => return Asked::ShutDown,
            Ok(Err(error)) => return Asked::Answered(Err(error)),
            Err(_) => match shared.submitter().unavailable_error() {
                Some(error @ Error::NotAuthorized { .. }) => return Asked::Refused(error),
                _ if watch.is_stale => continue,
                _ => return Asked::Refused(Error::NoQuorum),
            },
        };
        let answer = shared.ask(member, watch.clone(), WAIT_MAX + ANSWER_TIMEOUT).await;
        if lacks_changes(&answer) && !lacking.contains(&member.peer) {
            lacking.push(member.peer);
            if is_kept_elsewhere(&shared, &watch, &lacking).await {
                shared.connection().leave(member);
                continue;
            }
        }

        match answer {
            Ok(watched) => return Asked::Answered(Ok(watched)),
            Err(failure) if shared.is_retryable(member, &failure) => {}
            Err(RequestFailure::ServerError(ServerError::Overloaded { .. })) => {}
            Err(RequestFailure::ServerError(ServerError::MigrationPending { .. })) => {
                time::sleep(MIGRATION_PAUSE).await
            }
            Err(failure) => {
                return match into_error(failure) {
                    Error::NoQuorum => {
                        // A leader without a majority refuses at once.
                        time::sleep_until(began + shared.timeout()).await;
                        Asked::Refused(Error::NoQuorum)
                    }
                    error => Asked::Answered(Err(error)),
                };
            }
        }
        time::sleep(RETRY_DELAY).await;
    }
}

fn lacks_changes(answer: &Result<Watched, RequestFailure>) -> bool {
    match answer {
        Ok(watched) => watched.lagged.is_some() && watched.lagged != Watched::RIGHTS_CHANGED,
        Err(failure) => matches!(failure, RequestFailure::ServerError(ServerError::Compacted { .. })),
    }
}

/// Returns whether another member can continue the watch. A move without need would interrupt the other calls of the client.
async fn is_kept_elsewhere(shared: &Shared, watch: &WatchRequest, lacking: &[PeerId]) -> bool {
    if watch.log != Some(shared.target().cluster) {
        return false;
    }

    let request = &WatchRequest { wait_ms: 0, follower: None, ..watch.clone() };
    let has_changes = |peer| async move {
        // The history of a member without a leader may only be older.
        shared.greet_peer(peer, ANSWER_TIMEOUT).await.is_ok_and(|welcome| welcome.leader.is_some())
            && shared.ask_peer(peer, request.clone(), None, ANSWER_TIMEOUT).await.is_ok_and(|it| it.lagged.is_none())
    };
    let mut others = shared.connection().members();
    others.retain(|peer| !lacking.contains(peer) && shared.network().is_connected(*peer));
    FuturesUnordered::from_iter(others.into_iter().map(has_changes)).any(std::future::ready).await
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("next", &self.next).field("ready", &self.ready.len()).finish_non_exhaustive()
    }
}
