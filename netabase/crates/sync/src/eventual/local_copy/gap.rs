//! Saves searches on the disk for new records.
//!
//! New keys often follow each other. So after one that has no row, the next existing row shows for a whole range of keys that
//! they have none, too.

use std::ops::Bound;

use bytes::Bytes;

use crate::error::Result;
use crate::storage::Rows;

/// After a gap that was of no use, this many rows are read without looking for the next one.
const READS_UNTIL_SEARCH: u32 = 16;

/// A range of keys without rows.
#[derive(Debug, Default)]
pub(super) struct Gap {
    /// The keys before and after the range, which does not contain them.
    bounds: Option<(Bytes, Option<Bytes>)>,
    reads_until_search: u32,
}

impl Gap {
    /// Returns the row with this key. `rows` must be the same in all calls, except for the keys given to `fill`.
    pub(super) fn get(&mut self, rows: &dyn Rows, key: &Bytes) -> Result<Option<Bytes>> {
        if self.contains(key) {
            self.reads_until_search = 0;
            return Ok(None);
        }
        let row = rows.get(key)?;
        if row.is_some() || self.reads_until_search > 0 {
            self.reads_until_search = self.reads_until_search.saturating_sub(1);
            return Ok(row);
        }
        let next = rows.scan(Bound::Excluded(key), Bound::Unbounded, false)?.next().transpose()?;
        self.bounds = Some((key.clone(), next.map(|(key, _)| key)));
        self.reads_until_search = READS_UNTIL_SEARCH;
        Ok(None)
    }

    /// Must be called for each new row.
    pub(super) fn fill(&mut self, key: &Bytes) {
        if self.contains(key)
            && let Some((before, _)) = &mut self.bounds
        {
            *before = key.clone();
        }
    }

    fn contains(&self, key: &Bytes) -> bool {
        let Some((before, after)) = &self.bounds else { return false };
        before < key && after.as_ref().is_none_or(|after| key < after)
    }
}
