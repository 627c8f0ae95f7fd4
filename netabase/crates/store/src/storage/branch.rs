//! A store that begins as a view of another one, and keeps its own writes apart. Dropping it leaves nothing behind.
//!
//! ```text
//! branch ─ flush ─▶ own rows: in memory, then in a file without a name ─┬─▶ one merged snapshot
//!                   the view of the other store ────────────────────────┘
//! ```

use std::cmp::Ordering;
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::MemoryEngine;
use super::cursor::{BoxedCursor, RowCursor};
use super::engine::{Engine, NewRow, Snapshot, StoreError};
use super::scan::Scan;
use super::view::{Rows, View};
use crate::Error;
use crate::batch_size::batch_size;
use crate::memory::{Part, STEP_BYTES};
use crate::sync::lock;

/// The first byte of an own row.
const REMOVED: u8 = 0;
const STORED: u8 = 1;

pub struct BranchEngine {
    below: View,
    own: Mutex<OwnRows>,
}

struct OwnRows {
    engine: Arc<dyn Engine>,
    /// `None` once the rows are in a file.
    memory_bytes: Option<usize>,
}

/// How much the own rows of a branch take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BranchSize {
    pub memory_bytes: u64,
    pub file_bytes: u64,
}

impl BranchEngine {
    pub fn new(below: View) -> Arc<Self> {
        let own = OwnRows { engine: Arc::new(MemoryEngine::default()), memory_bytes: Some(0) };
        Arc::new(BranchEngine { below, own: Mutex::new(own) })
    }

    pub(super) fn below(&self) -> &View {
        &self.below
    }

    pub fn size(&self) -> BranchSize {
        let own = lock(&self.own);
        BranchSize {
            memory_bytes: own.memory_bytes.unwrap_or(0) as u64,
            file_bytes: own.engine.usage().map_or(0, |usage| usage.live_bytes),
        }
    }

    /// Without a folder, as in a browser, the rows stay in memory.
    fn move_to_file(&self, own: &mut OwnRows) -> Result<(), StoreError> {
        let memory = &self.below.memory;
        let Some(folder) = &memory.scratch_folder else { return Ok(()) };
        let cache_bytes = memory.memory.budget().bytes_of(Part::Queries) / 2;
        let file = folder.create_engine(cache_bytes, &memory.memory)?;

        let snapshot = own.engine.snapshot()?;
        let rows: Vec<_> = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false)?.collect::<Result<_, _>>()?;
        file.write(&mut rows.into_iter().map(|(key, row)| (key, Some(row))), true)?;
        *own = OwnRows { engine: file, memory_bytes: None };
        Ok(())
    }
}

impl Engine for BranchEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        let engine = Arc::clone(&lock(&self.own).engine);
        Ok(Arc::new(BranchSnapshot { below: self.below.clone(), own: engine.snapshot()?, _engine: engine }))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, _sync: bool) -> Result<(), StoreError> {
        let mut own = lock(&self.own);
        let mut written_bytes = 0;
        let mut marked = rows.map(|(key, row)| {
            let row = row.map_or(Bytes::from_static(&[REMOVED]), |row| [&[STORED], &row[..]].concat().into());
            written_bytes += key.len() + row.len();
            (key, Some(row))
        });
        // redb reuses pages only after a commit that asks for a sync. The file ignores that.
        own.engine.write(&mut marked, true)?;

        let Some(memory_bytes) = &mut own.memory_bytes else { return Ok(()) };
        *memory_bytes += written_bytes;
        if *memory_bytes > batch_size(STEP_BYTES) {
            self.move_to_file(&mut own)?;
        }
        Ok(())
    }
}

impl fmt::Debug for BranchEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BranchEngine").field("below", &self.below).finish_non_exhaustive()
    }
}

struct BranchSnapshot {
    below: View,
    own: Arc<dyn Snapshot>,
    /// Must be dropped after its snapshot.
    _engine: Arc<dyn Engine>,
}

impl Snapshot for BranchSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.own.get(key)? {
            Some(row) => Ok(is_stored(&row).then(|| row.slice(1..))),
            None => self.below.get(key).map_err(of_store_below),
        }
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        Ok(Box::new(BranchCursor {
            below: self.below.scan(lower, upper, reverse).map_err(of_store_below)?,
            own: self.own.cursor(lower, upper, reverse)?,
            reverse,
            place: Place::Start,
        }))
    }
}

