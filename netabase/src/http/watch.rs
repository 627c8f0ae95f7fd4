//! Watches as server-sent events.
//!
//! ```text
//! record … ─▶ ready (id) ─▶ change (id) … ─▶ problem, and the end
//! ```
//! Invariants:
//! - An id is a cursor after everything that was sent. Current records have none, so a client that loses its connection before
//!   `ready` starts again.
//! - An event is made when the connection can take it, so a slow client costs little memory here.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::problem::Problem;
use super::request::{Call, WatchCall};
use crate::command::OwnerId;
use crate::error::Error;
use crate::handle::{CallerChanges, Cursor};
use crate::sync::lock;

const WATCHES_MAX: usize = 1_024;
/// So that one user cannot take all of them.
const WATCHES_OF_USER_MAX: usize = 256;
/// How often the token is checked again.
const LOGIN_INTERVAL: Duration = Duration::from_secs(1);
/// A quiet watch sends its cursor after this time. That keeps proxies from closing it, and the cursor among the kept changes.
const QUIET_MAX: Duration = Duration::from_secs(15);

/// The user of each watch, which that watch keeps alive.
#[derive(Default)]
pub(super) struct OpenWatches(Mutex<Vec<Weak<Option<OwnerId>>>>);

impl OpenWatches {
    fn open(&self, call: &Call) -> Result<Arc<Option<OwnerId>>, Problem> {
        let user = Arc::new(call.caller.user());
        let mut open = lock(&self.0);
        open.retain(|watch| watch.strong_count() > 0);
        let of_user = open.iter().filter_map(Weak::upgrade).filter(|other| *other == user).count();
        if open.len() >= WATCHES_MAX || (of_user >= WATCHES_OF_USER_MAX && user.is_some()) {
            let detail =
                format!("a server has at most {WATCHES_MAX} watches, and a user {WATCHES_OF_USER_MAX}: close some");
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail));
        }
        open.push(Arc::downgrade(&user));
        Ok(user)
    }
}

struct Watch {
    call: Call,
    changes: CallerChanges,
    is_ready: bool,
    next_login: Instant,
    _permit: Arc<Option<OwnerId>>,
}

pub(super) async fn watch(WatchCall(mut call): WatchCall) -> Result<Response, Problem> {
    let permit = call.api.watches.open(&call)?;
    let changes = start(&mut call).await?;
    let watch = Watch { call, changes, is_ready: false, next_login: Instant::now() + LOGIN_INTERVAL, _permit: permit };

    let events = stream::unfold(Some(watch), |watch| async {
        let mut watch = watch?;
        let (event, watch) = match watch.next().await {
            Ok(event) => (event, Some(watch)),
            Err(problem) => (Event::default().event("problem").data(problem.to_json().to_string()), None),
        };
        Some((Ok::<_, Infallible>(event), watch))
    });
    // Without this header, nginx collects the events until its buffer is full.
    Ok(([("x-accel-buffering", "no")], Sse::new(events)).into_response())
}

/// Starts the watch on the first handle that has room for it.
async fn start(call: &mut Call) -> Result<CallerChanges, Problem> {
    let after = call.header("last-event-id").filter(|id| !id.is_empty()).map(|id| id.parse::<Cursor>()).transpose();
    let after = after.map_err(|_| Problem::invalid("`Last-Event-ID` must be the id of an event, unchanged"))?;
    let is_stale = call.take_flag("stale")?;
    let with_current = call.take_flag("current")?;
    let query = call.query()?;

    let mut caller = &call.caller;
    // Only a node has users of the rules, and it has room for all watches.
    let mut further = call.api.further_clients.iter().filter(|_| call.caller.rules().is_none());
    loop {
        let reader = if is_stale {
            caller.stale()
        } else {
            caller.catch_up(&call.record_type).await?;
            caller.clone()
        };
        match (reader.watch(&call.record_type, &query, after, with_current).await, further.next()) {
            (Err(Error::Overloaded { .. }), Some(next)) => caller = next,
            (changes, _) => return Ok(changes?),
        }
    }
}

impl Watch {
    async fn next(&mut self) -> Result<Event, Problem> {
        let quiet_until = Instant::now() + QUIET_MAX;
        loop {
            if Instant::now() >= self.next_login {
                self.call.renew().await?;
                self.next_login = Instant::now() + LOGIN_INTERVAL;
            }
            self.changes.check_rights(&self.call.caller).await?;

            let next_check = self.next_login.min(Instant::now() + CallerChanges::RIGHTS_INTERVAL);
            tokio::select! {
                biased;
                () = sleep_until(next_check) => {}
                event = self.next_data() => return event,
            }
            if Instant::now() >= quiet_until {
                return Ok(self.with_cursor(Event::default().event("quiet").data("{}")));
            }
        }
    }

    /// Cancel safe.
    async fn next_data(&mut self) -> Result<Event, Problem> {
        let event = |name| Event::default().event(name);
        if self.is_ready {
            let change = self.changes.next(&self.call.caller).await?;
            let mut data = json!({"key": change.key, "record": change.record, "previous": change.previous});
            if change.has_left {
                data["has_left"] = true.into();
            }
            return Ok(event("change").id(change.cursor.to_string()).data(data.to_string()));
        }
        if let Some(record) = self.changes.next_current(&self.call.caller).await? {
            return Ok(event("record").data(record.to_string()));
        }
        self.is_ready = true;
        Ok(self.with_cursor(event("ready").data("{}")))
    }

    fn with_cursor(&self, event: Event) -> Event {
        match self.changes.cursor().filter(|_| self.is_ready) {
            Some(cursor) => event.id(cursor.to_string()),
            None => event,
        }
    }
}
