//! Ranges of keys in which the overlays have many removed rows, and no layer has another row. A scan jumps over them.
//!
//! Otherwise the search for the first job of a queue would step over each job that has ended since the last flush.
//!
//! Invariants:
//! - The view that has a gap has no row in it. Its two ends do not belong to it.
//! - Gaps do not overlap, and lie among records and index rows, which only rounds change.

use std::ops::Bound::Excluded;

use bytes::Bytes;
use imbl::OrdMap;

use super::layout::SPACE_SESSION;
use super::overlay::Overlay;
use super::view::{Layers, Rows};
use crate::Error;

/// A gap with fewer removed rows is not worth a jump.
pub(super) const GAP_ROWS_MIN: usize = 32;
/// One in this many removed rows is tested for a gap. A prime, so that each index of a record has its turn.
const SAMPLE_INTERVAL: usize = 61;
const FIRST: &[u8] = &[0];
const END: &[u8] = &[SPACE_SESSION];

#[derive(Clone, Debug, Default)]
pub(super) struct Gaps {
    ends_by_start: OrdMap<Bytes, Bytes>,
    removed_rows: usize,
}

impl Gaps {
    pub(super) fn is_empty(&self) -> bool {
        self.ends_by_start.is_empty()
    }

    pub(super) fn around(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.ends_by_start.get_prev(key).filter(|(start, end)| &start[..] < key && key < &end[..])
    }

    /// Counts a removed row. Returns whether to call [`Layers::find_gap`] for it.
    pub(super) fn is_sample(&mut self, key: &[u8]) -> bool {
        self.removed_rows = (self.removed_rows + 1) % SAMPLE_INTERVAL;
        self.removed_rows == 0 && FIRST < key && key < END
    }

    fn add_if_long(&mut self, active: &Overlay, start: Bytes, end: Bytes) {
        if active.range(Excluded(&start), Excluded(&end), false).nth(GAP_ROWS_MIN).is_some() {
            while let Some((inner, _)) = self.ends_by_start.get_next(&start).filter(|(inner, _)| **inner < end) {
                self.ends_by_start.remove(&inner.clone());
            }
            self.ends_by_start.insert(start, end);
        }
    }
}

impl Layers {
    /// Must be called for each row that is put.
    pub(super) fn split_gap(&mut self, key: &[u8]) {
        let start = self.gaps.around(key).map(|(start, _)| start.clone());
        if let Some((start, end)) = start.and_then(|start| self.gaps.ends_by_start.remove_with_key(&start)) {
            self.gaps.add_if_long(&self.active, start, Bytes::copy_from_slice(key));
            self.gaps.add_if_long(&self.active, Bytes::copy_from_slice(key), end);
        }
    }

    /// Adds the gap between the two rows around a removed one.
    pub(super) fn find_gap(&mut self, removed: &[u8]) -> Result<(), Error> {
        if self.gaps.around(removed).is_some() {
            return Ok(());
        }
        let nearest = |lower, upper, reverse| -> Result<_, Error> {
            let mut rows = self.scan(Excluded(lower), Excluded(upper), reverse)?;
            Ok(Bytes::copy_from_slice(rows.advance()?.map_or(if reverse { lower } else { upper }, |(key, _)| key)))
        };
        let start = nearest(FIRST, removed, true)?;
        let end = nearest(removed, END, false)?;
        self.gaps.add_if_long(&self.active, start, end);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use super::*;
    use crate::storage::{MemoryEngine, Store, WriteSet};
    use crate::testing::Random;

    fn key(number: usize) -> Bytes {
        Bytes::from(vec![1, (number >> 8) as u8, number as u8])
    }

    fn check(rows: &dyn Rows, expected: &BTreeSet<Bytes>, random: &mut Random) {
        let start = random.index(1_000);
        let (lower, upper) = (key(start), key(start + 1 + random.index(1_000)));
        let found = |reverse| rows.scan(Excluded(&lower), Excluded(&upper), reverse).unwrap().map(|row| row.unwrap().0);
        let wanted = expected.range::<Bytes, _>((Excluded(&lower), Excluded(&upper))).cloned();
        assert!(found(false).eq(wanted.clone()) && found(true).eq(wanted.rev()));
    }

    #[test]
    fn gaps_hide_no_row() {
        let mut random = Random::new(1);
        let mut store = Store::open(Arc::new(MemoryEngine::default())).unwrap();
        let (mut expected, mut rounds_with_gaps) = (BTreeSet::new(), 0);
        for round in 1..1_000 {
            let (mut rows, start, puts) = (WriteSet::default(), random.index(1_000), random.happens(600));
            for key in (start..start + [1, 5, 200][random.index(3)]).map(key) {
                rows.rows.push((key.clone().into(), puts.then(Bytes::new)));
                _ = if puts { expected.insert(key) } else { expected.remove(&key) };
            }
            let mut draft = store.draft();
            draft.write(rows);
            check(&draft, &expected, &mut random);
            draft.install(round).unwrap();

            check(&store.view(), &expected, &mut random);
            rounds_with_gaps += usize::from(!store.view().layers.gaps.is_empty());
            if random.happens(30) {
                let done = store.begin_flush().unwrap().run([]).unwrap();
                drop(store.end_flush(done).unwrap());
            }
        }
        assert!(rounds_with_gaps > 300, "{rounds_with_gaps}");
    }
}