struct BranchCursor<'a> {
    below: Scan<'a>,
    own: BoxedCursor<'a>,
    reverse: bool,
    place: Place,
}

/// Which side has the current key.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Start,
    Own,
    Below,
    Both,
    End,
}

impl BranchCursor<'_> {
    fn next_place(&self) -> Place {
        match (self.own.row(), self.below.row()) {
            (None, None) => Place::End,
            (Some(_), None) => Place::Own,
            (None, Some(_)) => Place::Below,
            (Some((own, _)), Some((below, _))) => match own.cmp(below) {
                Ordering::Equal => Place::Both,
                order if (order == Ordering::Less) != self.reverse => Place::Own,
                _ => Place::Below,
            },
        }
    }
}

impl RowCursor for BranchCursor<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        while self.place != Place::End {
            // An error leaves the cursor at its end.
            let last = std::mem::replace(&mut self.place, Place::End);
            if last != Place::Own {
                self.below.advance().map_err(of_store_below)?;
            }
            if last != Place::Below {
                self.own.advance()?;
            }

            self.place = self.next_place();
            if self.row().is_some() {
                break;
            }
        }
        Ok(())
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        match self.place {
            Place::Start | Place::End => None,
            Place::Below => self.below.row(),
            Place::Own | Place::Both => {
                let (key, row) = self.own.row()?;
                is_stored(row).then(|| (key, &row[1..]))
            }
        }
    }
}

fn is_stored(own_row: &[u8]) -> bool {
    own_row.first() == Some(&STORED)
}

/// The error has its advice already.
fn of_store_below(error: Error) -> StoreError {
    match error {
        Error::ShutDown => StoreError::Closed,
        Error::DataDirectory { reason } => StoreError::Explained(reason.into()),
        other => StoreError::Explained(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::memory::Memory;
    use crate::storage::{Store, WriteSet};
    use crate::testing::Random;

    type Expected = BTreeMap<Bytes, Bytes>;

    /// 30 rows of this size are too many for the memory of a branch.
    const ROW_BYTES: usize = 50_000;

    fn write_some(store: &mut Store, expected: &mut Expected, random: &mut Random) {
        let key = Bytes::from(vec![1, random.index(30) as u8]);
        let row = random.happens(600).then(|| Bytes::from(vec![random.index(256) as u8; ROW_BYTES]));
        match &row {
            Some(row) => expected.insert(key.clone(), row.clone()),
            None => expected.remove(&key),
        };

        let round = store.applied() + 1;
        let mut draft = store.draft();
        draft.write(WriteSet::of_rows([(key, row)]));
        draft.install(round).expect("the rows can be read");
        if random.happens(500) {
            store.flush().expect("the rows are written");
        }
    }

    fn holds(store: &Store, expected: &Expected) -> bool {
        let view = store.view();
        let scan = |reverse| {
            let rows = view.scan(Bound::Included(&[1]), Bound::Excluded(&[2]), reverse).expect("a scan");
            rows.map(|row| row.expect("a row"))
        };
        let finds = |key: [u8; 2]| view.get(&key).expect("a row").as_ref() == expected.get(&key[..]);
        scan(false).eq(expected.clone())
            && scan(true).eq(expected.clone().into_iter().rev())
            && (0..30).all(|number| finds([1, number]))
    }

    #[test]
    fn a_branch_and_its_origin_change_apart() {
        for seed in 0..4 {
            let folder = tempfile::tempdir().unwrap();
            let mut random = Random::new(seed);
            let mut origin = Store::open(Arc::new(MemoryEngine::default())).unwrap();
            origin.set_memory(
                &Memory::default(),
                Some(crate::storage::ScratchFolder {
                    path: folder.path().to_owned(),
                    encryption: crate::sealing::Encryption::OFF,
                }),
            );
            let mut in_origin = Expected::new();
            (0..40).for_each(|_| write_some(&mut origin, &mut in_origin, &mut random));

            let engine = BranchEngine::new(origin.view());
            let mut branch = Store::open_branch(&engine).unwrap();
            let mut in_branch = in_origin.clone();
            for _ in 0..80 {
                write_some(&mut origin, &mut in_origin, &mut random);
                write_some(&mut branch, &mut in_branch, &mut random);
                assert!(holds(&origin, &in_origin) && holds(&branch, &in_branch), "seed {seed}");
            }

            assert!(matches!(engine.size(), BranchSize { memory_bytes: 0, file_bytes: 1.. }), "seed {seed}");
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        }
    }
}
