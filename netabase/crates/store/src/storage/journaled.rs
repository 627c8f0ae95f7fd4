//! An engine whose small writes are one write to a [journal](super::journal) and one sync, instead of a commit of redb.
//!
//! ```text
//! small write ─▶ journal, and the recent rows in memory ─┐ the journal is full, a large write, or the end
//! snapshot    ◀─ recent rows │ engine ◀──────────────────┘
//! ```
//! Invariants:
//! - The rows of the engine, followed by the groups of the generation that it names, are all writes in their order.
//! - While there is a journal, its mark stands in the format row. So a release that would ignore the journal refuses the file.
//!   Readers get that row as it was written.
//! - A closed engine needs no journal. Opening one that was not closed takes over its journal, at the latest with the first write.

mod recent;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use bytes::Bytes;

use self::recent::RecentRows;
use super::catch_panic::catch_panic;
use super::changes::Floor;
use super::engine::{Engine, NewRow, Snapshot, StoreError, Urgency};
use super::journal::{Journal, JournalFile, JournalMark, JournalOwner, Ring};
use super::layout;
use crate::error::is_disk_full;
use crate::schema::codec;
use crate::sync::lock;

/// Begins the format row while there is a journal. The last byte is the version.
const MARK: &[u8] = b"\xffnetabase-journal\x01";
/// The random id in the mark already tells the journals of two files apart.
const OWNER: JournalOwner = JournalOwner { salt: 0, journal: "eventual.journal", database: "eventual.redb" };
/// A journal costs several syncs to begin. So this many writes come first, and opening a store to change one row needs none.
const WRITES_WITHOUT_JOURNAL: u32 = 8;
/// For a larger write, a commit costs less than writing the rows twice.
const GROUP_BYTES_MAX: usize = 256 << 10;
/// A quiet store commits its journal once that has pruned this much history.
const PRUNED_BYTES_MAX: u64 = 1 << 20;
/// A pause commits a journal of this size, which has up to 64 groups.
const PAUSE_COMMIT_BYTES: usize = 256 << 10;

pub struct JournaledEngine {
    /// Must be dropped before the engine, whose end shows that all files are closed.
    state: Mutex<State>,
    may_journal: AtomicBool,
    file: JournalFile,
    engine: Arc<dyn Engine>,
}

enum State {
    /// The engine has all rows, and has had this many writes.
    Direct(u32),
    Journaled(OpenJournal),
    /// These rows are in the journal of an earlier run, which takes no further group. They include the format row.
    Replayed(RecentRows),
    /// A write has failed, so it is unknown which rows the files have.
    Failed,
}

struct OpenJournal {
    journal: Journal,
    /// The rows of its groups, and the format row.
    recent: RecentRows,
    /// The rows of the engine.
    base: Arc<dyn Snapshot>,
}

impl JournaledEngine {
    /// Wraps an engine. `file` is its journal, and empty for a new one.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the engine names a journal that may lack writes. Both files are then unchanged.
    pub fn open(engine: Arc<dyn Engine>, file: JournalFile) -> Result<Self, StoreError> {
        let opened = JournaledEngine::open_without_commit(engine, file)?;
        let state = std::mem::replace(&mut *lock(&opened.state), State::Direct(0));
        if let State::Replayed(recent) = state {
            opened.end_journal(recent.newest().into_iter())?;
        }
        Ok(opened)
    }

    /// Like [`open`](Self::open), but only the first write commits the journal. So reads need no free space.
    pub fn open_without_commit(engine: Arc<dyn Engine>, file: JournalFile) -> Result<Self, StoreError> {
        let mut state = State::Direct(0);
        if let Some((mark, format)) = stored_mark(&*engine)? {
            let (_, groups) =
                Journal::open::<Vec<NewRow>>(file.clone(), OWNER, mark).map_err(StoreError::of_own_file)?;
            let mut recent = RecentRows::default();
            recent.add([(format_key(), format)].into_iter().chain(groups.into_iter().flatten()).collect());
            state = State::Replayed(recent);
        }
        Ok(JournaledEngine { state: Mutex::new(state), may_journal: AtomicBool::new(true), file, engine })
    }

