//! Turns the writes to the file of a backup into a stream. `parts` has its format.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::sync::Mutex;

use redb::StorageBackend;

use super::parts::STREAM_HEAD;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::sync::lock;

/// A file that takes the archives in order, and then the header. It has the writer until the end, and the number of written bytes.
pub(crate) struct BackupStream<W>(Mutex<Option<(W, u64)>>);

impl<W: Write> BackupStream<W> {
    pub(crate) fn new(writer: W) -> Self {
        BackupStream(Mutex::new(Some((writer, 0))))
    }

    /// Flushes the writer, and returns it with the length of the stream.
    pub(crate) fn finish(&self) -> Result<(W, u64)> {
        let (mut writer, bytes) = lock(&self.0).take().ok_or(Error::ShutDown)?;
        writer.flush().map_err(stream_failed)?;
        Ok((writer, bytes))
    }
}

pub(crate) fn stream_failed(error: io::Error) -> Error {
    Error::storage(format!("the backup cannot be written ({error}): discard the part that was written"), error)
}

impl<W> fmt::Debug for BackupStream<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupStream")
    }
}

impl<W: Write + Send + 'static> StorageBackend for BackupStream<W> {
    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut stream = lock(&self.0);
        let (writer, written) = stream.as_mut().ok_or(ErrorKind::BrokenPipe)?;
        if *written == 0 {
            writer.write_all(STREAM_HEAD)?;
            *written = STREAM_HEAD.len() as u64;
        }
        if at != *written && at != 0 {
            return Err(io::Error::other("its parts are not in order"));
        }
        *written += bytes.len() as u64;
        writer.write_all(bytes)
    }
}
