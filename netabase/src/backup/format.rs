//! Writes a backup: the records of this node in one file or stream, while the node runs. `parts` has the format.
//!
//! Invariants:
//! - A file under the requested name is complete, and both the file and its name are durable if its file system has syncs.
//! - On Unix, only its owner can read the file.
//! - An existing file is never changed.
//! - No file is left behind under another name.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

pub(crate) use self::increment::{ChangedRows, Increment, StoreState};
pub(crate) use self::output::BackupOutput;
pub(crate) use self::parts::{BackupParts, BackupSource, LEFT_OUT, label, label_text};
pub(crate) use self::room::{has_room_for_copy, limit_view};
pub(crate) use self::stream::{BackupStream, stream_failed};
use crate::backup::encryption::BackupEncryption;
use crate::error::{Error, Result};
use crate::storage::archive::ArchiveError;
pub(crate) use crate::storage::backup_file::{PartialBackup, failed};

mod increment;
mod output;
mod parts;
mod room;
mod stream;

/// Writes a backup to a new file, and returns its length. Calls `should_continue` from time to time, and stops if it
/// returns `false`.
pub(crate) fn write(
    parts: &BackupParts<BackupSource>,
    path: &Path,
    encryption: &BackupEncryption,
    should_continue: &dyn Fn() -> bool,
) -> Result<u64> {
    let unfinished = PartialBackup::create(path)?;
    let output = BackupOutput::new(Arc::new(unfinished.open(path)?), encryption);
    let (_, bytes) =
        write_to(parts, output.writer(), &output.encryption, should_continue, |error| failed(path, error))?;
    unfinished.finish(path)?;
    Ok(bytes)
}

/// The same for a stream. Also returns the writer.
pub(crate) fn write_to<W: Write>(
    parts: &BackupParts<BackupSource>,
    writer: W,
    encryption: &BackupEncryption,
    should_continue: &dyn Fn() -> bool,
    failed: impl FnOnce(io::Error) -> Error,
) -> Result<(W, u64)> {
    encode(parts, writer, encryption, should_continue).map_err(|error| match error {
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => failed(error),
        ArchiveError::Store(error) => error.into_error(),
        ArchiveError::Source(error) => error,
        error => Error::Storage { reason: format!("the backup cannot be written: {error}"), source: None },
    })
}

/// The same for a caller that words its errors itself.
pub(super) fn encode<W: Write>(
    parts: &BackupParts<BackupSource>,
    writer: W,
    encryption: &BackupEncryption,
    should_continue: &dyn Fn() -> bool,
) -> Result<(W, u64), ArchiveError> {
    let mut stream = BackupStream::begin(writer, encryption)?;
    parts.write(&mut stream, should_continue)?;
    Ok(stream.finish()?)
}
