//! The row of one request, and the answer that it gives to a later call.
//!
//! ```text
//! level 7:  [0xff]codec(position, outcome, value, Option<Login>, Option<Call>)
//! before:   codec(position, outcome[, value[, Option<Login>[, CallKind, Option<Fingerprint>]]])
//! ```
//! No number begins with 0xff in the codec, so that byte tells the two apart.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::command::{Applied, Call, CallHashes, Login, Outcome, OwnerId, Refusal, RequestId, RequestOwner};
use crate::machine::sessions::LogPosition;
use crate::schema::codec;
use crate::storage::{Rows, StoreError, layout};

const COUNTED_ROW: u8 = 0xff;

/// The outcome of a request, with the log position at which it was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    pub(super) log_position: LogPosition,
    pub outcome: Outcome,
    /// The encoded return value of the transaction closure.
    pub value: Bytes,
    /// No client gets it.
    #[serde(skip)]
    pub(super) owner: RequestOwner,
    #[serde(skip)]
    pub(super) call: Option<Call>,
    /// Whether it counts for the space of its owner, as all rows of protocol level 7 do.
    #[serde(skip)]
    pub(super) is_counted: bool,
}

impl Recorded {
    /// Returns what a later call under the same id gets.
    #[must_use]
    pub fn for_call(self, call: Option<Call>) -> Recorded {
        let Some(call) = call else { return self };
        if self.call.is_some_and(|first| !call.repeats(first)) {
            let refusal = match self.outcome {
                Ok(first) => Refusal::ReusedId { first },
                Err(_) => Refusal::OtherCall,
            };
            return self.refused(refusal);
        }
        Recorded { outcome: self.outcome.map(|applied| Applied { is_repetition: true, ..applied }), ..self }
    }

    fn refused(self, refusal: Refusal) -> Recorded {
        Recorded { outcome: Err(refusal), value: Bytes::new(), call: None, ..self }
    }

    pub(super) fn encode(&self) -> Result<Bytes, Error> {
        let Recorded { log_position, outcome, value, owner, call, is_counted } = self;
        let login = owner.login();
        let row = match (owner, call) {
            _ if *is_counted => codec::encode(&(COUNTED_ROW, log_position, outcome, value, login, call)),
            (_, Some(call)) => {
                codec::encode(&(log_position, outcome, value, login, call.kind, call.hashes.fingerprint))
            }
            (RequestOwner::Unknown, None) if value.is_empty() => codec::encode(&(log_position, outcome)),
            (RequestOwner::Unknown, None) => codec::encode(&(log_position, outcome, value)),
            _ => codec::encode(&(log_position, outcome, value, login)),
        };
        let failed = |error| StoreError::Failed(format!("a request's outcome cannot be encoded: {error}")).into_error();
        row.map(Bytes::from).map_err(failed)
    }

    pub(super) fn decode(row: &[u8]) -> Result<Recorded, Error> {
        let damaged = |error| StoreError::Damaged(format!("a request's row does not decode: {error}")).into_error();
        if let [COUNTED_ROW, rest @ ..] = row {
            let (log_position, outcome, value, login, call) = codec::decode(rest).map_err(damaged)?;
            return Ok(Recorded {
                log_position,
                outcome,
                value,
                owner: RequestOwner::of(login),
                call,
                is_counted: true,
            });
        }

        let uncounted = |log_position, outcome, value, owner, call| {
            Ok(Recorded { log_position, outcome, value, owner, call, is_counted: false })
        };
        if let Ok((log_position, outcome, value, login, kind, fingerprint)) = codec::decode(row) {
            let call = Call { kind, hashes: CallHashes { fingerprint, arguments: None } };
            return uncounted(log_position, outcome, value, RequestOwner::of(login), Some(call));
        }
        if let Ok((log_position, outcome, value, login)) = codec::decode(row) {
            return uncounted(log_position, outcome, value, RequestOwner::of(login), None);
        }
        if let Ok((log_position, outcome)) = codec::decode(row) {
            return uncounted(log_position, outcome, Bytes::new(), RequestOwner::Unknown, None);
        }
        let (log_position, outcome, value) = codec::decode(row).map_err(damaged)?;
        uncounted(log_position, outcome, value, RequestOwner::Unknown, None)
    }
}

/// Returns the outcome of this request if its owner has made it before.
pub fn recorded(rows: &dyn Rows, id: RequestId, owner: RequestOwner) -> Result<Option<Recorded>, Error> {
    for stored_id in stored_ids(id, owner) {
        let Some(row) = rows.get(&layout::request_key(stored_id.0))? else { continue };
        let recorded = Recorded::decode(&row)?;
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
pub(super) fn stored_ids(id: RequestId, owner: RequestOwner) -> Vec<RequestId> {
    let within = |kind, user: &[u8]| RequestId(OwnerId::of(kind, &[user, &id.0].concat()).0);
    match owner {
        RequestOwner::Unknown => vec![id],
        RequestOwner::Trusted => vec![within("trusted request", &[]), id],
        RequestOwner::User(login) if login.user == login.token => vec![within("request", &[]), id],
        RequestOwner::User(login) => vec![within("request", &login.user.0), within("request", &[]), id],
    }
}

/// Returns the rows after the one with this stored id, or all of them, each with its stored id.
pub(super) fn rows_after(
    rows: &dyn Rows,
    after: Option<RequestId>,
) -> Result<impl Iterator<Item = Result<(RequestId, Recorded), Error>>, Error> {
    let first = match after {
        Some(id) => layout::request_key(id.0),
        None => Bytes::from_static(&[layout::SPACE_REQUEST]),
    };
    let end = [layout::SPACE_REQUEST + 1];
    let scan = rows.scan(Bound::Excluded(&first[..]), Bound::Excluded(&end[..]), false)?;

    Ok(scan.map(|row| {
        let (key, row) = row?;
        let damaged = || StoreError::Damaged("a request's row has an invalid key".to_owned()).into_error();
        let id = layout::split_request_key(&key).ok_or_else(damaged)?;
        Ok((RequestId(id), Recorded::decode(&row)?))
    }))
}

/// Returns the row of a request without the reason of its outcome, whose text may differ between programs.
pub(in crate::machine) fn without_reason(row: Bytes) -> Result<Bytes, Error> {
    let mut recorded = Recorded::decode(&row)?;
    match &mut recorded.outcome {
        Ok(_) => Ok(row),
        Err(refusal) => {
            refusal.clear_reason();
            recorded.encode()
        }
    }
}
