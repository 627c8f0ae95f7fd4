//! Opens a redb file without changing it.
//!
//! redb's own read-only mode refuses a file that was not closed properly, which is the usual case after a crash. Here redb repairs the
//! file, and its writes stay in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Mutex;

use redb::StorageBackend;

use super::engine::StoreError;
use super::redb::open_database;
use crate::sync::lock;

const BLOCK_BYTES: usize = 4_096;

/// A file that is only read, with the written blocks on top.
#[derive(Debug)]
pub(crate) struct ReadOnlyFile(Mutex<State>);

#[derive(Debug)]
struct State {
    file: File,
    /// The part of the file that was never cut off.
    file_bytes: u64,
    bytes: u64,
    /// By their offset.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl ReadOnlyFile {
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        let file = File::open(path)?;
        match file.metadata()?.len() {
            // redb would create a database in it.
            0 => Err(StoreError::Damaged("the file is empty".into())),
            bytes => Ok(ReadOnlyFile(Mutex::new(State { file, file_bytes: bytes, bytes, blocks: BTreeMap::new() }))),
        }
    }

    /// Compares every page that is in use with its checksum.
    pub(crate) fn check_pages(self) -> Result<(), StoreError> {
        open_database(self).map(drop)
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
        self.file.seek(SeekFrom::Start(at))?;
        self.file.read_exact(&mut block[..stored])?;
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

    /// redb only sets lengths of whole pages.
    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let mut state = lock(&self.0);
        (state.bytes, state.file_bytes) = (bytes, state.file_bytes.min(bytes));
        state.blocks.split_off(&bytes);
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
