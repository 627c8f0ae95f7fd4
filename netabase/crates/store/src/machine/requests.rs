//! Outcomes of requests with an id from the caller: a repeated request is executed once, whichever client or node
//! repeats it.
//!
//! Invariants:
//! - The outcomes depend on the log alone.
//! - An outcome stays for at least a day (`aging`). If its owner has no space left, a new request is refused (`usage`). Below
//!   protocol level 7, a new request displaces an old one instead (`displacement`).
//! - Each named user has ids of its own, and so have all trusted handles together.
//! - If the rules cannot name their users, a known id with another token and another client is refused. Executing it could repeat the
//!   write of a user whose token was renewed, and answering it could reveal the result to a stranger.
//! - A known id with another [`Call`](crate::command::Call) is refused. A part of a call that an earlier protocol level has not
//!   stored matches each one.
//! - An outcome is a row of the round that executed the request, so a reader that sees the writes also sees the
//!   outcome.
//!
//! Only the machine writes these rows. Readers use them to answer repeated requests.

mod aging;
mod displacement;
mod row;
mod usage;
mod values;

use self::displacement::Displacement;
pub(super) use self::displacement::REQUESTS_MAX;
pub(super) use self::row::without_reason;
pub use self::row::{Recorded, recorded};
use self::row::{rows_after, stored_ids};
pub(super) use self::values::erase_all_values;
pub use self::values::requests_with_values;
use super::sessions::{LogPosition, SessionLimits};
use crate::Error;
use crate::command::{IdempotentRequest, Outcome, RequestsStep, Transaction};
use crate::level::Level;
use crate::storage::{Draft, Rows, WriteSet, layout};

/// Records the outcomes of new requests.
pub(super) struct Requests {
    limits: SessionLimits,
    /// Whether there is or was an outcome. Until then, the leader has nothing to look for.
    has_rows: bool,
    /// Only while the machine applies the requests of a log from below protocol level 7.
    displacement: Option<Displacement>,
}

impl Requests {
    pub(super) fn load(rows: &dyn Rows, limits: SessionLimits) -> Result<Requests, Error> {
        let has_rows = rows_after(rows, None)?.next().transpose()?.is_some();
        Ok(Requests { limits, has_rows, displacement: None })
    }

    /// Returns whether the step [`RequestsStep::Age`] has work at this time.
    pub(super) fn is_aging_due(&self, rows: &dyn Rows, now_ms: u64) -> Result<bool, Error> {
        Ok(self.has_rows && aging::is_due(rows, now_ms)?)
    }

    /// Returns whether the owners of the request ids of a transaction have space for more results.
    pub(super) fn has_space(&self, rows: &dyn Rows, transaction: &Transaction) -> Result<bool, Error> {
        for name in transaction.names() {
            if !usage::has_space(rows, name.owner, self.limits.result_bytes_max)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Stores the outcome of a new request.
    pub(super) fn record(
        &mut self,
        draft: &mut Draft<'_>,
        level: Level,
        named: &IdempotentRequest,
        log_position: LogPosition,
        outcome: Outcome,
    ) -> Result<(), Error> {
        let is_counted = level >= Level::SEVENTH;
        let value = named.value.clone();
        let recorded = Recorded { log_position, outcome, value, owner: named.owner, call: named.call, is_counted };
        let id = stored_ids(named.id, named.owner)[0];
        let mut rows = WriteSet::default();
        rows.put(layout::request_key(id.0), recorded.encode()?);

        if is_counted {
            self.displacement = None;
            usage::add(draft, &recorded)?;
        } else {
            let displacement = match self.displacement.take() {
                Some(loaded) => loaded,
                None => Displacement::load(draft, self.limits.requests_max)?,
            };
            self.displacement.insert(displacement).add(id, &recorded, &mut rows);
        }
        draft.write(rows);
        self.has_rows = true;
        Ok(())
    }
}

pub(super) fn execute(draft: &mut Draft<'_>, step: &RequestsStep) -> Result<(), Error> {
    match step {
        RequestsStep::Age { round, now_ms } => aging::age(draft, *round, *now_ms),
        RequestsStep::EraseValues { stored_ids } => values::erase_values(draft, stored_ids),
    }
}

#[cfg(test)]
mod tests;
