//! The stored bytes of the scopes to which devices write, for their limit.
//!
//! A scope is counted at its first upload after a start. Each stored row then changes an estimate, which errs on the high side. A
//! scope whose estimate exceeds the limit is counted again, but only after many writes: the count reads all its rows.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::draft::CopyDraft;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::KeyRange;
use crate::eventual::row::{Content, Row};
use crate::eventual::scopes::ScopeId;

/// A scope is counted again after the rows since the last count have reached this part of the limit.
const COUNT_SHARE: u64 = 64;

#[derive(Default)]
pub(super) struct ScopeSizes(BTreeMap<ScopeId, Size>);

#[derive(Clone, Copy)]
struct Size {
    estimated_bytes: u64,
    /// The size of the rows that were stored since the count.
    stored_bytes: u64,
}

impl ScopeSizes {
    /// Records a stored row, and the size of the value that it has replaced.
    pub(super) fn note_stored(&mut self, scope: ScopeId, row: &Row, replaced_bytes: usize) {
        let Some(size) = self.0.get_mut(&scope) else { return };
        // A record with merged fields also stores the changes in its joined value, which replaces the earlier one.
        let is_whole = matches!(row.content, Content::Record(_) | Content::Removal);
        size.stored_bytes += row.bytes() as u64;
        size.estimated_bytes += row.bytes() as u64 * if is_whole { 1 } else { 2 };
        size.estimated_bytes = size.estimated_bytes.saturating_sub(if is_whole { replaced_bytes as u64 } else { 0 });
    }

    /// Returns whether a scope stores at most this many bytes.
    pub(super) fn is_within(&mut self, draft: &CopyDraft<'_>, scope: &[u8], bytes_max: u64) -> Result<bool> {
        let id = ScopeId::of(scope);
        match self.0.get(&id) {
            Some(size) if size.estimated_bytes <= bytes_max => return Ok(true),
            Some(size) if size.stored_bytes <= bytes_max / COUNT_SHARE => return Ok(false),
            _ => {}
        }

        let mut counted_bytes = 0;
        for (record, _) in draft.program().catalog().records().filter(|(_, vtable)| vtable.scope.is_some()) {
            let range = KeyRange::with_prefix(layout::timestamp_key(record, scope).slice(1..));
            for (start, end) in layout::bounds_in(&range) {
                for row in draft.rows().scan(Bound::Included(&start), Bound::Excluded(&end), false)? {
                    counted_bytes += row.map(|(row_key, row)| row_key.len() + row.len())? as u64;
                }
            }
        }

        self.0.insert(id, Size { estimated_bytes: counted_bytes, stored_bytes: 0 });
        Ok(counted_bytes <= bytes_max)
    }
}
