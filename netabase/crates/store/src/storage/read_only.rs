//! Opens a redb file without changing it.
//!
//! redb's own read-only mode refuses a file that was not closed properly, which is the usual case after a crash. Here redb repairs the
//! file, and its writes stay in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use redb::StorageBackend;
use redb::backends::InMemoryBackend;

use super::engine::StoreError;
use super::redb::{file_backend, open_database};
use super::sealed::is_empty_file;
use crate::sealing::Encryption;
use crate::sync::lock;

const BLOCK_BYTES: usize = 4_096;
/// Checking a larger file would delay a start by seconds, during which the cluster lacks a voter.
pub(super) const CHECKED_BYTES_MAX: u64 = 256 << 20;

/// Opens a file for reading. A missing file reads like an empty one.
pub fn read_file(path: &Path) -> Result<Arc<dyn StorageBackend>, StoreError> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Arc::new(InMemoryBackend::new())),
        file => Ok(Arc::new(file_backend(file?)?)),
    }
}

/// Checks the pages of a node's redb file before it is opened, unless that would take long.
pub fn check_small_file(file: Arc<dyn StorageBackend>, encryption: &Encryption) -> Result<(), StoreError> {
    if !(1..=CHECKED_BYTES_MAX).contains(&file.len()?) {
        return Ok(());
    }
    ReadOnlyFile::new(file)?.check_pages(encryption).map_err(StoreError::of_own_file)
}

/// A file that is only read, with the written blocks on top.
#[derive(Debug)]
pub struct ReadOnlyFile(Mutex<State>);

#[derive(Debug)]
struct State {
    file: Arc<dyn StorageBackend>,
    /// The part of the file that was never cut off.
    file_bytes: u64,
    bytes: u64,
    /// By their offset.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl ReadOnlyFile {
    pub fn new(file: Arc<dyn StorageBackend>) -> Result<Self, StoreError> {
        let bytes = file.len()?;
        Ok(ReadOnlyFile(Mutex::new(State { file, file_bytes: bytes, bytes, blocks: BTreeMap::new() })))
    }

    pub fn open(path: &Path, encryption: &Encryption) -> Result<Self, StoreError> {
        ReadOnlyFile::not_empty(read_file(path)?, encryption)
    }

    /// Refuses an empty file, in which redb would create a database.
    pub fn not_empty(file: Arc<dyn StorageBackend>, encryption: &Encryption) -> Result<Self, StoreError> {
        if is_empty_file(&*file, encryption)? {
            return Err(StoreError::Damaged("the file is empty".into()));
        }
        ReadOnlyFile::new(file)
    }

    /// Compares every page that is in use with its checksum.
    pub fn check_pages(self, encryption: &Encryption) -> Result<(), StoreError> {
        open_database(self, encryption).map(drop)
    }
}

/// The offset of a block, a range in it, and the same range in the caller's bytes.
type Part = (u64, Range<usize>, Range<usize>);

impl State {
    fn block(&mut self, at: u64) -> io::Result<Vec<u8>> {
        if let Some(block) = self.blocks.get(&at) {
            return Ok(block.clone());
        }
        let mut block = vec![0; BLOCK_BYTES];
        let stored = self.file_bytes.saturating_sub(at).min(BLOCK_BYTES as u64) as usize;
        if stored > 0 {
            self.file.read(at, &mut block[..stored])?;
        }
        Ok(block)
    }

    /// Splits an access into blocks.
    fn split(&self, at: u64, bytes: usize) -> io::Result<Vec<Part>> {
        if at.checked_add(bytes as u64).is_none_or(|end| end > self.bytes) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let (mut parts, mut done) = (Vec::new(), 0);
        while done < bytes {
            let at = at + done as u64;
            let within = (at % BLOCK_BYTES as u64) as usize;
            let length = (BLOCK_BYTES - within).min(bytes - done);
            parts.push((at - within as u64, within..within + length, done..done + length));
            done += length;
        }
        Ok(parts)
    }
}

impl StorageBackend for ReadOnlyFile {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).bytes)
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        let mut state = lock(&self.0);
        for (block, within, part) in state.split(at, out.len())? {
            out[part].copy_from_slice(&state.block(block)?[within]);
        }
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let mut state = lock(&self.0);
        (state.bytes, state.file_bytes) = (bytes, state.file_bytes.min(bytes));
        state.blocks.split_off(&bytes);
        // An encrypted file can end within a block.
        let within = (bytes % BLOCK_BYTES as u64) as usize;
        if let Some(last) = state.blocks.get_mut(&(bytes - within as u64)) {
            last[within..].fill(0);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = lock(&self.0);
        for (at, within, part) in state.split(at, bytes.len())? {
            let mut block = state.block(at)?;
            block[within].copy_from_slice(&bytes[part]);
            state.blocks.insert(at, block);
        }
        Ok(())
    }
}
