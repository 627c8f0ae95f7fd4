//! Stores large rows that change a little at a time as patches. Otherwise a keystroke would write its text four times: as the
//! record, as the contribution, and as the old and the new value in the change table.
//!
//! ```text
//! patched row  [key]             -> [MARK][codec(id of the base if it has one, patch)]
//! reference    [0xfd][key]       -> [id of the base BE8]
//! base         [0xfe][id BE8]    -> [an earlier value of a row]
//! ```
//! Invariants:
//! - Readers get the rows as they were written, and no references or bases. A patch never refers to another one.
//! - A base never changes. It is removed in the same write as its last reference.
//! - With the first patched row, the format row becomes one, too. So a release that cannot read them refuses the file.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::cursor::{BoxedCursor, RowCursor};
use super::engine::{Engine, NewRow, Snapshot, StoreError, Urgency};
use super::layout;
use super::patch::{Base, Patch};
use crate::schema::codec;
use crate::sync::lock;

/// The last byte is the version.
const MARK: &[u8] = b"\xffnetabase-patch\x01";
const SPACE_REFERENCE: u8 = 0xfd;
const SPACE_BASE: u8 = 0xfe;

/// A smaller row shares its page with others.
const PATCHED_BYTES_MIN: usize = 2 << 10;
/// No row is larger. More is damage.
const ROW_BYTES_MAX: usize = 1 << 30;
/// A row gets a new base when its patch exceeds the sum of this size and this part of the row.
const PATCH_BYTES: usize = 512;
const PATCH_SHARE: usize = 128;
/// The number and the size of the bases in memory. The last one may exceed it.
const CACHED_MAX: usize = 16;
const CACHED_BYTES_MAX: usize = 8 << 20;
/// The size of the rows that one step of an erasure reads. The last one may exceed it.
const ERASURE_STEP_BYTES: usize = 1 << 20;

pub struct PatchedEngine {
    engine: Arc<dyn Engine>,
    /// The prefixes of the keys whose rows are patched, with their changes in the change table.
    prefixes: Vec<Bytes>,
    bases: Mutex<Bases>,
}

/// The bases and their references, as of the last write.
#[derive(Default)]
struct Bases {
    references: BTreeMap<Bytes, u64>,
    /// The number of references to each base.
    counts: BTreeMap<u64, usize>,
    /// The last used one first.
    cached: VecDeque<(u64, Base)>,
    /// During an erasure, the key after which a base may still have an earlier value.
    erased_until: Option<Bytes>,
}

impl PatchedEngine {
    /// Wraps an engine. Only one wrapper at a time may write rows that are patched. After a failed write, it must be dropped.
    pub fn open(engine: Arc<dyn Engine>, prefixes: Vec<Bytes>) -> Result<Arc<dyn Engine>, StoreError> {
        let (snapshot, mut bases) = (engine.snapshot()?, Bases::default());
        for row in snapshot.scan(Bound::Included(&[SPACE_REFERENCE]), Bound::Excluded(&[SPACE_BASE]), false)? {
            let (key, id) = row?;
            let id = u64::from_be_bytes(id[..].try_into().map_err(|_| damaged())?);
            bases.references.insert(key.slice(1..), id);
            *bases.counts.entry(id).or_default() += 1;
        }
        Ok(Arc::new(PatchedEngine { engine, prefixes, bases: Mutex::new(bases) }))
    }

    /// Wraps an engine if it has patched rows.
    pub(super) fn open_if_needed(engine: Arc<dyn Engine>) -> Result<Arc<dyn Engine>, StoreError> {
        let format = engine.snapshot()?.get(&layout::meta_key(layout::META_FORMAT))?;
        if format.is_some_and(|row| row.starts_with(MARK)) {
            PatchedEngine::open(engine, Vec::new())
        } else {
            Ok(engine)
        }
    }

    /// Stores the next rows without patches if they differ from their bases. Returns the last key that it has read.
    fn drop_earlier_bases(&self, bases: &mut Bases, after: Bytes) -> Result<Option<Bytes>, StoreError> {
        let snapshot = PatchedSnapshot(self.engine.snapshot()?);
        let mut changed = Vec::new();
        let mut last = None;
        let mut read_bytes = 0;
        for (key, id) in bases.references.range((Bound::Excluded(after), Bound::Unbounded)) {
            let value = snapshot.get(key)?.ok_or_else(damaged)?;
            read_bytes += value.len();
            if snapshot.0.get(&base_key(*id))?.as_ref() != Some(&value) {
                changed.push((key.clone(), *id, unpatched_row(value)?));
            }
            last = Some(key.clone());
            if read_bytes >= ERASURE_STEP_BYTES {
                break;
            }
        }

        let mut write = PatchedWrite { engine: self, bases, used: Vec::new(), more_rows: Vec::new() };
        let mut rows = Vec::new();
        for (key, id, row) in changed {
            write.refer(&key, Some(id), None);
            rows.push((key, Some(row)));
        }
        if !rows.is_empty() {
            self.engine.write(&mut rows.into_iter().chain(write.more_rows), true)?;
        }
        Ok(last)
    }
}

