//! Objects as the files of a folder, which may be on a network share.

mod file;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{self, Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::invalid;
use super::objects::{Listed, NewBackup, Objects};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::storage::archive::RandomAccessFile;
use crate::storage::{ScratchFolder, StoreError, file_backend};
use crate::system::access::create_private_directories;
use crate::system::file_id;

/// The paths are absolute, since the program may change its working directory.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// That of the node that writes here.
    data_dir: Option<PathBuf>,
}

impl Folder {
    pub(super) fn new(path: &Path, data_dir: Option<&Path>) -> Result<Self> {
        let path = absolute(path)?;
        let data_dir = data_dir.map(absolute).transpose()?;
        let stays_inside = |rest: &Path| rest.components().all(|part| part != Component::ParentDir);
        if data_dir.as_ref().is_some_and(|data_dir| path.strip_prefix(data_dir).is_ok_and(stays_inside)) {
            return Err(invalid(format!(
                "`{}` is in the data directory, which a repair replaces: choose a folder outside of it",
                path.display()
            )));
        }
        Ok(Folder { path, data_dir })
    }

    fn is_on_data_disk(&self) -> bool {
        let device = |path| Some(file_id(path).ok()??.0);
        device(&self.path).is_some_and(|folder| self.data_dir.as_deref().and_then(device) == Some(folder))
    }

    fn open_file(&self, name: &str) -> Result<Option<File>> {
        match File::open(self.path(name)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.unusable(error)),
        }
    }

    fn unusable(&self, error: io::Error) -> Error {
        let remedy = "check that its disk is mounted, that it exists, and that this user may read and write it";
        Error::storage(format!("the folder `{}` cannot be used: {remedy}", self.path.display()), error)
    }
}

impl Objects for Folder {
    fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.path.clone() } else { self.path.join(name) }
    }

    fn prepare(&self) -> Result<bool> {
        create_private_directories(&self.path).map_err(|error| self.unusable(error))?;
        Ok(self.is_on_data_disk())
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        let files = match fs::read_dir(self.path(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound && !folder.is_empty() => return Ok(Vec::new()),
            files => files.map_err(|error| self.unusable(error))?,
        };
        let mut listing = Vec::new();
        for file in files {
            let file = file.map_err(|error| self.unusable(error))?;
            let metadata = match file.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata.map_err(|error| self.unusable(error))?,
            };
            if let Ok(name) = file.file_name().into_string()
                && metadata.is_file()
            {
                listing.push(Listed { name, bytes: metadata.len() });
            }
        }
        Ok(listing)
    }

    fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let Some(file) = self.open_file(name)? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes).map_err(|error| self.unusable(error))?;
        Ok(Some(bytes.into()))
    }

    fn open(&self, name: &str, _: &ScratchFolder, _: &dyn Fn() -> bool) -> Result<Option<RandomAccessFile>> {
        let Some(file) = self.open_file(name)? else { return Ok(None) };
        Ok(Some(Arc::new(file_backend(file).map_err(StoreError::into_error)?)))
    }

    fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let path = self.path(name);
        if path.exists() {
            // An earlier attempt has failed after the rename, perhaps at the sync. Or this replaces a damaged note, or a claim.
            delete(&path)?;
        }
        create_private_directories(path.parent().unwrap_or(&self.path)).map_err(|error| self.unusable(error))?;
        file::write_small(&bytes, self, &path)
    }

    fn put_backup(&self, name: &str, backup: NewBackup, should_continue: &dyn Fn() -> bool) -> Result<u64> {
        file::write_verified(backup, self, &self.path(name), should_continue)
    }

    fn delete(&self, names: &[String]) -> Result<()> {
        let mut result = Ok(());
        for name in names {
            result = result.and(delete(&self.path(name)));
        }
        result
    }
}

fn absolute(path: &Path) -> Result<PathBuf> {
    path::absolute(path)
        .map_err(|error| invalid(format!("the path `{}` is invalid ({error}): name a folder", path.display())))
}

fn delete(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            let reason = format!("the old backup `{}` cannot be deleted: check the permissions", path.display());
            Err(Error::storage(reason, error))
        }
        _ => Ok(()),
    }
}
