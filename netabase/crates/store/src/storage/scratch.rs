//! An ordered map for temporary rows, which moves them to a file when they exceed their share of the memory.
//!
//! Invariants:
//! - The file has no name, so nothing of it remains after a crash.
//! - A clone keeps its rows. But only one of all clones may move rows to the file, since they share it.
//! - If the file cannot be written, the rows stay in memory. So a query also works on a full disk.

use std::fs;
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use redb::StorageBackend;
use redb::backends::FileBackend;

use super::archive::RandomAccessFile;
use super::draft::ROW_OVERHEAD_BYTES;
use super::engine::{Engine, Snapshot, StoreError, is_empty_range};
use super::store_memory::StoreMemory;
use super::{MemoryEngine, RedbEngine, SharedFile, file_backend};
use crate::batch_size::batch_size;
use crate::entropy;
use crate::memory::{Memory, Part, SMALL_CACHE_BYTES, Share};
use crate::sealing::Encryption;
use crate::system::access::create_private_file;

const LOG_TARGET: &str = "netabase::storage::scratch";

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct ScratchMap {
    /// `None` hides a row of the file.
    recent: OrdMap<Bytes, Option<Bytes>>,
    recent_bytes: usize,
    moved: Option<MovedRows>,
    has_failed: bool,
    share: Option<Arc<Share>>,
}

#[derive(Clone)]
struct MovedRows {
    /// Must be dropped before its engine.
    rows: Arc<dyn Snapshot>,
    engine: Arc<dyn Engine>,
}

impl ScratchMap {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match (self.recent.get(key), &self.moved) {
            (Some(value), _) => Ok(value.clone()),
            (None, Some(moved)) => moved.rows.get(key),
            (None, None) => Ok(None),
        }
    }

    /// Returns the first row in a range, or the last one.
    pub(super) fn first(
        &self,
        (lower, upper): (Bound<&[u8]>, Bound<&[u8]>),
        reverse: bool,
    ) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        if is_empty_range(lower, upper) {
            return Ok(None);
        }
        let mut moved = None;
        if let Some(MovedRows { rows, .. }) = &self.moved {
            let is_outdated =
                |row: &Result<(Bytes, Bytes), _>| matches!(row, Ok((key, _)) if self.recent.contains_key(key));
            moved = rows.scan(lower, upper, reverse)?.find(|row| !is_outdated(row)).transpose()?;
        }

        // The search ends at that row. Otherwise each call could pass the same removed rows.
        let range = match &moved {
            Some((key, _)) if reverse => (Bound::Included(&key[..]), upper),
            Some((key, _)) => (lower, Bound::Included(&key[..])),
            None => (lower, upper),
        };
        let mut recent = self.recent.range::<_, [u8]>(range).filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let first = if reverse { recent.next_back() } else { recent.next() };
        Ok(first.map(|(key, value)| (key.clone(), value.clone())).or(moved))
    }

    /// `None` removes the row.
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        let key_bytes = key.len() + ROW_OVERHEAD_BYTES;
        let bytes_of = |value: &Option<Bytes>| key_bytes + value.as_ref().map_or(0, Bytes::len);
        let before = if value.is_none() && self.moved.is_none() {
            self.recent.remove(&key)
        } else {
            self.recent_bytes += bytes_of(&value);
            self.recent.insert(key, value)
        };
        self.recent_bytes -= before.as_ref().map_or(0, bytes_of);
    }

    /// Moves the recent rows to the file if they are too large.
    pub(super) fn fit_into(&mut self, memory: &StoreMemory) {
        let share = self.share.get_or_insert_with(|| Arc::new(memory.memory.share(Part::Queries)));
        share.set_used_bytes(self.recent_bytes);
        // The other half is for sorts, and for the rows that older clones keep.
        if self.has_failed || self.recent_bytes <= batch_size(share.bytes_max() / 2) {
            return;
        }

        if let Err(error) = self.move_rows(memory) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot write a temporary file, so a query exceeds the memory budget");
            self.has_failed = true;
        }
    }

    fn move_rows(&mut self, memory: &StoreMemory) -> Result<(), StoreError> {
        if let Some(folder) = &memory.scratch_folder {
            check_room(&folder.path)?;
        }
        let engine: Arc<dyn Engine> = match (&self.moved, &memory.scratch_folder) {
            (Some(moved), _) => Arc::clone(&moved.engine),
            (None, Some(folder)) => folder.create_engine(SMALL_CACHE_BYTES, &memory.memory)?,
            (None, None) => Arc::new(MemoryEngine::default()),
        };

        // redb reuses pages only after a commit that asks for a sync.
        engine.write(&mut self.recent.iter().map(|(key, value)| (key.clone(), value.clone())), true)?;
        self.moved = Some(MovedRows { rows: engine.snapshot()?, engine });
        self.recent = OrdMap::new();
        self.recent_bytes = 0;
        Ok(())
    }
}

