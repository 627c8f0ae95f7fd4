//! A file whose contents are sealed in [units](super::units). A write to a part of a unit reads it, and seals it again.
//!
//! A unit has a *wrong tag* if it was never written, was torn by a power cut, or is damaged. redb reads the first two kinds only while
//! it checks the last commit after a crash. An error would end that repair, whereas zeros make it use the previous commit.

use std::io::{self, ErrorKind};
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use redb::{BackendError, StorageBackend};

use super::headed_file::HeadedFile;
use super::units::{Unit, contents_length, is_aligned, stored_length};
use crate::sealing::SEAL_BYTES;
use crate::sync::lock;

#[derive(Debug, thiserror::Error)]
#[error("its encrypted part at byte {0} was changed")]
pub(in crate::storage) struct WrongTag(u64);

impl WrongTag {
    pub(in crate::storage) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<WrongTag>())
    }
}

#[derive(Debug)]
pub(super) struct SealedFile {
    pub(super) file: HeadedFile,
    /// That of the contents.
    length: AtomicU64,
    /// Whether a read that meets a wrong tag fails. Otherwise all of it returns zeros.
    pub(super) is_strict: AtomicBool,
    /// Keeps a reader from a unit that an append seals again. Accesses to whole pages do not wait for it.
    partial_access: Mutex<()>,
}

impl SealedFile {
    pub(super) fn new(file: HeadedFile) -> io::Result<Self> {
        let length = AtomicU64::new(contents_length(file.len()?));
        Ok(SealedFile { file, length, is_strict: AtomicBool::new(false), partial_access: Mutex::new(()) })
    }

    fn length(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    fn lock_if_partial(&self, contents: &Range<u64>) -> Option<MutexGuard<'_, ()>> {
        (!is_aligned(contents) || contents.end > self.length()).then(|| lock(&self.partial_access))
    }

    /// Returns the text of a unit that a write changes in part. Sealing a damaged one again would hide the damage.
    fn text_of(&self, unit: Unit) -> io::Result<Vec<u8>> {
        let text_bytes = count(&unit.contents(self.length()));
        let mut stored = vec![0; text_bytes + SEAL_BYTES];
        self.file.read(unit.stored_at(), &mut stored)?;
        if stored.iter().all(|byte| *byte == 0) {
            return Ok(vec![0; text_bytes]);
        }
        self.file
            .cipher()
            .open(&unit.associated(), &mut stored)
            .map(<[u8]>::to_vec)
            .ok_or_else(|| changed_part(unit.stored_at()))
    }

    fn resize(&self, length: u64) -> io::Result<()> {
        let old_length = self.length();
        // The unit in which the shorter of both versions ends gets another length.
        let edge = Unit::at(old_length.min(length));
        let has_edge = length != old_length && edge.start() < old_length.min(length);
        let text = has_edge.then(|| self.text_of(edge)).transpose()?;

        self.file.set_len(stored_length(length))?;
        self.length.store(length, Ordering::Release);
        let Some(mut text) = text else { return Ok(()) };

        text.resize(count(&edge.contents(length)), 0);
        let mut sealed = Vec::new();
        self.file.cipher().seal(&edge.associated(), &text, &mut sealed)?;
        self.file.write(edge.stored_at(), &sealed)
    }
}

impl StorageBackend for SealedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.length())
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        let wanted = at..at.saturating_add(out.len() as u64);
        let _partial = self.lock_if_partial(&wanted);
        let length = self.length();
        if wanted.end > length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if wanted.is_empty() {
            return Ok(());
        }

        let stored_at = Unit::at(at).stored_at();
        let stored_end = stored_length(Unit::at(wanted.end - 1).contents(length).end);
        let mut stored = vec![0; count(&(stored_at..stored_end))];
        self.file.read(stored_at, &mut stored)?;

        for unit in Unit::all_in(&wanted) {
            let contents = unit.contents(length);
            let sealed = &mut stored[count(&(stored_at..unit.stored_at()))..][..count(&contents) + SEAL_BYTES];
            match self.file.cipher().open(&unit.associated(), sealed) {
                Some(text) => out[part_of(&wanted, &contents)].copy_from_slice(&text[part_of(&contents, &wanted)]),
                None if self.is_strict.load(Ordering::Acquire) => return Err(changed_part(unit.stored_at())),
                None => {
                    out.fill(0);
                    break;
                }
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let _partial = lock(&self.partial_access);
        self.resize(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let written = at..at + bytes.len() as u64;
        if written.is_empty() {
            return Ok(());
        }
        let _partial = self.lock_if_partial(&written);
        if written.end > self.length() {
            self.resize(written.end)?;
        }

        let mut sealed = Vec::with_capacity(stored_length(bytes.len() as u64) as usize);
        for unit in Unit::all_in(&written) {
            let contents = unit.contents(self.length());
            let new = &bytes[part_of(&written, &contents)];
            if new.len() == count(&contents) {
                self.file.cipher().seal(&unit.associated(), new, &mut sealed)?;
            } else {
                let mut text = self.text_of(unit)?;
                text[part_of(&contents, &written)].copy_from_slice(new);
                self.file.cipher().seal(&unit.associated(), &text, &mut sealed)?;
            }
        }
        self.file.write(Unit::at(at).stored_at(), &sealed)
    }

    fn close(&self) -> io::Result<()> {
        self.file.stored.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        let is_locked = self.file.stored.try_lock_range(start, end)?;
        if is_locked {
            // Another process may have closed the file, and changed its length, since this one has opened it.
            let _partial = lock(&self.partial_access);
            self.length.store(contents_length(self.file.len()?), Ordering::Release);
        }
        Ok(is_locked)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.stored.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.stored.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.stored.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.stored.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.stored.query_lock_range(start, end)
    }
}

fn count(range: &Range<u64>) -> usize {
    (range.end - range.start) as usize
}

/// Returns the indexes within `whole` that `other` overlaps.
fn part_of(whole: &Range<u64>, other: &Range<u64>) -> Range<usize> {
    count(&(whole.start..other.start.max(whole.start)))..count(&(whole.start..other.end.min(whole.end)))
}

/// Returns the error for a wrong tag at this offset. It counts as damage, and not as a failure of the disk.
pub fn changed_part(at: u64) -> io::Error {
    io::Error::other(WrongTag(at))
}
