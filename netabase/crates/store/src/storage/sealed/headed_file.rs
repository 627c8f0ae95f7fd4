//! A file that begins with the head of its encryption. Its user sees the bytes after that, unchanged.
//!
//! Invariants:
//! - Opening writes nothing.
//! - The head is synced before the file gets contents. So a file whose head is blank has never had any.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::StorageBackend;

use crate::sealing::{Cipher, Encryption, HEAD_BYTES, HEAD_COPIES_AT, Head};
use crate::storage::StoreError;
use crate::storage::archive::RandomAccessFile;

const CONTENTS_AT: u64 = HEAD_BYTES as u64;
/// Windows refuses to read a file that another process has locked.
const ERROR_LOCK_VIOLATION: i32 = 33;

#[derive(Debug)]
pub(in crate::storage) struct HeadedFile {
    pub(super) stored: RandomAccessFile,
    head: Head,
    /// Without it, the file counts as empty, and the first write replaces what it has.
    has_head: AtomicBool,
    /// Whether it has bytes, but no intact head.
    pub(super) is_damaged: bool,
}

impl HeadedFile {
    /// Returns `None` if the encryption is off.
    pub(in crate::storage) fn open(
        stored: &RandomAccessFile,
        encryption: &Encryption,
    ) -> Result<Option<Self>, StoreError> {
        let Some(key) = encryption.key() else { return Ok(None) };
        let start = read_start(&**stored).map_err(|error| match error.raw_os_error() {
            Some(ERROR_LOCK_VIOLATION) if cfg!(windows) => StoreError::Locked,
            _ => error.into(),
        })?;
        let head = Head::read(&start, encryption)?;

        let is_damaged = head.is_none() && (stored.len()? > CONTENTS_AT || start.iter().any(|byte| *byte != 0));
        Ok(Some(HeadedFile {
            stored: stored.clone(),
            has_head: AtomicBool::new(head.is_some()),
            head: head.map_or_else(|| Head::random(key), Ok)?,
            is_damaged,
        }))
    }

    pub(in crate::storage) fn cipher(&self) -> &Cipher {
        &self.head.cipher
    }

    fn write_head_if_missing(&self) -> io::Result<()> {
        if self.has_head.load(Ordering::Acquire) {
            return Ok(());
        }
        let copy = self.head.encode_copy()?;
        let mut block = vec![0; HEAD_BYTES];
        for at in HEAD_COPIES_AT {
            block[at..][..copy.len()].copy_from_slice(&copy);
        }

        self.stored.set_len(CONTENTS_AT)?;
        self.stored.write(0, &block)?;
        self.stored.sync_data()?;
        self.has_head.store(true, Ordering::Release);
        Ok(())
    }
}

impl StorageBackend for HeadedFile {
    fn len(&self) -> io::Result<u64> {
        if self.has_head.load(Ordering::Acquire) { Ok(self.stored.len()?.saturating_sub(CONTENTS_AT)) } else { Ok(0) }
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        if out.is_empty() { Ok(()) } else { self.stored.read(CONTENTS_AT + at, out) }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        if bytes == 0 {
            self.stored.set_len(0)?;
            self.has_head.store(false, Ordering::Release);
            return Ok(());
        }
        self.write_head_if_missing()?;
        self.stored.set_len(CONTENTS_AT + bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.stored.sync_data()
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_head_if_missing()?;
        self.stored.write(CONTENTS_AT + at, bytes)
    }
}

/// Returns the bytes of a file that may be its head.
pub fn read_start(file: &dyn StorageBackend) -> io::Result<Vec<u8>> {
    let mut start = vec![0; file.len()?.min(CONTENTS_AT) as usize];
    file.read(0, &mut start)?;
    Ok(start)
}

/// Gives both copies of the head the current key, unless they have it. That also repairs a damaged copy.
pub fn change_key(file: &dyn StorageBackend, encryption: &Encryption) -> Result<(), StoreError> {
    let start = read_start(file)?;
    let head = Head::read(&start, encryption)?.filter(|head| !head.is_current && start.len() == HEAD_BYTES);
    let Some(head) = head else { return Ok(()) };

    // A power cut can destroy the copy that is being written, so the other one must be intact.
    let others = HEAD_COPIES_AT.into_iter().filter(|at| *at != head.read_at);
    for at in others.chain([head.read_at]) {
        file.write(at as u64, &head.encode_copy()?)?;
        file.sync_data()?;
    }
    Ok(())
}
