use std::io::{self, ErrorKind};
use std::ops::Range;

use redb::StorageBackend;

use super::RandomAccessFile;

/// A range of a file that is read and written like a file of its own, so that one file can hold several archives.
#[derive(Debug)]
pub struct FilePart {
    file: RandomAccessFile,
    range: Range<u64>,
}

impl FilePart {
    /// The range may end after the file, which then grows with the part.
    pub fn new(file: RandomAccessFile, range: Range<u64>) -> Self {
        FilePart { file, range }
    }

    /// Returns the offset in the file, if the part has room for so many bytes there.
    fn offset(&self, at: u64, bytes: u64) -> io::Result<u64> {
        let part_bytes = self.range.end - self.range.start;
        let fits = at.checked_add(bytes).is_some_and(|end| end <= part_bytes);
        if fits { Ok(self.range.start + at) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}

impl StorageBackend for FilePart {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?.min(self.range.end).saturating_sub(self.range.start))
    }

    fn read(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(self.offset(at, out.len() as u64)?, out)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(self.offset(bytes, 0)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write(self.offset(at, bytes.len() as u64)?, bytes)
    }
}