    /// Returns whether some rows of this engine may be only in its journal.
    pub fn needs_journal(engine: &dyn Engine) -> Result<bool, StoreError> {
        Ok(stored_mark(engine)?.is_some())
    }

    /// Takes over a journal as far as it is intact, so that a tool can read the rows. Returns the damage, if writes may be missing.
    pub fn salvage(engine: &dyn Engine, file: &JournalFile) -> Result<Option<String>, StoreError> {
        let Some((mark, format)) = stored_mark(engine)? else { return Ok(None) };
        let bytes = file.read_ring()?;
        let ring = Ring::new(file, &bytes, OWNER);
        let rows = ring.leading_groups::<Vec<NewRow>>(mark).into_iter().flatten();
        engine.write(&mut [(format_key(), format)].into_iter().chain(rows), true)?;
        Ok(ring.damage::<Vec<NewRow>>(mark))
    }

    /// With `false`, the next write ends the journal, and each write is a commit.
    pub fn allow_journal(&self, is_allowed: bool) {
        self.may_journal.store(is_allowed, Ordering::Relaxed);
    }

    /// Does the slow work that later writes would wait for: begins the journal, makes room in it, or commits a long one. A web page
    /// calls it when its writes pause, since it has only one thread.
    pub fn use_pause(&self) -> Result<(), StoreError> {
        if !self.may_journal.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut state = lock(&self.state);
        let mut next = match std::mem::replace(&mut *state, State::Failed) {
            State::Direct(writes) => self.begin_journal(Vec::new(), writes)?,
            State::Journaled(open) if open.journal.used_bytes() >= PAUSE_COMMIT_BYTES => {
                self.commit(open.journal, open.recent.newest().into_iter())?
            }
            unchanged => unchanged,
        };
        if let State::Journaled(open) = &mut next {
            open.journal.reserve(PAUSE_COMMIT_BYTES + PAUSE_COMMIT_BYTES / 4)?;
        }
        *state = next;
        Ok(())
    }

    /// Commits the rows of the journal, which must include the format row.
    fn end_journal(&self, mut rows: impl Iterator<Item = NewRow>) -> Result<(), StoreError> {
        self.engine.write(&mut rows, true)?;
        Ok(self.file.set_len(0)?)
    }

    /// Whether the engine has many changes that only the journal has removed. A compaction would copy them.
    fn hides_pruning(&self) -> Result<bool, StoreError> {
        let State::Journaled(open) = &*lock(&self.state) else { return Ok(false) };
        let newest = Floor::stored(&*open.recent.over(Arc::clone(&open.base)))?;
        Ok(newest.dropped.saturating_sub(Floor::stored(&*open.base)?.dropped) >= PRUNED_BYTES_MAX)
    }

    /// Returns the next state.
    fn write_in(&self, state: State, rows: Vec<NewRow>) -> Result<State, StoreError> {
        let bytes: usize = rows.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        let is_small = bytes <= GROUP_BYTES_MAX;
        let may_journal = self.may_journal.load(Ordering::Relaxed);
        match state {
            State::Direct(writes) if is_small && may_journal && writes >= WRITES_WITHOUT_JOURNAL => {
                self.begin_journal(rows, writes)
            }
            State::Direct(writes) => self.write_directly(rows, writes),
            State::Journaled(open) if !may_journal => {
                self.end_journal(open.recent.newest().into_iter().chain(rows))?;
                Ok(State::Direct(0))
            }
            State::Journaled(mut open) => {
                if is_small && !self.engine.awaits_write() && open.journal.append(&encode(&rows)?)? {
                    open.recent.add(rows);
                    return Ok(State::Journaled(open));
                }
                self.commit(open.journal, open.recent.newest().into_iter().chain(rows))
            }
            State::Replayed(recent) => {
                self.end_journal(recent.newest().into_iter().chain(rows))?;
                Ok(State::Direct(1))
            }
            State::Failed => Err(failed()),
        }
    }

    fn write_directly(&self, rows: Vec<NewRow>, writes: u32) -> Result<State, StoreError> {
        self.engine.write(&mut rows.into_iter(), true)?;
        Ok(State::Direct(writes.saturating_add(1)))
    }

