//! Compares a key with all files of a directory before anything else reads them, and changes it.

use std::fs::File;
use std::io;
use std::path::Path;

use super::conversion::check_not_converting;
use super::own_files::{Kind, LEFT_PREFIX, OwnFile};
use crate::error::{Error, ErrorInternal as _, KeyProblem, Result, key_error};
use crate::sealing::{Encryption, Head, SmallFile};
use crate::storage::{StoreError, change_key, file_backend};

const LOG_TARGET: &str = "netabase::directory::keys";

/// Fails if the key does not fit a file, or if one is missing. Changes nothing.
pub fn check_key(directory: &Path, encryption: &Encryption) -> Result<()> {
    check_not_converting(directory)?;
    // The code that needs an unreadable file reports it.
    for file in OwnFile::all_in(directory).unwrap_or_default() {
        if !matches!(file.kind, Kind::Temporary | Kind::SetAside)
            && let Ok(start) = file.read_start()
        {
            check_file(&file, start, encryption)?;
        }
    }
    Ok(())
}

pub(super) fn check_file(file: &OwnFile, start: Vec<u8>, encryption: &Encryption) -> Result<()> {
    let checked = match file.kind {
        Kind::OtherEngine if encryption.is_on() => Err(KeyProblem::NotEncrypted),
        _ if file.is_small() => SmallFile::decode(start, encryption).map(drop),
        _ => Head::read(&start, encryption).map(drop),
    };
    checked.map_err(|problem| key_error(&file.path, problem))
}

/// Gives each file with the previous key the current one. The directory must be locked, and checked.
pub(super) fn change_keys(directory: &Path, encryption: &Encryption) -> Result<()> {
    if !encryption.is_on() {
        return Ok(());
    }
    let files = OwnFile::all_in(directory).map_err(|error| unchanged(directory, error))?;
    for file in files {
        if file.name.starts_with(LEFT_PREFIX) && file.path.is_dir() {
            change_keys(&file.path, encryption)?;
        } else if let Err(error) = change_file(&file, encryption) {
            if !matches!(file.kind, Kind::Temporary | Kind::SetAside) {
                return Err(unchanged(&file.path, error));
            }
            let path = file.path.display();
            tracing::warn!(target: LOG_TARGET, %path, %error, "a file that is not in use may keep an earlier key: delete it");
        }
    }
    Ok(())
}

/// Skips a file with a third key. After the check, that can only be one which the node does not need.
fn change_file(file: &OwnFile, encryption: &Encryption) -> io::Result<()> {
    let start = file.read_start()?;
    if file.is_small() {
        return SmallFile::decode(start, encryption).map_or(Ok(()), |small| small.change_key(&file.path, encryption));
    }
    if !matches!(Head::read(&start, encryption), Ok(Some(Head { is_current: false, .. }))) {
        return Ok(());
    }

    let stored = file_backend(File::options().read(true).write(true).open(&file.path)?);
    stored.and_then(|stored| change_key(&stored, encryption)).map_err(StoreError::into_io)
}

fn unchanged(path: &Path, error: io::Error) -> Error {
    let remedy = "check the disk and the permissions, and try again with the same keys";
    Error::storage(format!("the key of `{}` cannot be checked or changed ({error}): {remedy}", path.display()), error)
}
