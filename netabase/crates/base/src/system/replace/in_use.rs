//! An open file that is replaced again and again, each time over many calls.

use std::fs::File;
use std::{io, mem};

use super::{OldFile, Replacement, Target};
use crate::system::{DirectoryEntry, FileId};

#[derive(Debug)]
pub struct FileInUse {
    target: Target,
    stage: Stage,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Copying(Replacement),
    Renamed(DirectoryEntry),
}

impl FileInUse {
    pub fn new(target: Target) -> Self {
        FileInUse { target, stage: Stage::Idle }
    }

    /// Creates an empty copy, in place of an earlier one.
    pub fn create_copy(&mut self) -> io::Result<File> {
        self.stage = Stage::Idle;
        self.stage = Stage::Copying(self.target.begin()?);
        self.open_copy()
    }

    /// Returns another handle of the copy.
    pub fn open_copy(&self) -> io::Result<File> {
        match &self.stage {
            Stage::Copying(replacement) => replacement.file().try_clone(),
            Stage::Idle | Stage::Renamed(_) => Err(io::Error::other("the copy was discarded")),
        }
    }

    /// Syncs the copy and makes it the file in use. Returns its id.
    pub fn install_copy(&mut self) -> io::Result<Option<FileId>> {
        let Stage::Copying(replacement) = mem::take(&mut self.stage) else {
            return Err(io::Error::other("the copy was discarded"));
        };
        replacement.file().sync_all()?;

        let installed = replacement.install()?;
        self.target.old = OldFile::Open(installed.id);
        self.stage = Stage::Renamed(installed.entry);
        Ok(installed.id)
    }

    /// Makes the installation durable.
    pub fn sync_name(&mut self) -> io::Result<()> {
        match mem::take(&mut self.stage) {
            Stage::Renamed(entry) => entry.sync(),
            Stage::Idle | Stage::Copying(_) => Err(io::Error::other("no copy was installed")),
        }
    }

    /// Removes the current copy, or one that a crash has left.
    pub fn remove_copy(&mut self) {
        self.stage = Stage::Idle;
        // If another file has the name, the copy belongs to that one.
        if crate::system::file_id(&self.target.path).is_ok_and(|id| self.target.old == OldFile::Open(id)) {
            // If this fails, the next copy removes it.
            let _ = self.target.remove_temporary();
        }
    }
}
