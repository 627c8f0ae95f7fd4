//! Reads, replaces and removes single files of a data directory.

use std::fs;
use std::io::{self, ErrorKind};

use redb::backends::FileBackend;

use super::{Directory, unsynced};
use crate::error::{Error, ErrorInternal as _, Result, is_disk_full, key_error};
use crate::sealing::{Encryption, SmallFile};
use crate::storage::{StoreError, file_backend};
use crate::system::access::private_file;
use crate::system::file_id;
use crate::system::replace::Target;

impl Directory {
    /// Returns the contents of a small file.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match fs::read(self.file(name)) {
            Ok(bytes) => match SmallFile::decode(bytes, &self.encryption) {
                Ok(file) => Ok(Some(file.into_contents())),
                Err(problem) => Err(key_error(&self.file(name), problem)),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::storage(format!("{} cannot be read", self.file(name).display()), error)),
        }
    }

    pub fn open_or_create(&self, name: &str) -> Result<FileBackend, StoreError> {
        file_backend(private_file().create(true).truncate(false).open(self.file(name))?)
    }

    /// Does nothing if the file does not exist.
    pub fn rename(&self, name: &str, renamed: &str, failure: &str) -> Result<()> {
        self.watched.forget(name);
        match fs::rename(self.file(name), self.file(renamed)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::storage(failure, error)),
            _ => Ok(()),
        }
    }

    pub fn remove(&self, name: &str) -> Result<()> {
        match fs::remove_file(self.file(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Error::storage(format!("{} cannot be removed", self.file(name).display()), error))
            }
            _ => Ok(()),
        }
    }

    /// Describes the replacement of a file by one that has the name `new` until then.
    pub fn target(&self, name: &str, new: &str) -> io::Result<Target> {
        if file_id(&self.path)? != self.id {
            return Err(io::Error::other("the data directory was replaced while the node ran: move it back"));
        }
        Ok(Target { old: self.watched.opened(name), ..Target::closed(self.file(name), self.file(new)) })
    }

    /// Replaces a small file, atomically and durably.
    pub fn replace(&self, name: &str, new: &str, bytes: &[u8]) -> Result<()> {
        let encryption = if bytes.is_empty() { &Encryption::OFF } else { &self.encryption };
        let write = |target: Target| target.write(&SmallFile::encode(bytes, encryption)?);
        let installed = self.target(name, new).and_then(write).map_err(|error| {
            let remedy = if is_disk_full(&error) {
                "the disk is full, so free some space".to_owned()
            } else {
                format!("check the disk and the permissions ({error})")
            };
            Error::storage(format!("{} cannot be written: {remedy}", self.path.display()), error)
        })?;
        installed.entry.sync().map_err(|error| unsynced(&self.path, &error))
    }
}
