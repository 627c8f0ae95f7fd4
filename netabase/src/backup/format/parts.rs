//! The format of a backup: an archive (`storage::archive`) for each kind of records, and a header.
//!
//! ```text
//! STREAM_HEAD 28
//! the replicated records              missing in a backup of a private network
//! the eventually consistent records   missing if the schema has none
//! magic 8 | format BE4 | length of the first archive BE8 | length of the second archive BE8
//! ```
//! The header is last, since a stream cannot return to its beginning when the lengths are known. The plain files of 0.1 have it in the
//! place of [`STREAM_HEAD`].
//!
//! Invariant: a damaged or shortened file is refused. The lengths in the header must add up to that of the file, and each
//! archive ends with a hash.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::room::limit_view;
use crate::directory::Disk;
use crate::machine::ArchiveSource;
use crate::network::ClusterId;
use crate::storage::archive::{self, ArchiveError, FilePart, RandomAccessFile};
use crate::storage::layout;

const MAGIC: &[u8; 8] = b"netaback";
/// Must be raised with every change of the format above.
const FORMAT: u32 = 1;
const HEADER_BYTES: u64 = 8 + 4 + 8 + 8;
/// Begins a backup whose header is last.
const STREAM_HEAD: &[u8; HEADER_BYTES as usize] = b"netabase backup, header last";

/// The replicated rows that a new cluster does not take over: sessions, which no client can continue, and the roster. The roster
/// is also secret, since the publisher key and the recall keys of the running cluster derive from it.
pub(crate) const LEFT_OUT: &[u8] = &[layout::SPACE_SESSION, layout::SPACE_ROSTER];

/// The two kinds of records in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupParts<T> {
    /// The records that the members of a cluster replicate through the log.
    pub(crate) replicated: Option<T>,
    /// The records with `consistency = "eventual"`.
    pub(crate) eventual: Option<T>,
}

impl<T> BackupParts<T> {
    pub(crate) fn map<'p, U>(&'p self, mut convert: impl FnMut(&'p T) -> U) -> BackupParts<U> {
        BackupParts {
            replicated: self.replicated.as_ref().map(&mut convert),
            eventual: self.eventual.as_ref().map(convert),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.replicated.iter().chain(&self.eventual)
    }

    /// Returns whether both have the same kinds of records, and the condition holds for each kind.
    pub(crate) fn all_with<U>(&self, other: &BackupParts<U>, holds: impl Fn(&T, &U) -> bool) -> bool {
        self.map(|_| ()) == other.map(|_| ()) && self.iter().zip(other.iter()).all(|(ours, theirs)| holds(ours, theirs))
    }
}

/// The rows for an archive, and the id of the cluster or the copy that they come from.
pub(crate) type BackupSource = (ClusterId, ArchiveSource);

impl BackupParts<BackupSource> {
    /// Returns the round of the replicated records, or 0 if there are none.
    pub(crate) fn round(&self) -> u64 {
        self.replicated.as_ref().map_or(0, |(_, state)| state.round())
    }

    /// Makes the backup fail before it fills the disk of its running node.
    pub(crate) fn limited_by(self, disk: Arc<dyn Disk>) -> Self {
        for (_, source) in self.iter() {
            limit_view(&disk, source);
        }
        self
    }

    /// Writes the plain backup. Calls `should_continue` from time to time, and stops if it returns `false`.
    pub(crate) fn write(&self, writer: &mut dyn Write, should_continue: &dyn Fn() -> bool) -> Result<(), ArchiveError> {
        writer.write_all(STREAM_HEAD)?;

        let mut append = |part: &Option<BackupSource>, left_out: &[u8]| -> Result<u64, ArchiveError> {
            let Some((id, state)) = part else { return Ok(0) };
            let archive =
                state.encode(left_out, label(*id), &mut |_, chunk| writer.write_all(chunk), should_continue)?;
            Ok(archive.written.id.bytes)
        };
        let lengths = [append(&self.replicated, LEFT_OUT)?, append(&self.eventual, &[])?].map(u64::to_be_bytes);

        let header = [&MAGIC[..], &FORMAT.to_be_bytes(), &lengths.concat()].concat();
        Ok(writer.write_all(&header)?)
    }
}

impl BackupParts<FilePart> {
    /// Finds the archives in a backup. They are not checked yet.
    pub(crate) fn open(file: RandomAccessFile) -> Result<Self, ArchiveError> {
        let bytes = file.len()?;
        if bytes < HEADER_BYTES {
            return Err(ArchiveError::Damaged("it ends early"));
        }
        let part = |range: Range<u64>| (!range.is_empty()).then(|| FilePart::new(Arc::clone(&file), range));
        if read(&file, 0)? == *archive::MAGIC {
            // Before backups contained eventually consistent records, they had the format of a snapshot file.
            return Ok(BackupParts { replicated: part(0..bytes), eventual: None });
        }
        let is_stream = read(&file, 0)? == *STREAM_HEAD;
        let (header, end) = if is_stream { (bytes - HEADER_BYTES, bytes - HEADER_BYTES) } else { (0, bytes) };
        if read(&file, header)? != *MAGIC {
            if is_stream {
                return Err(ArchiveError::Damaged("it ends early"));
            }
            return Err(ArchiveError::Foreign("it is not a backup of Netabase".into()));
        }
        let format = u32::from_be_bytes(read(&file, header + 8)?);
        if format != FORMAT {
            return Err(ArchiveError::Foreign(format!("its format is {format}, this version reads {FORMAT}")));
        }
        let [replicated, eventual] = [read(&file, header + 12)?, read(&file, header + 20)?].map(u64::from_be_bytes);
        let middle = HEADER_BYTES.checked_add(replicated);
        let Some(middle) = middle.filter(|middle| middle.checked_add(eventual) == Some(end)) else {
            return Err(ArchiveError::Damaged("its length is wrong"));
        };
        Ok(BackupParts { replicated: part(HEADER_BYTES..middle), eventual: part(middle..end) })
    }
}

/// Returns the hash that stands for an id in a backup. The keys with which members find each other in a DHT derive from the id.
pub(crate) fn label(id: ClusterId) -> [u8; 16] {
    let hash = blake3::derive_key("netabase source of a backup v1", &id.0);
    std::array::from_fn(|at| hash[at])
}

/// Returns that hash as the notes of a series have it.
pub(crate) fn label_text(label: [u8; 16]) -> String {
    data_encoding::HEXLOWER.encode(&label)
}

fn read<const N: usize>(file: &RandomAccessFile, at: u64) -> Result<[u8; N], ArchiveError> {
    let mut bytes = [0; N];
    file.read(at, &mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;
