//! Drops the tombstones of records that were removed long ago.
//!
//! A tombstone is the timestamp row and the write row of a removed record. It only saves a complete session to nodes that
//! were away for a short time, so it may be dropped at any time, also because of a wrong clock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;

use super::draft::CopyDraft;
use super::merged::{drop_contributions, drop_deleted_text, purge_if_old};
use super::parts::Parts;
use super::scopes::CopyRole;
use super::stored::{STEP_BYTES, damaged, next_rows};
use super::writes::drops_tombstones;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{CurrentWrite, HybridTime};
use crate::schema::RecordId;
use crate::storage::layout as store_layout;

/// For how many milliseconds a tombstone is kept: 30 days, unless a test changes it.
static KEPT_MS: AtomicU64 = AtomicU64::new(30 * 24 * 60 * 60 * 1_000);

/// Returns for how long a tombstone is kept.
pub(in crate::eventual) fn tombstones_kept() -> Duration {
    Duration::from_millis(KEPT_MS.load(Ordering::Relaxed))
}

/// Changes for how long all nodes in this process keep the tombstones of eventually consistent records. Without this call,
/// it is 30 days. A node that was away for longer compares all its records with those of another node.
#[cfg(any(test, feature = "testing"))]
pub fn keep_tombstones(time: Duration) {
    KEPT_MS.store(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// Drops the tombstones among the next timestamp rows that are older than `retention`. Returns the row after which the
/// next call must start, or `None` if there are no more. On its way, a member moves old writes into their scopes, and a node
/// purges the trash, and drops deleted text.
pub(super) fn drop_tombstones(
    parts: &mut Parts<'_>,
    start: Option<Bytes>,
    retention: Duration,
) -> Result<Option<Bytes>> {
    let draft = &parts.draft;
    let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
    let before = HybridTime::of_clock(draft.now_ms().saturating_sub(retention_ms));

    let (rows, next) = next_rows(draft.rows(), &layout::timestamp_prefix(), start.as_ref())?;
    let mut text_bytes = 0;
    for (row_key, row) in rows {
        let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let mut write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
        if parts.own.move_record_into_scope(&mut parts.draft, parts.writes, record, &key, &write)? {
            continue;
        }

        let may_be_in_trash = write.generation.is_some() && write.original.is_some();
        if may_be_in_trash && parts.writes.changed_records().is_some() && purge_if_old(parts, record, &key, before)? {
            write = parts.draft.current(record, &key)?.ok_or_else(damaged)?;
        }

        // A device takes no part in audits, so it could not get them back.
        let Parts { draft, writes, merges, .. } = parts;
        let is_merged = draft.program().merged_fields(record).is_some();
        let began = write.generation.map_or(write.timestamp.time, |generation| generation.time);
        if is_merged && writes.scopes().role() != CopyRole::Device && began != HybridTime::default() && began < before {
            drop_contributions(draft, writes, merges, record, &key, &write, before)?;
        }

        // No vector covers a write whose predecessors were lost with their disk. Others could never receive it.
        let is_old = write.timestamp.time < before && writes.vector().covers(write.timestamp.writer, write.sequence);
        if is_old && is_droppable_tombstone(draft, record, &key, &write)? {
            writes.drop_tombstone(draft, record, &key, &write);
        }

        text_bytes += drop_deleted_text(parts, record, &key, usize::MAX)?;
        if text_bytes >= STEP_BYTES {
            return Ok(Some(row_key));
        }
    }
    Ok(next)
}

fn is_droppable_tombstone(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], write: &CurrentWrite) -> Result<bool> {
    // Other nodes keep the tombstones of records with merged fields. An unknown record type may have some.
    Ok(draft.program().catalog().record(record).is_some()
        && write.original.is_none()
        && draft.rows().get(&store_layout::record_key(record, key))?.is_none()
        && drops_tombstones(draft, record, key)?)
}
