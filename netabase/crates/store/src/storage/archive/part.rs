use std::io::{self, ErrorKind};
use std::ops::Range;

use redb::StorageBackend;

use super::RandomAccessFile;

/// A range of a file that is read like a file of its own, so that one file can hold several archives.
#[derive(Debug)]
pub struct FilePart {
    file: RandomAccessFile,
    range: Range<u64>,
}

impl FilePart {
    pub fn new(file: RandomAccessFile, range: Range<u64>) -> Self {
        FilePart { file, range }
    }
}

impl StorageBackend for FilePart {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?.min(self.range.end).saturating_sub(self.range.start))
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        if at.checked_add(out.len() as u64).is_none_or(|end| end > self.range.end - self.range.start) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.file.read(self.range.start + at, out)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
