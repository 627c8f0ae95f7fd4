//! Converts stored rows to the active version of their record type, in steps.
//!
//! ```text
//! protocol level 1, `Store`:  step ─▶ runs the user's conversion ─▶ rows
//! from level 2 on:            leader: `prepare` runs it ─▶ log ─▶ every node: step with those values ─▶ rows
//! ```
//! Invariants:
//! - A row and its index rows change together or not at all.
//! - A converted row keeps the round of its last write, since its record was not written.
//! - A row that cannot be converted is unchanged, is counted, and is tried again in the next pass.
//! - A step with values of the leader ends before the first old row for which it has none. After one such step, no write adds
//!   an old row (`Versions::oldest_writable`). So the next step always makes progress.

use std::ops::Bound;

use bytes::Bytes;

use super::versions::{StoredVersions, Versions};
use super::write_rules::{Obstacle, TakenKeys, WriteRules};
use crate::Error;
use crate::batch_size::batch_size;
use crate::command::truncate_reason;
use crate::command::{Action, Conversion, ConvertedValue};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::{ConversionPass, Draft, ProposedPass, Rows, Scan, StuckRow, WriteSet, as_slice, layout};

const LOG_TARGET: &str = "netabase::machine::convert";

/// The most rows that one step reads. It delays the rounds after it.
pub(super) const STEP_ROWS: usize = 256;
/// A step ends after this many bytes of values.
pub(super) const STEP_BYTES: usize = 1 << 20;

/// Returns the leader's result for a stored value. `None` if the leader has not seen that value.
pub(super) type Proposed<'a> = &'a dyn Fn(&[u8]) -> Option<Result<Bytes, String>>;

/// Performs one step of the pass over a record type, and stores its progress. Records that have expired by `now_ms` are
/// removed. Without `proposed`, this node converts the values itself.
pub(super) fn step(
    write_rules: &WriteRules,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    (record, now_ms): (RecordId, u64),
    proposed: Option<Proposed<'_>>,
) -> Result<(), Error> {
    let Some(stored) = versions.get(record).filter(|stored| stored.is_converting()) else { return Ok(()) };
    let mut pass = current_pass(stored);
    if proposed.is_some() {
        pass.proposed.get_or_insert_default();
    }
    let mut changes: Vec<WriteSet> = Vec::new();
    let (mut looked_at, mut bytes) = (0, 0);
    let mut ended = true;
    let mut taken = TakenKeys::new();
    for row in remaining_rows(draft, record, &pass)? {
        if looked_at == batch_size(STEP_ROWS) || bytes >= STEP_BYTES {
            ended = false;
            break;
        }
        let (row_key, row) = row?;
        looked_at += 1;
        bytes += row.len();
        let key = layout::split_record_key(&row_key).unwrap_or_default();
        let converted = match layout::split_record_value(&row) {
            None => Err(Obstacle::Unconvertible("its row is too short".to_owned())),
            Some((_, value)) if ValueVersion::of(&value) == stored.active => Ok(None),
            Some((round, value)) => {
                let new = match proposed.map(|proposed| proposed(&value)) {
                    None => write_rules.convert(record, stored.active, &value),
                    Some(Some(new)) => new,
                    Some(None) => {
                        ended = false;
                        break;
                    }
                };
                let old = (&row, &key, round, &value);
                write_rules.convert_row(draft, record, (stored, now_ms), old, new, &mut taken)?.map(Some)
            }
        };
        match converted {
            Ok(change) => changes.extend(change),
            Err(obstacle) => count_stuck(&mut pass, write_rules, (record, &key), obstacle),
        }
        pass.after = Some(key);
    }
    let mut after = stored.clone();
    after.pass = if !ended {
        Some(pass)
    } else if pass.stuck > 0 {
        let (record, records) = (write_rules.vtable(record).map_or("?", |vtable| vtable.name), pass.stuck);
        tracing::warn!(
            target: LOG_TARGET,
            record, records, reason = pass.reason, "the conversion to a new version cannot finish"
        );
        Some(ConversionPass { after: None, is_complete: true, ..pass })
    } else {
        after.floor = after.active;
        None
    };
    changes.into_iter().for_each(|change| draft.write(change));
    draft.write(versions.set(record, after)?);
    Ok(())
}

/// Converts the values of the next step, as far as they fit into one entry. Runs the user's code, so call it on a thread that may
/// block.
pub(super) fn prepare(
    rows: &dyn Rows,
    write_rules: &WriteRules,
    record: RecordId,
    (stored, now_ms): (&StoredVersions, u64),
    record_bytes_max: usize,
) -> Result<Conversion, Error> {
    let mut conversion = Conversion { record, version: stored.active, now_ms, values: Vec::new() };
    let value_bytes_max = Action::bytes_max(record_bytes_max) - conversion.bytes();
    let (mut read_bytes, mut new_bytes) = (0, 0);
    for row in remaining_rows(rows, record, &current_pass(stored))?.take(batch_size(STEP_ROWS)) {
        if read_bytes >= STEP_BYTES || new_bytes >= STEP_BYTES {
            break;
        }
        let (_, row) = row?;
        read_bytes += row.len();
        let Some((_, old)) = layout::split_record_value(&row) else { continue };
        if ValueVersion::of(&old) == stored.active {
            continue;
        }

        let new = write_rules.convert(record, stored.active, &old).map_err(truncate_reason);
        let mut value = ConvertedValue::new(&old, new);
        if value.bytes() > value_bytes_max {
            let bytes = value.new.map_or(0, |new| new.len());
            value.new =
                Err(format!("it would take {bytes} bytes, and `Limits::record_bytes_max` is {record_bytes_max}"));
        }
        new_bytes += value.bytes();
        if new_bytes > value_bytes_max {
            break;
        }
        conversion.values.push(value);
    }
    Ok(conversion)
}

fn current_pass(stored: &StoredVersions) -> ConversionPass {
    stored.pass.clone().filter(|pass| !pass.is_complete).unwrap_or_default()
}

fn remaining_rows<'r>(rows: &'r dyn Rows, record: RecordId, pass: &ConversionPass) -> Result<Scan<'r>, Error> {
    let prefix = layout::record_prefix(record);
    let lower = match &pass.after {
        Some(key) => Bound::Excluded(layout::record_key(record, key)),
        None => Bound::Included(Bytes::copy_from_slice(&prefix)),
    };
    rows.scan(as_slice(&lower), as_slice(&layout::successor(&prefix)), false)
}

/// Counts a row that cannot be converted, and describes it if it is the first one.
fn count_stuck(pass: &mut ConversionPass, rules: &WriteRules, (record, key): (RecordId, &Bytes), obstacle: Obstacle) {
    pass.stuck += 1;
    if pass.stuck > 1 {
        return;
    }
    let (reason, taken_by) = match obstacle {
        Obstacle::Unconvertible(reason) => (rules.unconvertible(record, key, truncate_reason(reason)), None),
        Obstacle::Duplicate { index, holder, index_row } => {
            (rules.duplicate(record, [&holder, key], index), Some(index_row))
        }
    };
    pass.reason = Some(reason);
    if let Some(ProposedPass { first_stuck }) = &mut pass.proposed {
        *first_stuck = Some(StuckRow { key: key.clone(), taken_by });
    }
}
