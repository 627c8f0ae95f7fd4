//! Removes expired records. All nodes use one expiry clock, which only the log moves.
//!
//! ```text
//! leader: records are due by a majority's clocks ─▶ Expire { now_ms } ─▶ apply: removes them, advances the clock
//! ```
//! Invariants:
//! - No stored record has expired by the expiry clock, so the rest of `apply` need not check. Only the switch to another `ttl`
//!   leaves such records for the next steps.
//! - The clock never goes back, and never passes a record that is still stored.
//! - The clock never passes the latest expiry among the removed records. Otherwise one wrong time, years ahead, would
//!   make all records written later expire at once.
//!
//! A record that has expired by real time, but not yet by the expiry clock, is stored. Reads do not return it, and the
//! next step removes it. If a step leaves records, it stores its time. From protocol level 2 on, a write then removes
//! those of them that are in its way, so that it does not wait for all records that have expired earlier.

use std::time::Duration;

use super::versions::Versions;
use super::write_rules::WriteRules;
use crate::Error;
use crate::command::{Outcome, Refusal, Write};
use crate::level::Level;
use crate::storage::{Draft, DueRecord, Lifetimes, Rows, RowsExt, WriteSet, layout};

/// How far the expiry clock may be ahead of the system clock before an error is logged.
pub const CLOCK_AHEAD_MS: u64 = 3_600_000;

/// How long a write waits for the removal of an expired record that prevents it. Usually the leader removes the record
/// within a tenth of a second. It does not if there is no leader, or if the clocks of a majority are behind that of the
/// reading member: then the write is refused.
pub const EXPIRY_REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How many records of one type a step skips because they cannot be removed. More of them block the due records after
/// them.
const STUCK_ROWS_MAX: usize = 4_096;

/// The limits of one step: a number of records, and the bytes of their values after which it ends.
#[derive(Clone, Copy, Debug)]
pub struct RemovalLimits {
    pub rows: usize,
    pub bytes: usize,
}

impl RemovalLimits {
    /// The limits of a step in a round. They are small, since the step delays the rounds after it.
    pub(super) const PER_ROUND: RemovalLimits = RemovalLimits { rows: 256, bytes: 1 << 20 };
}

/// Removes records that have expired by `now_ms`, as far as one step may. Returns how many were removed: 0 if none is
/// due, or if none of those can be removed.
pub fn expire(
    (write_rules, versions): (&WriteRules, &Versions),
    draft: &mut Draft<'_>,
    now_ms: u64,
    round: u64,
    limits: RemovalLimits,
) -> Result<u64, Error> {
    let (clock_ms, backlog) = draft.clock_and_backlog()?;
    let mut types = Vec::new();
    for (record, vtable) in write_rules.expiring_types() {
        let lifetimes = Lifetimes::of(draft, record, vtable)?;
        // One more than may be removed: it is then the first that remains.
        let due = lifetimes.due(draft, None, now_ms, limits.rows + 1)?;
        types.extend(due.first().map(|first| first.expires_at_ms).map(|first_ms| (first_ms, lifetimes, due)));
    }
    // Start with the type that has the earliest due record, so that each step removes that one.
    types.sort_unstable_by_key(|(first_ms, lifetimes, _)| (*first_ms, lifetimes.record()));
    let mut sweep = Sweep { limits, removed: 0, reached_ms: clock_ms, first_left_ms: u64::MAX };
    for (_, lifetimes, due) in types {
        sweep.go_over(&lifetimes, due, now_ms, (write_rules, versions), draft, round)?;
    }
    let reached_ms = sweep.reached_ms.min(sweep.first_left_ms.saturating_sub(1));
    let has_backlog = sweep.first_left_ms < u64::MAX && versions.level() >= Level::SECOND;
    let row = |clock_ms: u64, backlog: Option<layout::ExpiryBacklog>| {
        (clock_ms > 0 || backlog.is_some()).then(|| layout::clock_row(clock_ms, backlog))
    };
    let before = row(clock_ms, backlog);
    let after = row(reached_ms.max(clock_ms), has_backlog.then_some(layout::ExpiryBacklog { now_ms, round }));
    if before != after {
        let mut rows = WriteSet::default();
        rows.replace(layout::clock_key(), before.as_deref(), after);
        draft.write(rows);
    }
    Ok(sweep.removed)
}

