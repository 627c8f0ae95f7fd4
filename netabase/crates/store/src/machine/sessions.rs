//! Sessions: they ensure that a command that is proposed twice is applied once.
//!
//! A session keeps the outcome of each of its writes, starting with the lowest one whose outcome is still awaited.
//!
//! Invariants:
//! - Sessions depend on the log alone: no clock and no unordered map.
//! - Everything is bounded. If a bound is exceeded, the session that was least recently used in log order is closed. A user
//!   with more than a share loses one first.
//! - A write is checked against its own floor before the session's floor, so every copy of it gets the same decision.
//!
//! Sessions are kept in memory. A flush writes one row per changed session. Only the machine calls this module.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::fair_queue::FairQueue;
use crate::Error;
use crate::command::{Outcome, RESULTS_MIB_MAX, Refusal, SessionId, UserTag};
use crate::schema::codec;
use crate::storage::{Rows, StoreError, layout};

/// The most open sessions. When there is one more, the least recently used one is closed.
pub(crate) const SESSIONS_MAX: usize = 65_536;
/// How many sessions of others one user can displace.
const SESSIONS_SHARE: usize = SESSIONS_MAX / 16;
/// The share of a user while the outcomes fill their memory. This many sessions can take a quarter of it.
const FULL_SESSIONS_SHARE: usize = 64;

/// The most writes of one session with awaited outcomes: the number of a write must be less than its floor plus this.
pub(crate) const OUTSTANDING_MAX: u64 = 1_024;

/// The most memory for all recorded outcomes. Beyond it, the least recently used sessions are closed.
const OUTCOMES_BYTES_MAX: usize = 64 << 20;

/// The approximate size of an outcome without its reason. All nodes must use the same value: it decides which sessions
/// are closed.
const OUTCOME_BYTES: usize = 48;

/// The answer to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteReply {
    /// It was applied or refused, either now or when an earlier copy arrived.
    Done(Outcome),
    /// The session was closed or never existed. An earlier copy of the write may have been applied.
    SessionGone,
    /// The number is below the session's floor: the client had received the outcome, and it was discarded.
    Stale,
    /// The number is `OUTSTANDING_MAX` or more above the write's own floor. No copy of the write is ever applied.
    TooFarAhead,
}

/// A position in the log: a round, and the index of a command in its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct LogPosition {
    pub(super) round: u64,
    pub(super) position: u32,
}

/// One open session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Session {
    /// The position of its last use, which is unique among the sessions.
    used: LogPosition,
    /// Outcomes below this number are discarded. It never decreases.
    floor: u64,
    outcomes: BTreeMap<u64, Outcome>,
}

/// The bounds on sessions, outcomes and request ids. They are the same on every node; only tests use smaller ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionLimits {
    pub(super) sessions_max: usize,
    pub(super) outcomes_bytes_max: usize,
    /// Below protocol level 7.
    pub(super) requests_max: usize,
    /// For the results of the trusted handles, and again for those of all users.
    pub(super) result_bytes_max: u64,
}

impl Default for SessionLimits {
    fn default() -> Self {
        SessionLimits {
            sessions_max: SESSIONS_MAX,
            outcomes_bytes_max: OUTCOMES_BYTES_MAX,
            requests_max: super::requests::REQUESTS_MAX,
            result_bytes_max: (RESULTS_MIB_MAX as u64) << 20,
        }
    }
}

/// Whether a write must be executed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Execute,
    CommandAnswer(WriteReply),
}

/// All open sessions.
///
/// Each session is in an `Arc`, so that a flush or a hash can capture all of them cheaply. A session that changes
/// meanwhile is copied once.
#[derive(Default)]
pub(super) struct Sessions {
    open: BTreeMap<SessionId, Arc<Session>>,
    by_use: FairQueue<LogPosition, SessionId>,
    outcomes_bytes: usize,
    /// Sessions that differ from their rows in the store.
    dirty: BTreeSet<SessionId>,
    limits: SessionLimits,
}

/// A session as of one round. `None` if it was closed.
pub(super) type CapturedSession = (SessionId, Option<Arc<Session>>);

impl Sessions {
    /// Loads the sessions from the store.
    pub(super) fn load(rows: &dyn Rows, limits: SessionLimits) -> Result<Sessions, Error> {
        let mut sessions = Sessions { limits, ..Sessions::default() };
        for row in rows.scan_prefix(&[layout::SPACE_SESSION])? {
            let (key, value) = row?;
            let damaged = |what: &str| StoreError::Damaged(format!("a session's row {what}")).into_error();
            let (round, position) = layout::split_session_key(&key).ok_or_else(|| damaged("has an invalid key"))?;
            let session: Session =
                codec::decode(&value).map_err(|error| damaged(&format!("does not decode: {error}")))?;
            let id = SessionId { round, position };
            if !sessions.by_use.insert(session.used, id, id.user()) {
                return Err(damaged("has the same last use as another session"));
            }
            sessions.outcomes_bytes += session.outcomes.values().map(outcome_bytes).sum::<usize>();
            sessions.open.insert(id, Arc::new(session));
        }
        Ok(sessions)
    }

    /// Opens a session. Its id is the log position of the command that opens it.
    pub(super) fn open(&mut self, log_position: LogPosition) -> SessionId {
        self.insert(SessionId { round: log_position.round, position: log_position.position }, log_position)
    }

