//! The rows that only the journal has, with all their versions.
//!
//! Each write is followed by a snapshot. With a persistent map, the next write would copy the tree nodes that it changes, which
//! takes a large part of the time of its sync. Here all snapshots share one map, and skip the versions after their own.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;

use crate::storage::cursor::{BoxedCursor, RowCursor};
use crate::storage::engine::{NewRow, Snapshot, StoreError, is_empty_range};

/// The values of one key, oldest first, each with the number of its write. `None` is a removed row.
type Versions = Vec<(u64, Option<Bytes>)>;

/// The rows as of one write. A clone does not see later ones.
#[derive(Clone, Default)]
pub(super) struct RecentRows {
    rows: Arc<RwLock<BTreeMap<Bytes, Versions>>>,
    last_write: u64,
}

impl RecentRows {
    pub(super) fn add(&mut self, rows: Vec<NewRow>) {
        self.last_write += 1;
        let mut known = self.rows.write().unwrap_or_else(PoisonError::into_inner);
        for (key, value) in rows {
            known.entry(key).or_default().push((self.last_write, value));
        }
    }

    /// Returns the newest version of each row, sorted by key.
    pub(super) fn newest(&self) -> Vec<NewRow> {
        self.read().iter().filter_map(|row| self.visible(row)).collect()
    }

    /// Returns a snapshot in which these rows hide those of `base`.
    pub(super) fn over(&self, base: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        Arc::new(RecentSnapshot { recent: self.clone(), base })
    }

    fn get(&self, key: &[u8]) -> Option<NewRow> {
        self.visible(self.read().get_key_value(key)?)
    }

    /// Returns the first row between the bounds, or the last one.
    fn first(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Option<NewRow> {
        if is_empty_range(lower, upper) {
            return None;
        }
        let known = self.read();
        let mut rows = known.range::<[u8], _>((lower, upper)).filter_map(|row| self.visible(row));
        if reverse { rows.next_back() } else { rows.next() }
    }

    fn visible(&self, (key, versions): (&Bytes, &Versions)) -> Option<NewRow> {
        let (_, value) = versions.iter().rfind(|(write, _)| *write <= self.last_write)?;
        Some((key.clone(), value.clone()))
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Bytes, Versions>> {
        self.rows.read().unwrap_or_else(PoisonError::into_inner)
    }
}

struct RecentSnapshot {
    recent: RecentRows,
    base: Arc<dyn Snapshot>,
}

impl Snapshot for RecentSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.recent.get(key).map_or_else(|| self.base.get(key), |(_, value)| Ok(value))
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        let base = self.base.cursor(lower, upper, reverse)?;
        let Some(first) = self.recent.first(lower, upper, reverse) else { return Ok(base) };
        let end = if reverse { lower } else { upper }.map(<[u8]>::to_vec);
        Ok(Box::new(MergedCursor { recent: &self.recent, next: Some(first), end, reverse, base, at: Place::Start }))
    }
}

struct MergedCursor<'a> {
    recent: &'a RecentRows,
    /// The first recent row that the cursor has not passed.
    next: Option<NewRow>,
    /// The bound towards which the cursor moves.
    end: Bound<Vec<u8>>,
    reverse: bool,
    base: BoxedCursor<'a>,
    at: Place,
}

#[derive(Clone, Copy)]
enum Place {
    Start,
    Base,
    Recent,
    End,
}

impl MergedCursor<'_> {
    fn pass_recent_row(&mut self) {
        let Some((key, _)) = self.next.take() else { return };
        let passed = Bound::Excluded(&key[..]);
        let end = self.end.as_ref().map(Vec::as_slice);
        let (lower, upper) = if self.reverse { (end, passed) } else { (passed, end) };
        self.next = self.recent.first(lower, upper, self.reverse);
    }

    /// Returns the side with the next row. Passes removed rows, and those of the base that a recent one hides.
    fn find_row(&mut self) -> Result<Place, StoreError> {
        while let Some((key, value)) = &self.next {
            let order = self
                .base
                .row()
                .map_or(Ordering::Less, |(other, _)| if self.reverse { other.cmp(key) } else { key[..].cmp(other) });
            match order {
                Ordering::Greater => break,
                Ordering::Equal => self.base.advance()?,
                Ordering::Less if value.is_some() => return Ok(Place::Recent),
                Ordering::Less => self.pass_recent_row(),
            }
        }
        Ok(if self.base.row().is_some() { Place::Base } else { Place::End })
    }
}

impl RowCursor for MergedCursor<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        // After an error, the cursor stays at the end.
        match std::mem::replace(&mut self.at, Place::End) {
            Place::Start | Place::Base => self.base.advance()?,
            Place::Recent => self.pass_recent_row(),
            Place::End => return Ok(()),
        }
        self.at = self.find_row()?;
        Ok(())
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        match self.at {
            Place::Base => self.base.row(),
            Place::Recent => self.next.as_ref().and_then(|(key, value)| Some((&key[..], value.as_deref()?))),
            Place::Start | Place::End => None,
        }
    }
}
