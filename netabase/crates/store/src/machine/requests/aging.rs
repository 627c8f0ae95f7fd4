//! Removes the results that are a day old. From protocol level 7 on.
//!
//! ```text
//! leader, every 3 hours: "round 900 was applied by 12:00" ─▶ a stamp ─ a day later ─▶ a sweep removes all rows up to round 900
//! ```
//! So a result stays for 24 to 27 hours, and `apply` reads no clock. A row has its round anyway, so a request writes no second
//! row for its age. A sweep goes through the rows in key order, which costs far less than a removal at a random key for each.
//!
//! Invariants:
//! - A row is removed only by a stamp of its own or a later round that is a day old.
//! - The first stamp covers all rows from below level 7.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::row::rows_after;
use super::usage;
use crate::Error;
use crate::command::RequestId;
use crate::schema::codec;
use crate::storage::{Draft, Rows, StoreError, WriteSet, layout};

const HOUR_MS: u64 = 3_600_000;
const KEPT_MS: u64 = 24 * HOUR_MS;
const STAMP_INTERVAL_MS: u64 = 3 * HOUR_MS;
/// A step ends after this many rows, or this many bytes of values. It delays the rounds after it.
const STEP_ROWS_MAX: usize = 1_024;
const STEP_BYTES_MAX: usize = 1 << 20;

/// The row with the ages of the results.
#[derive(Serialize, Deserialize)]
struct Ages {
    /// The oldest one first.
    stamps: Vec<Stamp>,
    sweep: Option<Sweep>,
}

/// All requests up to this round were executed by this time.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Stamp {
    round: u64,
    time_ms: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Sweep {
    /// The last round whose rows it removes.
    last_round: u64,
    /// The stored id of the last row that it has read.
    after: Option<RequestId>,
}

impl Stamp {
    fn has_expired(&self, now_ms: u64) -> bool {
        self.time_ms.saturating_add(KEPT_MS) <= now_ms
    }

    /// Such a stamp comes from clocks that were wrong. It could keep its rows for years, until new ids are refused.
    fn is_far_ahead(&self, now_ms: u64) -> bool {
        self.time_ms > now_ms.saturating_add(KEPT_MS)
    }
}

impl Ages {
    /// Returns `None` before the first stamp.
    fn load(rows: &dyn Rows) -> Result<Option<Ages>, Error> {
        let Some(row) = rows.get(&layout::request_ages_key())? else { return Ok(None) };
        codec::decode(&row).map(Some).map_err(damaged)
    }

    fn store(&self, draft: &mut Draft<'_>) -> Result<(), Error> {
        let row = Bytes::from(codec::encode(self).map_err(damaged)?);
        let rows = WriteSet::of_row(draft, layout::request_ages_key(), Some(row))?;
        draft.write(rows);
        Ok(())
    }

    fn needs_stamp(&self, rows: &dyn Rows, now_ms: u64) -> Result<bool, Error> {
        let is_recent = |last: &Stamp| now_ms < last.time_ms.saturating_add(STAMP_INTERVAL_MS);
        Ok(!self.stamps.last().is_some_and(is_recent) && !usage::is_empty(rows)?)
    }

    /// Takes the stamps that have expired.
    fn begin_sweep(&mut self, now_ms: u64) -> Option<Sweep> {
        let expired = self.stamps.extract_if(.., |stamp| stamp.has_expired(now_ms));
        let last_round = expired.map(|stamp| stamp.round).max()?;
        Some(Sweep { last_round, after: None })
    }
}

impl Sweep {
    /// Removes the expired ones among the next rows. Returns the rest of the sweep.
    fn step(self, draft: &mut Draft<'_>) -> Result<Option<Sweep>, Error> {
        let mut expired = Vec::new();
        let mut bytes = 0;
        let mut rest = None;
        for (count, row) in (1..).zip(rows_after(draft, self.after)?) {
            let (id, recorded) = row?;
            bytes += recorded.value.len();
            if recorded.log_position.round <= self.last_round {
                expired.push((id, recorded));
            }
            if count == STEP_ROWS_MAX || bytes >= STEP_BYTES_MAX {
                rest = Some(Sweep { after: Some(id), ..self });
                break;
            }
        }

        let mut rows = WriteSet::default();
        for (id, recorded) in expired {
            rows.remove(layout::request_key(id.0));
            usage::subtract(draft, &recorded)?;
        }
        draft.write(rows);
        Ok(rest)
    }
}

/// Returns whether [`age`] has work at this time, in a store that has had results. After their removal it has none, so an idle
/// cluster writes nothing.
pub(super) fn is_due(rows: &dyn Rows, now_ms: u64) -> Result<bool, Error> {
    let Some(ages) = Ages::load(rows)? else { return Ok(true) };
    let has_work = |stamp: &Stamp| stamp.has_expired(now_ms) || stamp.is_far_ahead(now_ms);
    Ok(ages.sweep.is_some() || ages.stamps.iter().any(has_work) || ages.needs_stamp(rows, now_ms)?)
}

/// Notes that `round` was applied by `now_ms`, and makes one step of a sweep if one is due.
pub(super) fn age(draft: &mut Draft<'_>, round: u64, now_ms: u64) -> Result<(), Error> {
    let stamp = Stamp { round, time_ms: now_ms };
    let mut ages = Ages::load(draft)?.unwrap_or_else(|| Ages { stamps: vec![stamp], sweep: None });
    for ahead in ages.stamps.iter_mut().filter(|earlier| earlier.is_far_ahead(now_ms)) {
        ahead.time_ms = now_ms;
    }
    if ages.needs_stamp(draft, now_ms)? {
        ages.stamps.push(stamp);
    }

    if let Some(sweep) = ages.sweep.or_else(|| ages.begin_sweep(now_ms)) {
        ages.sweep = sweep.step(draft)?;
        // The remaining stamps have nothing to remove.
        if usage::is_empty(draft)? {
            ages.stamps.clear();
        }
    }
    ages.store(draft)
}

fn damaged(error: impl std::fmt::Display) -> Error {
    StoreError::Damaged(format!("the ages of the requests: {error}")).into_error()
}