    /// Opens a session that only the sender of the nonce can name.
    pub(super) fn open_secret(
        &mut self,
        log_position: LogPosition,
        nonce: [u8; 16],
        user: Option<UserTag>,
    ) -> SessionId {
        let id = SessionId { round: log_position.round, position: log_position.position }.into_secret(nonce, user);
        // A client can search for two nonces that give the same id.
        self.close(id);
        self.insert(id, log_position)
    }

    fn insert(&mut self, id: SessionId, log_position: LogPosition) -> SessionId {
        while self.open.len() >= self.limits.sessions_max {
            self.end_least_recently_used(SESSIONS_SHARE);
        }
        self.open.insert(id, Arc::new(Session { used: log_position, floor: 0, outcomes: BTreeMap::new() }));
        self.by_use.insert(log_position, id, id.user());
        self.dirty.insert(id);
        id
    }

    /// Closes a session. Does nothing if it is not open.
    pub(super) fn close(&mut self, id: SessionId) {
        if let Some(session) = self.open.remove(&id) {
            self.by_use.remove(session.used);
            self.outcomes_bytes -= session.outcomes.values().map(outcome_bytes).sum::<usize>();
            self.dirty.insert(id);
        }
    }

    /// Decides whether a write at `log_position` is executed, and discards the outcomes below its floor.
    pub(super) fn admit(&mut self, id: SessionId, number: u64, floor: u64, log_position: LogPosition) -> Admission {
        let Some(session) = self.open.get_mut(&id) else {
            return Admission::CommandAnswer(WriteReply::SessionGone);
        };
        let session = Arc::make_mut(session);
        self.by_use.remove(session.used);
        session.used = log_position;
        self.by_use.insert(log_position, id, id.user());
        self.dirty.insert(id);

        session.floor = session.floor.max(floor);
        while let Some(lowest) = session.outcomes.first_entry().filter(|lowest| *lowest.key() < session.floor) {
            self.outcomes_bytes -= outcome_bytes(&lowest.remove());
        }
        if number < session.floor {
            return Admission::CommandAnswer(WriteReply::Stale);
        }
        // Use the write's own floor: with the session's floor, a later copy could be accepted after this one was
        // refused.
        if number - floor >= OUTSTANDING_MAX {
            return Admission::CommandAnswer(WriteReply::TooFarAhead);
        }
        match session.outcomes.get(&number) {
            Some(outcome) => Admission::CommandAnswer(WriteReply::Done(outcome.clone())),
            None => Admission::Execute,
        }
    }

    /// Whether the session still has the outcome of this write.
    pub(super) fn has_outcome(&self, id: SessionId, number: u64) -> bool {
        self.open.get(&id).is_some_and(|session| session.outcomes.contains_key(&number))
    }

    /// Records the outcome of a write that was just admitted.
    pub(super) fn record(&mut self, id: SessionId, number: u64, outcome: Outcome) {
        let Some(session) = self.open.get_mut(&id) else {
            return;
        };
        self.outcomes_bytes += outcome_bytes(&outcome);
        Arc::make_mut(session).outcomes.insert(number, outcome);
        // This never closes the current session: it is the most recently used one, and alone it stays far below the
        // bound.
        while self.outcomes_bytes > self.limits.outcomes_bytes_max && self.open.len() > 1 {
            self.end_least_recently_used(FULL_SESSIONS_SHARE);
        }
    }

    fn end_least_recently_used(&mut self, share: usize) {
        if let Some(id) = self.by_use.pop(share) {
            self.close(id);
        }
    }

    /// Returns the sessions that changed since the last call, in their current state.
    pub(super) fn take_dirty(&mut self) -> Vec<CapturedSession> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.into_iter().map(|id| (id, self.open.get(&id).cloned())).collect()
    }

    /// Returns all sessions in their current state, sorted by id.
    pub(super) fn capture(&self) -> Vec<CapturedSession> {
        self.open.iter().map(|(id, session)| (*id, Some(Arc::clone(session)))).collect()
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions")
            .field("open", &self.open.len())
            .field("outcomes_bytes", &self.outcomes_bytes)
            .field("dirty", &self.dirty.len())
            .finish_non_exhaustive()
    }
}

/// Returns the row of a session. It has the same bytes on every node.
pub(super) fn row(captured: &CapturedSession) -> Result<(Bytes, Option<Bytes>), Error> {
    let (id, session) = captured;
    let value = match session {
        Some(session) => Some(
            codec::encode(&**session)
                .map_err(|error| StoreError::Failed(format!("a session cannot be encoded: {error}")).into_error())?
                .into(),
        ),
        None => None,
    };
    Ok((layout::session_key(id.round, id.position), value))
}

/// Returns the session without the reasons of its outcomes, whose text may differ between programs.
pub(super) fn without_reasons((id, session): &CapturedSession) -> CapturedSession {
    let has_reason = |outcome: &Outcome| outcome.as_ref().is_err_and(|refusal| refusal.reason_bytes() > 0);
    let mut session = session.clone();
    if let Some(session) = &mut session
        && session.outcomes.values().any(has_reason)
    {
        let outcomes = Arc::make_mut(session).outcomes.values_mut();
        outcomes.filter_map(|outcome| outcome.as_mut().err()).for_each(Refusal::clear_reason);
    }
    (*id, session)
}

fn outcome_bytes(outcome: &Outcome) -> usize {
    OUTCOME_BYTES + outcome.as_ref().err().map_or(0, |refusal| refusal.reason_bytes())
}

#[cfg(test)]
mod tests;
