//! Turns a backup in the format of age into the file of a [`Store`](super::Store).

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use crate::backup::{BackupIdentity, decrypted};
use crate::error::{Error, Result};
use crate::sealing::Encryption;
use crate::storage::backup_file::PartialBackup;
use crate::storage::{Contents, StoreError, file_backend, read_start};
use crate::system::access::create_private_directories;
use crate::system::directory_of;

pub(super) fn restore(backup: &Path, identity: &BackupIdentity, path: &Path, encryption: &Encryption) -> Result<()> {
    let refused = |reason| Error::InvalidCall { call: "restore", reason };
    let failed = |error: StoreError| {
        let (backup, path) = (backup.display(), path.display());
        let remedy = "check both paths and the disk, or use another copy of the backup";
        Error::Storage {
            reason: format!("`{backup}` cannot be restored to `{path}` ({error}): {remedy}"),
            source: None,
        }
    };
    if path.exists() {
        return Err(refused(format!(
            "`{}` exists, and a restore overwrites nothing: choose another path",
            path.display()
        )));
    }

    let stored = File::open(backup).map_err(StoreError::Io).and_then(file_backend).map_err(failed)?;
    let contents = decrypted(Arc::new(stored), backup, Some(identity))?;
    if !read_start(&*contents).map_err(|error| failed(error.into()))?.starts_with(b"redb") {
        let remedy =
            "a backup of a node needs `Netabase::restore_with`, and one with the key of its store opens as it is";
        return Err(refused(format!("`{}` has no plain `Store` in it: {remedy}", backup.display())));
    }

    create_private_directories(directory_of(path)).map_err(|error| failed(error.into()))?;
    let unfinished = PartialBackup::create(path)?;
    let copy = Arc::new(unfinished.open(path)?);
    Contents::open(contents, &Encryption::OFF)
        .and_then(|contents| contents.copy_to(copy, encryption))
        .map_err(failed)?;
    unfinished.finish(path)
}
