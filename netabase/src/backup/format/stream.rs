//! Turns the writes to the file of a backup into a stream. `parts` has its format.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::sync::Mutex;

use redb::StorageBackend;

use super::parts::STREAM_HEAD;
use crate::backup::encryption::{AgeWriter, BackupEncryption};
use crate::error::{Error, ErrorInternal as _};
use crate::sync::lock;

/// A file that takes the archives in order, and then the header.
pub(crate) struct BackupStream<W>(Mutex<State<W>>);

enum State<W> {
    /// The first write begins the stream, since it runs on a thread that may block.
    New(W, BackupEncryption),
    /// With the number of plain bytes so far.
    Begun(Output<W>, u64),
    Ended,
}

enum Output<W> {
    Plain(W),
    Encrypted(AgeWriter<W>),
}

impl<W: Write> Output<W> {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Output::Plain(writer) => writer.write_all(bytes),
            Output::Encrypted(writer) => writer.write_all(bytes),
        }
    }
}

impl<W: Write> State<W> {
    /// Returns the output, and how many plain bytes it has got.
    fn take_output(&mut self) -> io::Result<(Output<W>, u64)> {
        let mut output = match std::mem::replace(self, State::Ended) {
            State::New(writer, BackupEncryption(None)) => Output::Plain(writer),
            State::New(writer, BackupEncryption(Some(recipients))) => Output::Encrypted(recipients.encrypt(writer)?),
            State::Begun(output, written) => return Ok((output, written)),
            State::Ended => return Err(ErrorKind::BrokenPipe.into()),
        };
        output.write_all(STREAM_HEAD)?;
        Ok((output, STREAM_HEAD.len() as u64))
    }
}

impl<W: Write> BackupStream<W> {
    pub(crate) fn new(writer: W, encryption: BackupEncryption) -> Self {
        BackupStream(Mutex::new(State::New(writer, encryption)))
    }

    /// Flushes the writer, and returns it with the length of the stream.
    pub(crate) fn finish(&self) -> io::Result<(W, u64)> {
        let (mut writer, bytes) = match lock(&self.0).take_output()? {
            (Output::Plain(writer), bytes) => (writer, bytes),
            (Output::Encrypted(writer), _) => writer.finish()?,
        };
        writer.flush()?;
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
        let mut state = lock(&self.0);
        let (mut output, written) = state.take_output()?;
        if at != written && at != 0 {
            return Err(io::Error::other("its parts are not in order"));
        }
        output.write_all(bytes)?;
        *state = State::Begun(output, written + bytes.len() as u64);
        Ok(())
    }
}
