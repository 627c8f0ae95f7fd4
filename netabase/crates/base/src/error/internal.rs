//! What only the crates of Netabase do with an error.

use std::error::Error as StdError;
use std::io;

use super::Error;

/// The methods of [`Error`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait ErrorInternal: Sized {
    /// Returns the error of a call that has already written or removed this many records.
    fn after_writes(self, records: u64) -> Error;

    /// Returns whether the operation can succeed once the disk has free space.
    fn is_disk_full(&self) -> bool;

    /// Adds to a refused schema that deleting this place starts over. It must have the only copy of the database.
    fn or_start_over(self, place: &str) -> Error;

    fn storage(reason: impl Into<String>, source: impl StdError + Send + Sync + 'static) -> Self;
}

impl ErrorInternal for Error {
    fn after_writes(self, records: u64) -> Error {
        if records == 0 {
            self
        } else {
            Error::Batch { applied: records, index: records, unknown: 0, source: Box::new(self) }
        }
    }

    fn is_disk_full(&self) -> bool {
        let Error::Storage { source: Some(source), .. } = self else { return false };
        source.downcast_ref().is_some_and(is_disk_full)
    }

    fn or_start_over(self, place: &str) -> Error {
        let Error::SchemaMismatch { ours, theirs } = self else { return self };
        let ours = format!(
            "{ours}\n\nIf this is a prototype, you can instead delete {place} to start over. That erases all records"
        );
        Error::SchemaMismatch { ours, theirs }
    }

    fn storage(reason: impl Into<String>, source: impl StdError + Send + Sync + 'static) -> Self {
        Error::Storage { reason: reason.into(), source: Some(Box::new(source)) }
    }
}

/// Returns whether the disk has no free space, or this user has reached the quota.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
