//! The joined contributions of the records that were changed last. So a change costs the same however many starts have
//! contributed to its record.
//!
//! Invariant: a join has exactly the stored contributions to its record. It is taken out for a change, and is put back only if
//! the change is stored.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::join::{Fold, Join};
use crate::collections::HashMap;
use crate::memory::{Memory, Share};
use crate::schema::RecordId;

#[derive(Default)]
pub(crate) struct RecentJoins {
    /// Each with the number of its last use.
    joins: HashMap<(RecordId, Bytes), (u64, Join)>,
    by_use: BTreeMap<u64, (RecordId, Bytes)>,
    /// The uses of the joins that need a new fold.
    to_fold: BTreeSet<u64>,
    /// The last join may exceed it.
    share: Share,
}

impl RecentJoins {
    pub(crate) fn set_memory(&mut self, memory: &Memory) {
        self.share.move_to(memory);
    }

    pub(crate) fn contains(&self, record: RecordId, key: &Bytes) -> bool {
        self.joins.contains_key(&(record, key.clone()))
    }

    pub(crate) fn remove(&mut self, record: RecordId, key: &Bytes) -> Option<Join> {
        let (used, join) = self.joins.remove(&(record, key.clone()))?;
        self.by_use.remove(&used);
        self.to_fold.remove(&used);
        self.share.subtract(join.bytes());
        Some(join)
    }

    /// Adds the join of a record that has none.
    pub(crate) fn put(&mut self, record: RecordId, key: &[u8], join: Join) {
        while !self.share.has_room_for(join.bytes())
            && let Some((_, (record, key))) = self.by_use.pop_first()
        {
            self.remove(record, &key);
        }
        // The key may share the memory of a whole page.
        let (key, used) = (Bytes::copy_from_slice(key), self.by_use.keys().next_back().map_or(0, |last| last + 1));
        self.share.add(join.bytes());
        self.by_use.insert(used, (record, key.clone()));
        self.to_fold.extend((join.writers_to_fold() >= WRITERS_MIN).then_some(used));
        self.joins.insert((record, key), (used, join));
    }

    pub(crate) fn has_new_folds(&self) -> bool {
        !self.to_fold.is_empty()
    }

    /// Returns the new folds. The caller must store them.
    pub(crate) fn folds(&mut self) -> Vec<(RecordId, Bytes, Fold)> {
        let fold = |used| {
            let record = self.by_use.get(&used)?;
            Some((record.0, record.1.clone(), self.joins.get_mut(record)?.1.fold()?))
        };
        std::mem::take(&mut self.to_fold).into_iter().filter_map(fold).collect()
    }
}

/// Fewer contributions are read quickly enough. The tests of this crate fold all of them.
pub(crate) const WRITERS_MIN: usize = if cfg!(test) { 1 } else { 32 };