impl Engine for PatchedEngine {
    fn wrapped(&self) -> Option<&dyn Engine> {
        Some(&*self.engine)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(PatchedSnapshot(self.engine.snapshot()?)))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        let mut bases = lock(&self.bases);
        let mut write = PatchedWrite { engine: self, bases: &mut bases, used: Vec::new(), more_rows: Vec::new() };
        let mut stored = rows.map(|(key, value)| write.row(key, value)).collect::<Result<Vec<NewRow>, _>>()?;
        if stored.iter().any(|(_, row)| row.as_ref().is_some_and(|row| row.starts_with(MARK))) {
            let format = Patch::inserting(Bytes::copy_from_slice(&layout::FORMAT.to_be_bytes()));
            stored.push((layout::meta_key(layout::META_FORMAT), Some(patched_row(None, &format)?)));
        }
        self.engine.write(&mut stored.into_iter().chain(write.more_rows), sync)
    }

    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(PatchedSnapshot(self.engine.uncached_snapshot()?)))
    }

    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        let mut bases = lock(&self.bases);
        if urgency == Urgency::Erase {
            bases.erased_until = Some(Bytes::new());
        }
        let Some(after) = bases.erased_until.clone() else { return self.engine.compact(urgency) };

        // First, since the new file would have the bases, too.
        if let Some(last) = self.drop_earlier_bases(&mut bases, after)? {
            bases.erased_until = Some(last);
            return Ok(true);
        }
        let has_next_step = self.engine.compact(Urgency::Erase)?;
        bases.erased_until = None;
        Ok(has_next_step)
    }
}

impl fmt::Debug for PatchedEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PatchedEngine").field("engine", &self.engine).finish_non_exhaustive()
    }
}

/// One write, while its rows are turned into the stored ones.
struct PatchedWrite<'e> {
    engine: &'e PatchedEngine,
    bases: &'e mut Bases,
    /// The bases of the first rows. The rows of the change table come after those of the records.
    used: Vec<u64>,
    /// References and bases.
    more_rows: Vec<NewRow>,
}

impl PatchedWrite<'_> {
    fn row(&mut self, key: Bytes, value: Option<Bytes>) -> Result<NewRow, StoreError> {
        let before = self.bases.references.get(&key).copied();
        let patched = match value.as_ref().filter(|value| value.len() >= PATCHED_BYTES_MIN) {
            Some(value) if self.engine.prefixes.iter().any(|prefix| key.starts_with(prefix)) => {
                Some(self.patch_or_rebase(before, value)?)
            }
            Some(value) if key.starts_with(&layout::change_floor_key()) => {
                let mut used = self.bases.cached.iter().filter(|(id, _)| self.used.contains(id));
                used.find_map(|(id, base)| Some((*id, base.patch_to(value, PATCH_BYTES + value.len() / 16)?)))
            }
            _ => None,
        };
        self.refer(&key, before, patched.as_ref().map(|(id, _)| *id));
        let row = match (patched, value) {
            (Some((id, patch)), _) => Some(patched_row(Some(id), &patch)?),
            (None, value) => value.map(unpatched_row).transpose()?,
        };
        Ok((key, row))
    }

    /// Returns the patch to the base of the row, or to a new one.
    fn patch_or_rebase(&mut self, before: Option<u64>, value: &Bytes) -> Result<(u64, Patch), StoreError> {
        if let Some(id) = before {
            let cached = self.bases.cached.iter().position(|(cached, _)| *cached == id);
            let base = match cached.and_then(|index| self.bases.cached.remove(index)) {
                Some((_, base)) => Some(base),
                None => self.engine.engine.snapshot()?.get(&base_key(id))?.map(Base::new),
            };
            let patch = base.as_ref().and_then(|base| base.patch_to(value, PATCH_BYTES + value.len() / PATCH_SHARE));
            if let Some((base, patch)) = base.zip(patch) {
                self.cache(id, base);
                return Ok((id, patch));
            }
        }
        let last = self.bases.counts.keys().next_back().max(self.used.iter().max());
        let id = last.map_or(Some(0), |last| last.checked_add(1)).ok_or_else(damaged)?;
        self.more_rows.push((base_key(id), Some(value.clone())));
        self.cache(id, Base::new(value.clone()));
        Ok((id, Patch::keeping(value.len())))
    }

    fn cache(&mut self, id: u64, base: Base) {
        let (mut count, mut bytes) = (1, base.bytes());
        self.bases.cached.retain(|(_, cached)| {
            (count, bytes) = (count + 1, bytes + cached.bytes());
            count <= CACHED_MAX && bytes <= CACHED_BYTES_MAX
        });
        self.bases.cached.push_front((id, base));
        if self.used.len() < CACHED_MAX {
            self.used.push(id);
        }
    }

    /// Changes the reference of a row.
    fn refer(&mut self, key: &Bytes, before: Option<u64>, after: Option<u64>) {
        if before == after {
            return;
        }
        let reference = after.map(|id| Bytes::copy_from_slice(&id.to_be_bytes()));
        self.more_rows.push(([&[SPACE_REFERENCE][..], key].concat().into(), reference));
        self.bases.references.remove(key);
        if let Some(id) = after {
            self.bases.references.insert(Bytes::copy_from_slice(key), id);
            *self.bases.counts.entry(id).or_default() += 1;
        }
        let Some(id) = before else { return };
        let count = self.bases.counts.entry(id).or_default();
        *count = count.saturating_sub(1);
        if *count == 0 {
            self.bases.counts.remove(&id);
            self.bases.cached.retain(|(cached, _)| *cached != id);
            self.more_rows.push((base_key(id), None));
        }
    }
}

