//! Outcomes of requests with an id from the caller: a repeated request is executed once, whichever client or node
//! repeats it.
//!
//! Invariants:
//! - The outcomes depend on the log alone.
//! - The outcomes of the last [`REQUESTS_MAX`] requests in log order are kept. An older request counts as a new one. A user with
//!   more than a share loses one first.
//! - Each named user has ids of its own, and so have all trusted handles together.
//! - If the rules cannot name their users, a known id with another token and another client is refused. Executing it could repeat the
//!   write of a user whose token was renewed, and answering it could reveal the result to a stranger.
//! - A known id with another [`Call`] is refused. An outcome or a request from below protocol level 5 has none, and matches each.
//! - An outcome is a row of the round that executed the request, so a reader that sees the writes also sees the
//!   outcome.
//!
//! Only the machine writes these rows. Readers use them to answer repeated requests.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::fair_queue::FairQueue;
use super::sessions::LogPosition;
use crate::Error;
use crate::command::{
    Applied, Call, IdempotentRequest, Login, Outcome, OwnerId, Refusal, RequestId, RequestOwner, UserTag,
};
use crate::schema::codec;
use crate::storage::{Rows, StoreError, WriteSet, layout};

/// The most outcomes that are kept.
pub(crate) const REQUESTS_MAX: usize = 65_536;
/// How many outcomes of others one user can displace.
const REQUESTS_SHARE: usize = REQUESTS_MAX / 16;

/// The outcome of a request, with the log position at which it was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    log_position: LogPosition,
    pub outcome: Outcome,
    /// The encoded return value of the transaction closure.
    pub value: Bytes,
    /// No client gets it.
    #[serde(skip)]
    owner: RequestOwner,
    #[serde(skip)]
    call: Option<Call>,
}

impl Recorded {
    /// Returns what a later call under the same id gets.
    #[must_use]
    pub fn for_call(self, call: Option<Call>) -> Recorded {
        let Some(call) = call else { return self };
        if self.call.is_some_and(|first| !call.repeats(first)) {
            return self.refused(Refusal::OtherCall);
        }
        Recorded { outcome: self.outcome.map(|applied| Applied { is_repetition: true, ..applied }), ..self }
    }

    fn refused(self, refusal: Refusal) -> Recorded {
        Recorded { outcome: Err(refusal), value: Bytes::new(), call: None, ..self }
    }

    fn user(&self) -> Option<UserTag> {
        self.owner.login().map(|login| login.user.tag())
    }
}

/// Returns the outcome of this request if its owner has made it before.
pub fn recorded(rows: &dyn Rows, id: RequestId, owner: RequestOwner) -> Result<Option<Recorded>, Error> {
    for stored_id in stored_ids(id, owner) {
        let Some(row) = rows.get(&layout::request_key(stored_id.0))? else { continue };
        let recorded = decode(&row)?;
        // Anybody can compute the stored id of another owner, and send it as its own id.
        if stored_id == id && recorded.owner != RequestOwner::Unknown {
            continue;
        }

        let is_same = |(first, now): (Login, Login)| {
            first.user == now.user || first.token == now.token || first.client == now.client
        };
        if recorded.owner.login().zip(owner.login()).is_none_or(is_same) {
            return Ok(Some(recorded));
        }
        return Ok(Some(recorded.refused(Refusal::OtherToken)));
    }
    Ok(None)
}

/// Returns the ids under which a request may be stored. A new one gets the first. The others come from the time before the rules
/// named their users, and before protocol level 4.
fn stored_ids(id: RequestId, owner: RequestOwner) -> Vec<RequestId> {
    let within = |kind, user: &[u8]| RequestId(OwnerId::of(kind, &[user, &id.0].concat()).0);
    match owner {
        RequestOwner::Unknown => vec![id],
        RequestOwner::Trusted => vec![within("trusted request", &[]), id],
        RequestOwner::User(login) if login.user == login.token => vec![within("request", &[]), id],
        RequestOwner::User(login) => vec![within("request", &login.user.0), within("request", &[]), id],
    }
}

