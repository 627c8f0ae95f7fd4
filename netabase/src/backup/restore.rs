//! Finds, downloads and checks the state that a restore writes to a new directory. The file of a `Store` also serves as a backup.

mod increments;
mod numbers;
mod options;
mod report;
mod scheduled;
mod source;
mod store_copy;
mod store_file;

use std::path::Path;
use std::sync::Arc;

pub(crate) use self::increments::{Increments, Part};
pub(crate) use self::numbers::{LaterWrites, skip_lost_numbers};
pub use self::options::Restore;
use self::options::RestoreSource;
pub use self::report::Restored;
use self::scheduled::Download;
pub(crate) use self::source::{BackupContents, OpenBackup, SourceKeys, received_path};
#[cfg(feature = "tools")]
pub(crate) use self::store_copy::StoreCopy;
pub(crate) use self::store_file::StoreFile;
use super::place::Wanted;
use crate::error::{Error, Result};
use crate::storage::archive::ArchiveError;
use crate::storage::{ScratchFolder, StoreError};
use crate::tasks;

/// Returns whether the caller still waits for the restore.
pub(crate) type IsAwaited = Arc<dyn Fn() -> bool + Send + Sync>;

/// Stores what it downloads or receives in `directory`.
pub(crate) async fn open_backup(
    source: RestoreSource,
    wanted: &Wanted,
    keys: SourceKeys,
    directory: &Path,
    is_awaited: IsAwaited,
) -> Result<OpenBackup> {
    let source = tasks::spawn_blocking(move || source.resolve()).await?;
    if !matches!(source, RestoreSource::Scheduled(_)) && (wanted.before.is_some() || wanted.series.is_some()) {
        let reason = "a time or a series needs the folder or the bucket of scheduled backups: name that instead of a single backup";
        return Err(Error::InvalidCall { call: "restore", reason: reason.into() });
    }

    let download = |place| Download {
        place,
        scratch: ScratchFolder { path: directory.to_owned(), encryption: keys.encryption.clone() },
        identity: keys.identity.clone(),
        is_awaited: Arc::clone(&is_awaited),
    };
    match source {
        RestoreSource::Scheduled(place) => download(place.open(None)?).wanted_state(wanted).await,
        RestoreSource::Object(place, name) => download(place.open(None)?).object(&name).await,
        RestoreSource::File(path) => tasks::spawn_blocking(move || keys.open_file(path)).await?,
        RestoreSource::Reader(reader) => {
            let copy = received_path(directory);
            tasks::spawn_blocking(move || keys.receive(reader, copy, &*is_awaited)).await?
        }
    }
}

pub(crate) fn unusable(backup: &Path, error: ArchiveError) -> Error {
    match error {
        ArchiveError::Damaged(what) => Error::Storage {
            reason: format!("the backup `{}` is damaged ({what}): use another copy of it", backup.display()),
            source: None,
        },
        ArchiveError::Foreign(what) => {
            Error::InvalidCall { call: "backup", reason: format!("`{}`: {what}", backup.display()) }
        }
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => match StoreError::from(error) {
            StoreError::Damaged(_) => unusable(backup, ArchiveError::Damaged("an encrypted part was changed")),
            error => error.into_error(),
        },
        ArchiveError::Store(error) => error.into_error(),
        ArchiveError::Source(error) => error,
    }
}
