//! Opens the contents of a file, whether that is encrypted or not.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use redb::StorageBackend;

use super::file::SealedFile;
use super::headed_file::HeadedFile;
use super::units::Unit;
use crate::sealing::{Encryption, HEAD_BYTES};
use crate::storage::StoreError;
use crate::storage::archive::{RandomAccessFile, write};

/// A multiple of the size of a unit.
const COPIED_BYTES: usize = 256 << 10;

/// At first, a part with a wrong tag reads as zeros. That suits a reader with checksums of its own.
#[derive(Debug)]
pub struct Contents {
    pub file: RandomAccessFile,
    sealed: Option<Arc<SealedFile>>,
}

impl Contents {
    /// For a file that can be created again, such as a snapshot. With a damaged head, it is empty.
    pub fn open(stored: RandomAccessFile, encryption: &Encryption) -> Result<Self, StoreError> {
        let Some(headed) = HeadedFile::open(&stored, encryption)? else {
            return Ok(Contents { file: stored, sealed: None });
        };
        let sealed = Arc::new(SealedFile::new(headed)?);
        Ok(Contents { file: sealed.clone(), sealed: Some(sealed) })
    }

    /// For a file that must not be replaced by an empty one.
    pub fn open_intact(stored: RandomAccessFile, encryption: &Encryption) -> Result<Self, StoreError> {
        let contents = Contents::open(stored, encryption)?;
        if contents.sealed.as_ref().is_some_and(|sealed| sealed.file.is_damaged) {
            return Err(StoreError::Foreign(
                "it begins with neither a database nor an intact head of an encrypted one".into(),
            ));
        }
        Ok(contents)
    }

    /// From now on, a read fails at a wrong tag.
    pub fn make_strict(&self) {
        if let Some(sealed) = &self.sealed {
            sealed.is_strict.store(true, Ordering::Release);
        }
    }

    /// Passes all contents to `take`, in order. Returns their hash.
    pub fn read_all(&self, mut take: impl FnMut(u64, &[u8]) -> io::Result<()>) -> io::Result<blake3::Hash> {
        let length = self.file.len()?;
        let mut hasher = blake3::Hasher::new();
        let mut buffer = vec![0; COPIED_BYTES];
        for at in (0..length).step_by(COPIED_BYTES) {
            let part = &mut buffer[..(length - at).min(COPIED_BYTES as u64) as usize];
            self.read_units(at, part)?;
            hasher.update(part);
            take(at, part)?;
        }
        Ok(hasher.finalize())
    }

    /// Fills an empty file with these contents, syncs it, and reads it again.
    pub fn copy_to(&self, stored: RandomAccessFile, encryption: &Encryption) -> Result<(), StoreError> {
        let copy = Contents::open(Arc::clone(&stored), encryption)?;
        let hash = self.read_all(|at, part| write(&*copy.file, at, part))?;
        copy.file.sync_data()?;

        let written = Contents::open_intact(stored, encryption)?;
        written.make_strict();
        if written.read_all(|_, _| Ok(()))? != hash {
            return Err(StoreError::Io(io::Error::other("a copy differs from what was written to it")));
        }
        Ok(())
    }

    /// Reads each unit by itself, so that a torn or unwritten one does not turn its neighbours into zeros.
    fn read_units(&self, at: u64, part: &mut [u8]) -> io::Result<()> {
        if self.sealed.is_none() {
            return self.file.read(at, part);
        }
        let end = at + part.len() as u64;
        for contents in Unit::all_in(&(at..end)).map(|unit| unit.contents(end)) {
            self.file.read(contents.start, &mut part[(contents.start - at) as usize..(contents.end - at) as usize])?;
        }
        Ok(())
    }
}

/// Returns whether a file has no contents. It may have a head.
pub fn is_empty_file(stored: &dyn StorageBackend, encryption: &Encryption) -> io::Result<bool> {
    Ok(stored.len()? <= if encryption.is_on() { HEAD_BYTES as u64 } else { 0 })
}
