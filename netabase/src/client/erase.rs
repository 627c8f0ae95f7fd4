//! Deletes the files of a copy.

use std::path::Path;

use super::CopyFiles;
#[cfg(feature = "native")]
use crate::directory::{
    Directory, EVENTUAL, EVENTUAL_COMPACT, EVENTUAL_JOURNAL, LOG, REDB, check_key, sync_directory, wait_until_unlocked,
};
use crate::error::{Error, Result};
use crate::memory::Memory;
#[cfg(feature = "native")]
use crate::network::{Identity, IdentityInternal as _};
use crate::sealing::Encryption;
#[cfg(target_family = "wasm")]
use crate::storage::opfs;

/// Does nothing if the directory has no eventually consistent records.
#[cfg(feature = "native")]
pub(crate) async fn erase_copy(path: &Path) -> Result<()> {
    use crate::directory::{Disk as _, wait_until_closed};
    use crate::error::{Cause, ErrorInternal as _};

    let records = path.join(EVENTUAL);
    if !records.try_exists().map_err(|error| Error::storage(format!("`{}` cannot be read", path.display()), error))? {
        return Ok(());
    }

    wait_until_unlocked(path).await;
    let directory = Directory::lock(path, Memory::default(), Encryption::OFF)?;
    // A damaged or an encrypted file does not say whose it is. But a node of a cluster has a log.
    let lacks_log = ![LOG, REDB].iter().any(|name| path.join(name).exists());
    let opened = check_key(path, &Encryption::OFF).and_then(|()| directory.open_eventual_store());
    let is_copy = match opened.and_then(CopyFiles::is_copy) {
        Err(Error::DataDirectory { reason }) if reason.cause() == Some(&Cause::Damaged) => lacks_log,
        Err(Error::EncryptionKey { .. }) => lacks_log,
        known => known?,
    };
    check_is_copy(path, is_copy)?;

    // The records go last, so that a repeated call finds them after an interruption.
    for name in [EVENTUAL_COMPACT, EVENTUAL_JOURNAL, Identity::FILE, EVENTUAL] {
        directory.remove(name)?;
    }
    sync_directory(path)?;

    let disk_full_policy = directory.disk_full_policy();
    drop(directory);
    wait_until_closed(&disk_full_policy).await;
    Ok(())
}

/// Does nothing if the browser has no such file.
#[cfg(target_family = "wasm")]
pub(crate) async fn erase_copy(path: &Path) -> Result<()> {
    let path = path.to_owned();
    // In a task of its own, since the objects of the browser are not `Send`.
    let erase = async move {
        let name = path.to_string_lossy();
        if opfs::exists(&name).await? {
            match opfs::open_copy(&name, &Memory::default(), &Encryption::OFF).await {
                // A user who has forgotten the password must be able to start over.
                Err(Error::EncryptionKey { .. }) => {}
                engine => check_is_copy(&path, CopyFiles::is_copy(std::sync::Arc::new(engine?))?)?,
            }
        }
        opfs::remove_copy(&name).await
    };
    crate::tasks::spawn(erase).await.unwrap_or(Err(Error::ShutDown))
}

fn check_is_copy(path: &Path, is_copy: bool) -> Result<()> {
    if is_copy {
        return Ok(());
    }
    let reason = format!("`{}` has no copy of a client, so nothing was erased: check the path", path.display());
    Err(Error::DataDirectory { reason: reason.into() })
}
