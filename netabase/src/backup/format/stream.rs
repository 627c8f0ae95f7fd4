//! Passes a backup to a writer, plain or encrypted. `parts` has its format.

use std::io::{self, Write};

use crate::backup::encryption::{AgeWriter, BackupEncryption};
use crate::error::{Error, ErrorInternal as _};

pub(crate) enum BackupStream<W> {
    /// With the number of bytes so far.
    Plain(W, u64),
    Encrypted(Box<AgeWriter<W>>),
}

impl<W: Write> BackupStream<W> {
    /// Writes the header of age, so it may block.
    pub(crate) fn begin(writer: W, encryption: &BackupEncryption) -> io::Result<Self> {
        match &encryption.0 {
            None => Ok(BackupStream::Plain(writer, 0)),
            Some(recipients) => Ok(BackupStream::Encrypted(Box::new(recipients.encrypt(writer)?))),
        }
    }

    /// Flushes the writer, and returns it with the length of the stream.
    pub(crate) fn finish(self) -> io::Result<(W, u64)> {
        let (mut writer, bytes) = match self {
            BackupStream::Plain(writer, bytes) => (writer, bytes),
            BackupStream::Encrypted(writer) => writer.finish()?,
        };
        writer.flush()?;
        Ok((writer, bytes))
    }
}

impl<W: Write> Write for BackupStream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            BackupStream::Plain(writer, written) => writer.write(bytes).inspect(|more| *written += *more as u64),
            BackupStream::Encrypted(writer) => writer.write_all(bytes).map(|()| bytes.len()),
        }
    }

    /// Only [`finish`](BackupStream::finish) flushes, since age encrypts whole chunks.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn stream_failed(error: io::Error) -> Error {
    Error::storage(format!("the backup cannot be written ({error}): discard the part that was written"), error)
}