    /// Commits these rows together with the mark of a new journal.
    fn begin_journal(&self, rows: Vec<NewRow>, writes: u32) -> Result<State, StoreError> {
        let journal = match Journal::create(self.file.clone(), OWNER) {
            // The engine may still have free pages, or wait for space.
            Err(error) if is_disk_full(&error) => return self.write_directly(rows, writes),
            created => created?,
        };
        let format = (format_key(), self.engine.snapshot()?.get(&format_key())?);
        self.commit(journal, [format].into_iter().chain(rows))
    }

    /// Writes rows to the engine, and begins the next generation. They must include the format row.
    fn commit(&self, mut journal: Journal, rows: impl Iterator<Item = NewRow>) -> Result<State, StoreError> {
        let key = format_key();
        let (formats, others): (Vec<_>, Vec<_>) = rows.partition(|(other, _)| *other == key);
        let format = formats.into_iter().next_back().and_then(|(_, format)| format);
        journal.restart(true, |mark| {
            let marked = [MARK, &encode(&(mark, &format))?].concat();
            self.engine.write(&mut others.into_iter().chain([(key.clone(), Some(marked.into()))]), true)
        })?;

        let mut recent = RecentRows::default();
        recent.add(vec![(key, format)]);
        Ok(State::Journaled(OpenJournal { journal, recent, base: self.engine.snapshot()? }))
    }
}

impl Engine for JournaledEngine {
    fn wrapped(&self) -> Option<&dyn Engine> {
        Some(&*self.engine)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        match &*lock(&self.state) {
            State::Direct(_) => self.engine.snapshot(),
            State::Journaled(open) => Ok(open.recent.over(Arc::clone(&open.base))),
            State::Replayed(recent) => Ok(recent.over(self.engine.snapshot()?)),
            State::Failed => Err(failed()),
        }
    }

    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        match &*lock(&self.state) {
            State::Direct(_) => self.engine.uncached_snapshot(),
            State::Journaled(OpenJournal { recent, .. }) | State::Replayed(recent) => {
                Ok(recent.over(self.engine.uncached_snapshot()?))
            }
            State::Failed => Err(failed()),
        }
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        let mut state = lock(&self.state);
        if !sync && matches!(*state, State::Direct(_)) {
            return self.engine.write(rows, false);
        }
        let before = std::mem::replace(&mut *state, State::Failed);
        *state = self.write_in(before, rows.collect())?;
        Ok(())
    }

    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        if urgency == Urgency::Erase || (urgency == Urgency::Quiet && self.hides_pruning()?) {
            let mut state = lock(&self.state);
            match std::mem::replace(&mut *state, State::Failed) {
                State::Journaled(OpenJournal { recent, .. }) | State::Replayed(recent) => {
                    self.end_journal(recent.newest().into_iter())?;
                }
                State::Direct(_) => self.file.set_len(0)?,
                State::Failed => return Err(failed()),
            }
            *state = State::Direct(0);
        }
        self.engine.compact(urgency)
    }
}

impl Drop for JournaledEngine {
    fn drop(&mut self) {
        if let State::Journaled(open) = std::mem::replace(&mut *lock(&self.state), State::Failed) {
            // If this fails, the next start reads the journal.
            let _ = catch_panic("closing the journal", || self.end_journal(open.recent.newest().into_iter()));
        }
    }
}

impl fmt::Debug for JournaledEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournaledEngine").field("engine", &self.engine).finish_non_exhaustive()
    }
}

fn format_key() -> Bytes {
    layout::meta_key(layout::META_FORMAT)
}

/// Returns the journal that the engine names, and the format row as it was written.
fn stored_mark(engine: &dyn Engine) -> Result<Option<(JournalMark, Option<Bytes>)>, StoreError> {
    let row = engine.snapshot()?.get(&format_key())?;
    let marked = row.as_deref().and_then(|row| row.strip_prefix(MARK)).map(codec::decode).transpose();
    marked.map_err(|error| StoreError::Damaged(format!("the mark of its journal cannot be decoded: {error}")))
}

fn encode(value: &impl serde::Serialize) -> io::Result<Vec<u8>> {
    codec::encode(value).map_err(io::Error::other)
}

fn failed() -> StoreError {
    StoreError::Failed("an earlier write has failed".to_owned())
}