/// Returns the removal of a record that has caused this outcome of `write`, and that the last step would have removed
/// without its limits.
pub(super) fn overdue_removal(
    (write_rules, versions): (&WriteRules, &Versions),
    rows: &dyn Rows,
    (write, outcome): (&Write, &Outcome),
    round: u64,
) -> Result<Option<WriteSet>, Error> {
    let is_blocked = matches!(outcome, Err(Refusal::AlreadyExists { .. } | Refusal::UniqueViolation { .. }));
    if !is_blocked || versions.level() < Level::SECOND {
        return Ok(None);
    }
    let record = write.record();
    let (Some(vtable), (_, Some(backlog))) = (write_rules.vtable(record), rows.clock_and_backlog()?) else {
        return Ok(None);
    };
    let lifetimes = Lifetimes::of(rows, record, vtable)?;
    for key in write_rules.conflicting_keys(rows, versions, write)? {
        // The time of the step may have been wrong, so it does not count for records that were written later.
        if let Some((_, value)) = rows.stored(record, &key)?.filter(|(written, _)| *written < backlog.round)
            && lifetimes.has_expired(rows, &key, &value, backlog.now_ms)?
        {
            return write_rules.removal(rows, versions, (record, &key), round);
        }
    }
    Ok(None)
}

/// The progress of one step.
struct Sweep {
    /// The remaining budget of this step.
    limits: RemovalLimits,
    removed: u64,
    /// The latest expiry among the removed records.
    reached_ms: u64,
    /// The earliest expiry among the due records that remain.
    first_left_ms: u64,
}

impl Sweep {
    /// Removes the due records of one type. `due` contains the first of them.
    fn go_over(
        &mut self,
        lifetimes: &Lifetimes,
        mut due: Vec<DueRecord>,
        now_ms: u64,
        (write_rules, versions): (&WriteRules, &Versions),
        draft: &mut Draft<'_>,
        round: u64,
    ) -> Result<(), Error> {
        let record = lifetimes.record();
        let mut stuck = 0;
        while let Some(last) = due.last().cloned() {
            for DueRecord { expires_at_ms, key } in due {
                if self.limits.rows == 0 || self.limits.bytes == 0 {
                    self.first_left_ms = self.first_left_ms.min(expires_at_ms);
                    return Ok(());
                }
                // A record that cannot be decoded remains and stops the clock: its index rows cannot be found.
                let Some(changes) = write_rules.removal(draft, versions, (record, &key), round)? else {
                    self.first_left_ms = self.first_left_ms.min(expires_at_ms);
                    stuck += 1;
                    continue;
                };
                let bytes = changes.change.as_ref().map_or(0, |change| change.encoded_bytes());
                draft.write(changes);
                self.removed += 1;
                self.reached_ms = self.reached_ms.max(expires_at_ms);
                self.limits =
                    RemovalLimits { rows: self.limits.rows - 1, bytes: self.limits.bytes.saturating_sub(bytes) };
            }
            if stuck >= STUCK_ROWS_MAX {
                break;
            }
            // Usually there are no more: either the step is full, or `due` contained all of them.
            due = lifetimes.due(draft, Some(&last), now_ms, self.limits.rows + 1)?;
        }
        Ok(())
    }
}

/// Returns whether a record has expired by `now_ms` and is not removed yet.
pub(crate) fn is_due(write_rules: &WriteRules, rows: &dyn Rows, now_ms: u64) -> Result<bool, Error> {
    for (record, vtable) in write_rules.expiring_types() {
        if Lifetimes::of(rows, record, vtable)?.is_due(rows, now_ms)? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests;