/// Without a return value, the row has the format of the time before there were return values. The same holds for the owner and the call.
fn encode(Recorded { log_position, outcome, value, owner, call }: &Recorded) -> Result<Vec<u8>, Error> {
    let row = match (owner, call) {
        (_, Some(call)) => codec::encode(&(log_position, outcome, value, owner.login(), call)),
        (RequestOwner::Unknown, None) if value.is_empty() => codec::encode(&(log_position, outcome)),
        (RequestOwner::Unknown, None) => codec::encode(&(log_position, outcome, value)),
        _ => codec::encode(&(log_position, outcome, value, owner.login())),
    };
    row.map_err(|error| StoreError::Failed(format!("a request's outcome cannot be encoded: {error}")).into_error())
}

fn decode(row: &[u8]) -> Result<Recorded, Error> {
    if let Ok((log_position, outcome, value, login, call)) = codec::decode(row) {
        return Ok(Recorded { log_position, outcome, value, owner: RequestOwner::of(login), call: Some(call) });
    }
    if let Ok((log_position, outcome, value, login)) = codec::decode(row) {
        return Ok(Recorded { log_position, outcome, value, owner: RequestOwner::of(login), call: None });
    }
    let owner = RequestOwner::Unknown;
    if let Ok((log_position, outcome)) = codec::decode(row) {
        return Ok(Recorded { log_position, outcome, value: Bytes::new(), owner, call: None });
    }
    let damaged = |error| StoreError::Damaged(format!("a request's row does not decode: {error}"));
    let (log_position, outcome, value) = codec::decode(row).map_err(damaged).map_err(StoreError::into_error)?;
    Ok(Recorded { log_position, outcome, value, owner, call: None })
}

/// Returns the row of a request without the reason of its outcome, whose text may differ between programs.
pub(super) fn without_reason(row: Bytes) -> Result<Bytes, Error> {
    let mut recorded = decode(&row)?;
    match &mut recorded.outcome {
        Ok(_) => Ok(row),
        Err(refusal) => {
            refusal.clear_reason();
            encode(&recorded).map(Bytes::from)
        }
    }
}

/// Returns the rows that erase the returned values, which may be whole records. A repetition is still not executed.
pub(super) fn without_values(rows: &dyn Rows) -> Result<WriteSet, Error> {
    let mut erased = WriteSet::default();
    for row in rows.scan_prefix(&[layout::SPACE_REQUEST])? {
        let (key, row) = row?;
        let recorded = decode(&row)?;
        // One byte says whether an update has found its record.
        if recorded.value.len() > 1 {
            erased.put(key, encode(&Recorded { value: Bytes::new(), ..recorded })?.into());
        }
    }
    Ok(erased)
}

/// The ids of the kept outcomes in log order, in which they are discarded.
pub(super) struct Requests {
    /// The requests of a group have the same position.
    by_place: FairQueue<(LogPosition, RequestId), RequestId>,
    max: usize,
}

impl Requests {
    /// Loads the ids from the store.
    pub(super) fn load(rows: &dyn Rows, max: usize) -> Result<Requests, Error> {
        let mut by_place = FairQueue::default();
        for row in rows.scan_prefix(&[layout::SPACE_REQUEST])? {
            let (key, value) = row?;
            let damaged = |what: &str| StoreError::Damaged(format!("a request's row {what}")).into_error();
            let id = layout::split_request_key(&key).ok_or_else(|| damaged("has an invalid key"))?;
            let recorded = decode(&value)?;
            by_place.insert((recorded.log_position, RequestId(id)), RequestId(id), recorded.user());
        }
        Ok(Requests { by_place, max })
    }

    /// Returns the rows that record the outcome of a new request and discard the oldest outcomes beyond the bound.
    pub(super) fn record(
        &mut self,
        named: &IdempotentRequest,
        log_position: LogPosition,
        outcome: Outcome,
    ) -> Result<WriteSet, Error> {
        let mut rows = WriteSet::default();
        let recorded =
            Recorded { log_position, outcome, value: named.value.clone(), owner: named.owner, call: named.call };
        let id = stored_ids(named.id, named.owner)[0];
        rows.put(layout::request_key(id.0), encode(&recorded)?.into());
        self.by_place.insert((log_position, id), id, recorded.user());
        while self.by_place.len() > self.max {
            let Some(oldest) = self.by_place.pop(REQUESTS_SHARE) else { break };
            rows.remove(layout::request_key(oldest.0));
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests;
