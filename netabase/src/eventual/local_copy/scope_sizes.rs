//! The stored bytes of the scopes to which devices write, for their limit.
//!
//! A scope is counted at its first upload after a start. Each stored row then raises an estimate, although it may have replaced
//! another one. So the scope is counted again only when the estimate reaches the limit.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::Batch;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::KeyRange;
use crate::eventual::scopes::ScopeId;
use crate::storage::Rows as _;

#[derive(Default)]
pub(super) struct ScopeSizes(BTreeMap<ScopeId, Size>);

#[derive(Clone, Copy)]
struct Size {
    counted_bytes: u64,
    added_bytes: u64,
}

impl ScopeSizes {
    pub(super) fn note_stored(&mut self, scope: ScopeId, bytes: usize) {
        self.0.entry(scope).and_modify(|size| size.added_bytes += bytes as u64);
    }
}

impl Batch<'_> {
    /// Returns whether a scope stores at most this many bytes.
    pub(super) fn is_scope_within(&mut self, scope: &[u8], bytes_max: u64) -> Result<bool> {
        let id = ScopeId::of(scope);
        match self.scope_sizes.0.get(&id) {
            Some(size) if size.counted_bytes + size.added_bytes <= bytes_max => return Ok(true),
            Some(size) if size.added_bytes == 0 => return Ok(false),
            _ => {}
        }
        let mut counted_bytes = 0;
        for (record, _) in self.catalog.records().filter(|(_, vtable)| vtable.scope.is_some()) {
            let range = KeyRange::with_prefix(layout::timestamp_key(record, scope).slice(1..));
            for (start, end) in layout::bounds_in(&range) {
                for row in self.draft.scan(Bound::Included(&start), Bound::Excluded(&end), false)? {
                    counted_bytes += row.map(|(row_key, row)| row_key.len() + row.len())? as u64;
                }
            }
        }
        self.scope_sizes.0.insert(id, Size { counted_bytes, added_bytes: 0 });
        Ok(counted_bytes <= bytes_max)
    }
}