struct PatchedSnapshot(Arc<dyn Snapshot>);

impl PatchedSnapshot {
    fn restore(&self, row: Bytes) -> Result<Bytes, StoreError> {
        let Some(encoded) = row.strip_prefix(MARK) else { return Ok(row) };
        let (id, patch): (Option<u64>, Patch) = codec::decode(encoded).map_err(|_| damaged())?;
        let base = id.map(|id| self.0.get(&base_key(id))?.ok_or_else(damaged)).transpose()?;
        patch.apply(&base.unwrap_or_default(), ROW_BYTES_MAX).ok_or_else(damaged)
    }
}

impl Snapshot for PatchedSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(key)?.map(|row| self.restore(row)).transpose()
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        let end: &[u8] = &[SPACE_REFERENCE];
        let is_below = matches!(upper, Bound::Included(key) | Bound::Excluded(key) if key < end);
        let stored = self.0.cursor(lower, if is_below { upper } else { Bound::Excluded(end) }, reverse)?;
        Ok(Box::new(PatchedCursor { snapshot: self, stored: Some(stored), restored: None }))
    }
}

struct PatchedCursor<'a> {
    snapshot: &'a PatchedSnapshot,
    /// `None` after an error.
    stored: Option<BoxedCursor<'a>>,
    /// The value of the current row, if it is stored as a patch.
    restored: Option<Bytes>,
}

impl RowCursor for PatchedCursor<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        let Some(mut stored) = self.stored.take() else { return Ok(()) };
        stored.advance()?;
        let patch = stored.row().filter(|(_, row)| row.starts_with(MARK));
        self.restored = patch.map(|(_, row)| self.snapshot.restore(Bytes::copy_from_slice(row))).transpose()?;
        self.stored = Some(stored);
        Ok(())
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.stored.as_ref()?.row().map(|(key, row)| (key, self.restored.as_deref().unwrap_or(row)))
    }

    fn owned_row(&self) -> Option<(Bytes, Bytes)> {
        self.stored.as_ref()?.owned_row().map(|(key, row)| (key, self.restored.clone().unwrap_or(row)))
    }
}

fn patched_row(base: Option<u64>, patch: &Patch) -> Result<Bytes, StoreError> {
    let mut row = MARK.to_vec();
    codec::encode_into(&(base, patch), &mut row).map_err(|error| StoreError::Failed(error.to_string()))?;
    Ok(row.into())
}

/// A value that begins like a patch must be stored as one.
fn unpatched_row(value: Bytes) -> Result<Bytes, StoreError> {
    if value.starts_with(MARK) { patched_row(None, &Patch::inserting(value)) } else { Ok(value) }
}

fn base_key(id: u64) -> Bytes {
    [&[SPACE_BASE][..], &id.to_be_bytes()].concat().into()
}

fn damaged() -> StoreError {
    StoreError::Damaged("a row that is stored as a patch cannot be restored".to_owned())
}
