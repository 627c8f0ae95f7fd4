//! The stored bytes of the scopes to which devices write, for their limit.
//!
//! A scope is counted at its first upload after a start. Each stored row then changes an estimate, which errs on the high side. A
//! scope whose estimate exceeds the limit is counted again, but only after many writes or a while: the count reads all its rows.
//!
//! Tombstones and the records in the trash stay for 30 days. They have a limit of their own, so that a removal
//! makes room at once.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::eventual::message::KeyRange;
use crate::eventual::row::{Content, Row};
use crate::eventual::scopes::ScopeId;
use crate::storage::Change;

/// A scope is counted again after the rows since the last count have reached this part of the limit, or after this time.
const COUNT_SHARE: u64 = 64;
const COUNT_INTERVAL_MS: u64 = 60_000;
/// The rows of removed records may take this many times the limit.
pub(crate) const REMOVED_FACTOR: u64 = 4;

/// Whether a scope can take more rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    Enough,
    Full,
    FullOfRemoved,
}

#[derive(Default)]
pub(crate) struct ScopeSizes(BTreeMap<ScopeId, Size>);

#[derive(Clone, Copy, Default)]
struct Size {
    /// Includes the records that were removed since the count.
    estimated_bytes: u64,
    removed_bytes: u64,
    /// The size of the rows that were stored or removed since the count.
    changed_bytes: u64,
    counted_at_ms: u64,
}

impl ScopeSizes {
    /// Records a stored row, and the change to its record.
    pub(crate) fn note_stored(&mut self, scope: ScopeId, row: &Row, change: Option<&Change>) {
        let Some(size) = self.0.get_mut(&scope) else { return };
        let row_bytes = row.bytes() as u64;
        let before = change.and_then(|change| change.before.as_ref());
        let replaced_bytes = before.map_or(0, |(_, value)| value.len() as u64);
        let is_removal = change.is_some_and(|change| change.after.is_none());
        size.changed_bytes += row_bytes + if is_removal { replaced_bytes } else { 0 };

        // A record with merged fields also stores the changes in its joined value, which replaces the earlier one.
        size.estimated_bytes = match row.content {
            Content::Record(_) | Content::Removal => (size.estimated_bytes + row_bytes).saturating_sub(replaced_bytes),
            Content::PlainFields { .. } | Content::Contribution(_) => size.estimated_bytes + 2 * row_bytes,
        };
    }

    /// Records the size of a record that has left the trash.
    pub(crate) fn note_restored(&mut self, scope: &[u8], bytes: u64) {
        if bytes > 0
            && let Some(size) = self.0.get_mut(&ScopeId::of(scope))
        {
            size.estimated_bytes += bytes;
            size.changed_bytes += bytes;
        }
    }

    /// Returns whether a scope stays within its limit with this many more bytes.
    pub(crate) fn room(
        &mut self,
        draft: &CopyDraft<'_>,
        scope: &[u8],
        added_bytes: u64,
        bytes_max: u64,
    ) -> Result<Room> {
        let id = ScopeId::of(scope);
        if let Some(size) = self.0.get(&id) {
            let room = size.room(added_bytes, bytes_max);
            let is_recent = size.changed_bytes <= bytes_max / COUNT_SHARE
                && size.counted_at_ms.abs_diff(draft.now_ms()) < COUNT_INTERVAL_MS;
            if room == Room::Enough || is_recent {
                return Ok(room);
            }
        }

        let size = Size::count(draft, scope)?;
        self.0.insert(id, size);
        Ok(size.room(added_bytes, bytes_max))
    }
}

impl Size {
    fn room(&self, added_bytes: u64, bytes_max: u64) -> Room {
        if self.estimated_bytes.saturating_add(added_bytes) > bytes_max {
            Room::Full
        } else if self.removed_bytes > bytes_max.saturating_mul(REMOVED_FACTOR) {
            Room::FullOfRemoved
        } else {
            Room::Enough
        }
    }

    fn count(draft: &CopyDraft<'_>, scope: &[u8]) -> Result<Size> {
        let mut size = Size { counted_at_ms: draft.now_ms(), ..Size::default() };
        for (record, _) in draft.program().catalog().records().filter(|(_, vtable)| vtable.scope.is_some()) {
            let range = KeyRange::with_prefix(layout::timestamp_key(record, scope).slice(1..));
            for (start, end) in layout::bounds_in(&range) {
                for row in draft.rows().scan(Bound::Included(&start), Bound::Excluded(&end), false)? {
                    let (row_key, row) = row?;
                    let is_removed = is_removed(draft, &row_key, &row)?;
                    let sum = if is_removed { &mut size.removed_bytes } else { &mut size.estimated_bytes };
                    *sum += (row_key.len() + row.len()) as u64;
                }
            }
        }
        Ok(size)
    }
}

/// Returns whether a row is a tombstone, or belongs to a removed record.
fn is_removed(draft: &CopyDraft<'_>, row_key: &Bytes, row: &Bytes) -> Result<bool> {
    let is_in_trash = |record, key: &[u8]| draft.rows().get(&layout::trash_key(record, key)).map(|row| row.is_some());
    if let Some((record, key)) = layout::split_contribution_key(row_key) {
        let (_, _, contribution) = layout::split_contribution_row(row_key, row).ok_or_else(damaged)?;
        let epoch = draft.current(record, &key)?.and_then(|write| write.generation).map(|generation| generation.time);
        return Ok(epoch != Some(contribution.generation.time) || is_in_trash(record, &key)?);
    }
    if !row_key.starts_with(&layout::timestamp_prefix()) {
        return Ok(false);
    }

    let (record, key) = layout::split_timestamp_key(row_key).ok_or_else(damaged)?;
    match layout::split_timestamp_value(row).ok_or_else(damaged)?.original {
        Some(_) => is_in_trash(record, &key),
        None => Ok(stored_value(draft.rows(), record, &key)?.is_none()),
    }
}