/// Returns the free space on the disk of a folder. `None` on a system that does not tell.
pub fn free_bytes_in(_folder: &Path) -> Option<u64> {
    #[cfg(any(feature = "native", target_os = "linux"))]
    return crate::system::space::free_bytes(_folder);
    #[cfg(not(any(feature = "native", target_os = "linux")))]
    None
}

/// Fails if the file would take the space that the records need.
fn check_room(folder: &Path) -> io::Result<()> {
    if free_bytes_in(folder).is_some_and(|free| free < 2 * super::LOW_WATER_BYTES) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// The place for the temporary files of a store.
#[derive(Clone, Debug)]
pub struct ScratchFolder {
    pub path: PathBuf,
    pub encryption: Encryption,
}

impl ScratchFolder {
    /// Returns a file without a name, as it is stored.
    pub fn create_file(&self) -> Result<RandomAccessFile, StoreError> {
        let path = self.path.join(format!("scratch-{:016x}", u64::from_be_bytes(entropy::bytes())));
        let file = create_private_file(&path)?;
        fs::remove_file(&path)?;
        Ok(Arc::new(UnsyncedFile(file_backend(file)?)))
    }

    /// The same with the encryption of this folder.
    pub fn create_contents(&self) -> Result<RandomAccessFile, StoreError> {
        Ok(super::Contents::open(self.create_file()?, &self.encryption)?.file)
    }

    pub(super) fn create_engine(&self, cache_bytes: usize, memory: &Memory) -> Result<Arc<dyn Engine>, StoreError> {
        Ok(Arc::new(RedbEngine::open_cached(
            SharedFile::new(self.create_file()?),
            cache_bytes,
            memory,
            &self.encryption,
        )?))
    }
}

/// A file without locks and syncs, for contents that no start reads after a crash. Its syncs would only delay those of the log.
#[derive(Debug)]
pub(super) struct UnsyncedFile(pub(super) FileBackend);

impl StorageBackend for UnsyncedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::testing::Random;

    #[test]
    fn each_clone_stays_an_ordered_map_while_rows_move_to_the_file() {
        for seed in 0..4 {
            let folder = tempfile::tempdir().unwrap();
            let memory = StoreMemory::new(
                &Memory::default(),
                Some(ScratchFolder { path: folder.path().to_owned(), encryption: Encryption::OFF }),
            );
            let mut random = Random::new(seed);
            let mut map = ScratchMap::default();
            let mut expected = BTreeMap::new();
            let mut clones = Vec::new();
            for turn in 0..200_u8 {
                let key = Bytes::from(vec![1 + random.index(30) as u8]);
                let value = random.happens(600).then(|| Bytes::from(vec![turn]));
                map.set(key.clone(), value.clone());
                expected.insert(key, value);
                if random.happens(100) {
                    map.move_rows(&memory).unwrap();
                }
                clones.push((map.clone(), expected.clone()));
            }
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

            for (map, expected) in clones {
                let key = Bytes::from(vec![1 + random.index(30) as u8]);
                assert_eq!(map.get(&key).unwrap(), expected.get(&key).cloned().flatten(), "seed {seed}");

                let row = |(key, value): (&Bytes, &Option<Bytes>)| Some((key.clone(), value.clone()?));
                let next = map.first((Bound::Included(&key), Bound::Unbounded), false).unwrap();
                assert_eq!(next, expected.range(key.clone()..).find_map(row), "seed {seed}");
                let previous = map.first((Bound::Unbounded, Bound::Excluded(&key)), true).unwrap();
                assert_eq!(previous, expected.range(..key).rev().find_map(row), "seed {seed}");
            }
        }
    }
}
