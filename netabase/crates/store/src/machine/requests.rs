//! Outcomes of requests with an id from the caller: a repeated request is executed once, whichever client or node
//! repeats it.
//!
//! Invariants:
//! - The outcomes depend on the log alone.
//! - The outcomes of the last [`REQUESTS_MAX`] requests in log order are kept. An older request counts as a new one.
//! - An outcome is a row of the round that executed the request, so a reader that sees the writes also sees the
//!   outcome.
//!
//! Only the machine writes these rows. Readers use them to answer repeated requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::sessions::LogPosition;
use crate::Error;
use crate::command::{IdempotentRequest, Outcome, RequestId};
use crate::schema::codec;
use crate::storage::{Rows, StoreError, WriteSet, layout};

/// The most outcomes that are kept.
pub(crate) const REQUESTS_MAX: usize = 65_536;

/// The outcome of a request, with the log position at which it was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    log_position: LogPosition,
    pub outcome: Outcome,
    /// The encoded return value of the transaction closure.
    pub value: Bytes,
}

/// Returns the outcome of this request if it was executed before.
pub fn recorded(rows: &dyn Rows, id: RequestId) -> Result<Option<Recorded>, Error> {
    rows.get(&layout::request_key(id.0))?.map(|row| decode(&row)).transpose()
}

/// Without a return value, the row has the format of the time before there were return values.
fn encode(Recorded { log_position, outcome, value }: &Recorded) -> Result<Vec<u8>, Error> {
    let row = if value.is_empty() {
        codec::encode(&(log_position, outcome))
    } else {
        codec::encode(&(log_position, outcome, value))
    };
    row.map_err(|error| StoreError::Failed(format!("a request's outcome cannot be encoded: {error}")).into_error())
}

fn decode(row: &[u8]) -> Result<Recorded, Error> {
    if let Ok((log_position, outcome)) = codec::decode(row) {
        return Ok(Recorded { log_position, outcome, value: Bytes::new() });
    }
    let damaged = |error| StoreError::Damaged(format!("a request's row does not decode: {error}"));
    let (log_position, outcome, value) = codec::decode(row).map_err(damaged).map_err(StoreError::into_error)?;
    Ok(Recorded { log_position, outcome, value })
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

/// The ids of the kept outcomes in log order, in which they are discarded.
pub(super) struct Requests {
    by_place: BTreeMap<LogPosition, RequestId>,
    max: usize,
}

impl Requests {
    /// Loads the ids from the store.
    pub(super) fn load(rows: &dyn Rows, max: usize) -> Result<Requests, Error> {
        let mut by_place = BTreeMap::new();
        for row in rows.scan_prefix(&[layout::SPACE_REQUEST])? {
            let (key, value) = row?;
            let damaged = |what: &str| StoreError::Damaged(format!("a request's row {what}")).into_error();
            let id = layout::split_request_key(&key).ok_or_else(|| damaged("has an invalid key"))?;
            if by_place.insert(decode(&value)?.log_position, RequestId(id)).is_some() {
                return Err(damaged("has the same log position as another request"));
            }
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
        let recorded = Recorded { log_position, outcome, value: named.value.clone() };
        rows.put(layout::request_key(named.id.0), encode(&recorded)?.into());
        self.by_place.insert(log_position, named.id);
        while self.by_place.len() > self.max {
            let Some((_, oldest)) = self.by_place.pop_first() else { break };
            rows.remove(layout::request_key(oldest.0));
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests;
