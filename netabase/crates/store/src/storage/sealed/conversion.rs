//! Encrypts or decrypts single files by copying them.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use super::{Contents, change_key, read_start};
use crate::error::{Error, ErrorInternal as _, Result, is_disk_full, key_error};
use crate::sealing::{Encryption, EncryptionKey, Form, SmallFile};
use crate::storage::archive::RandomAccessFile;
use crate::storage::file_lock::{lock_until_closed, retry_while_locked};
use crate::storage::{FileLock, NamedFile, ReadOnlyFile, StoreError, file_backend};
use crate::system::file_id;
use crate::system::replace::{Manager, OldFile, Target, recover};

/// What `encrypt` or `decrypt` has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Converted {
    /// This call has converted the files.
    Now,
    /// They needed no conversion.
    Already,
    /// The path does not exist, or is a directory that no node or client has used.
    NoFiles,
}

#[derive(Debug)]
pub struct Conversion {
    from: Encryption,
    to: Encryption,
}

impl Conversion {
    pub fn encrypting(key: EncryptionKey) -> Self {
        Conversion { from: Encryption::OFF, to: key.into() }
    }

    pub fn decrypting(key: EncryptionKey) -> Self {
        Conversion { from: key.into(), to: Encryption::OFF }
    }

    pub fn from(&self) -> &Encryption {
        &self.from
    }

    pub fn to(&self) -> &Encryption {
        &self.to
    }

    /// Returns the side that has the key.
    pub fn key(&self) -> &Encryption {
        if self.to.is_on() { &self.to } else { &self.from }
    }

    pub fn copy(&self, source: RandomAccessFile, copy: RandomAccessFile) -> Result<(), StoreError> {
        let contents = Contents::open_intact(source, &self.from)?;
        contents.make_strict();
        contents.copy_to(copy, &self.to)
    }

    /// Only the free pages of a redb file may have a wrong tag, so the others are checked first.
    pub fn copy_database(&self, source: RandomAccessFile, copy: RandomAccessFile) -> Result<(), StoreError> {
        ReadOnlyFile::not_empty(Arc::clone(&source), &self.from)?.check_pages(&self.from)?;
        Contents::open_intact(source, &self.from)?.copy_to(copy, &self.to)
    }

    /// Returns the form of the files that need a conversion.
    pub fn old_form(&self) -> Form {
        if self.to.is_on() { Form::Plain } else { Form::Encrypted }
    }

    pub fn convert_small_file(&self, file: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        let is_intact = Form::of_small_file(&file) == self.old_form();
        match SmallFile::decode(file, &self.from)? {
            SmallFile::Plain(contents) | SmallFile::Decrypted { contents, .. } if is_intact => {
                Ok(SmallFile::encode(&contents, &self.to)?)
            }
            _ => Err(StoreError::Damaged("it does not match its checksum".into())),
        }
    }

    /// Converts the file of a closed `Store`, or that of an identity.
    pub fn convert_file(&self, path: &Path) -> Result<Converted> {
        retry_while_locked(|| self.replace_file(path)).map_err(|error| match error {
            StoreError::Locked => NamedFile::of_standalone(path).open_error(error),
            error => self.error(path, error),
        })
    }

    fn replace_file(&self, path: &Path) -> Result<Converted, StoreError> {
        recover(path)?;
        if !path.try_exists()? {
            return Ok(Converted::NoFiles);
        }
        let old = OldFile::Open(file_id(path)?);
        let file = FileLock(File::options().read(true).write(true).open(path)?);
        lock_until_closed(&file)?;
        let source: RandomAccessFile = Arc::new(file_backend(file.try_clone()?)?);

        let start = read_start(&*source)?;
        let is_small = Form::of_small_file(&start) != Form::Unknown;
        let form = if is_small { Form::of_small_file(&start) } else { Form::of_large_file(&start) };
        if form == Form::Unknown {
            return Err(StoreError::Explained(format!(
                "`{}` is neither the file of a `Store` nor that of an identity: correct the path. For a backup, use `age`",
                path.display()
            )));
        }
        if form != self.old_form() {
            if is_small {
                SmallFile::decode(start, &self.to)?.change_key(path, &self.to)?;
            } else {
                change_key(&*source, &self.to)?;
            }
            return Ok(Converted::Already);
        }

        let path = path.canonicalize()?;
        let mut temporary = path.clone().into_os_string();
        temporary.push(".netabase-copy");
        let copy = Target { path, temporary: temporary.into(), old, manager: Manager::User }.begin()?;
        if is_small {
            copy.file().write_all(&self.convert_small_file(start)?)?;
        } else {
            self.copy_database(source, Arc::new(file_backend(copy.file().try_clone()?)?))?;
        }
        copy.file().sync_all()?;
        copy.install()?.entry.sync()?;
        Ok(Converted::Now)
    }

    /// Returns the error for a file that stays as it is.
    pub fn error(&self, path: &Path, error: StoreError) -> Error {
        let name = path.display();
        match error {
            StoreError::Key(problem) => key_error(path, problem),
            StoreError::Damaged(what) | StoreError::Foreign(what) => Error::DataDirectory {
                reason: format!(
                    "`{name}` is damaged ({what}), so nothing was converted: repair it first, as `netabase doctor` advises"
                ).into(),
            },
            StoreError::Io(error) => {
                let remedy = if is_disk_full(&error) {
                    "free as much space as `ls -l` shows for the files"
                } else {
                    "check the path, the disk and the permissions"
                };
                Error::storage(format!("`{name}` cannot be converted ({error}): {remedy}, and try again"), error)
            }
            other => other.into_error(),
        }
    }
}
