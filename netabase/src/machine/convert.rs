//! Converts stored rows to the active version of their record type, in steps.
//!
//! Invariants:
//! - A row and its index rows change together or not at all.
//! - A converted row keeps the round of its last write, since its record was not written.
//! - A row that cannot be converted is unchanged, is counted, and is tried again in the next pass.

use std::collections::HashSet;
use std::ops::Bound;

use bytes::Bytes;

use super::versions::{ConversionPass, StoredVersions};
use super::write_rules::WriteRules;
use crate::Error;
use crate::command::truncate_reason;
use crate::schema::RecordId;
use crate::storage::{RowBounds, Rows, WriteSet, as_slice, layout};

/// The most rows that one step reads. It delays the rounds after it.
pub(super) const STEP_ROWS: usize = 256;
/// A step ends after this many bytes of values.
pub(super) const STEP_BYTES: usize = 1 << 20;

/// Performs one step of the pass over a record type. Returns the changes and the new progress. Records that have
/// expired by `now_ms` are removed.
pub(super) fn step(
    rows: &dyn Rows,
    write_rules: &WriteRules,
    record: RecordId,
    stored: &StoredVersions,
    now_ms: u64,
) -> Result<(Vec<WriteSet>, StoredVersions), Error> {
    let mut pass = stored.pass.clone().filter(|pass| !pass.is_complete).unwrap_or_default();
    let mut changes: Vec<WriteSet> = Vec::new();
    let (lower, upper) = bounds(record, &pass);
    let (mut looked_at, mut bytes) = (0, 0);
    let mut ended = true;
    // The scan does not see the changes of this step, so unique keys taken in it are collected here.
    let mut taken = HashSet::new();
    for row in rows.scan(as_slice(&lower), as_slice(&upper), false)? {
        if looked_at == STEP_ROWS || bytes >= STEP_BYTES {
            ended = false;
            break;
        }
        let (row_key, row) = row?;
        looked_at += 1;
        bytes += row.len();
        pass.after = layout::split_record_key(&row_key);
        match write_rules.convert_row(rows, record, (stored, now_ms), (&row_key, &row), &mut taken)? {
            Ok(None) => {}
            Ok(Some(change)) => changes.push(change),
            Err(reason) => {
                pass.stuck += 1;
                pass.reason.get_or_insert(truncate_reason(reason));
            }
        }
    }
    let mut after = stored.clone();
    after.pass = if !ended {
        Some(pass)
    } else if pass.stuck > 0 {
        Some(ConversionPass { after: None, is_complete: true, ..pass })
    } else {
        after.floor = after.active;
        None
    };
    Ok((changes, after))
}

fn bounds(record: RecordId, pass: &ConversionPass) -> RowBounds {
    let prefix = layout::record_prefix(record);
    let lower = match &pass.after {
        Some(key) => Bound::Excluded(layout::record_key(record, key)),
        None => Bound::Included(Bytes::copy_from_slice(&prefix)),
    };
    (lower, layout::successor(&prefix))
}
