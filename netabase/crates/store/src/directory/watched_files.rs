//! The files that a running node needs at its next start.
//!
//! On Unix, a node keeps writing to a file that was deleted or replaced, without any error. Those writes are gone when it stops.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::sync::lock;
use crate::system::replace::OldFile;
use crate::system::{FileId, file_id};

#[derive(Debug)]
pub struct WatchedFiles {
    directory: PathBuf,
    /// By their path in the directory.
    files: Mutex<BTreeMap<PathBuf, Watched>>,
}

#[derive(Debug)]
struct Watched {
    /// A file without an id only has to exist.
    file: OldFile,
    is_reported: bool,
}

impl WatchedFiles {
    pub(super) fn new(directory: &Path) -> Self {
        WatchedFiles { directory: directory.to_owned(), files: Mutex::default() }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Watches a file that the node has just opened.
    pub fn watch(&self, name: impl AsRef<Path>) {
        if let Ok(id) = file_id(&self.directory.join(&name)) {
            lock(&self.files).insert(name.as_ref().to_owned(), Watched { file: OldFile::Open(id), is_reported: false });
        }
    }

    /// Watches a file that may be replaced, but not deleted. Does nothing if it does not exist.
    pub fn watch_name(&self, name: &str) {
        if self.directory.join(name).exists() {
            lock(&self.files).insert(name.into(), Watched { file: OldFile::Closed, is_reported: false });
        }
    }

    /// Returns which file the node has opened under this name, even if that file is lost.
    pub(super) fn opened(&self, name: &str) -> OldFile {
        lock(&self.files).get(Path::new(name)).map_or(OldFile::Closed, |watched| watched.file)
    }

    /// Runs the installation of a new open file, and then watches that one. No check falls between the two.
    pub fn replace<T>(
        &self,
        name: &str,
        install: impl FnOnce() -> io::Result<T>,
        id_of: impl FnOnce(&T) -> Option<FileId>,
    ) -> io::Result<T> {
        let mut files = lock(&self.files);
        let installed = install()?;
        if let Some(watched) = files.get_mut(Path::new(name)) {
            *watched = Watched { file: OldFile::Open(id_of(&installed)), is_reported: false };
        }
        Ok(installed)
    }

    /// Stops watching the files with this prefix. The node must call this before it renames one.
    pub fn forget(&self, prefix: &str) {
        lock(&self.files).retain(|name, _| !name.to_string_lossy().starts_with(prefix));
    }

    /// Returns the files that were deleted or replaced since the last call.
    pub fn take_lost(&self) -> Vec<PathBuf> {
        let mut lost = Vec::new();
        for (name, watched) in lock(&self.files).iter_mut().filter(|(_, watched)| !watched.is_reported) {
            if self.is_lost(name, watched) {
                watched.is_reported = true;
                lost.push(name.clone());
            }
        }
        lost
    }

    /// Returns all files that are deleted or replaced now.
    pub fn lost(&self) -> Vec<PathBuf> {
        let files = lock(&self.files);
        files.iter().filter(|(name, watched)| self.is_lost(name, watched)).map(|(name, _)| name.clone()).collect()
    }

    pub fn has_lost_store(&self) -> bool {
        self.lost().iter().any(|name| name.to_string_lossy().starts_with("store."))
    }

    fn is_lost(&self, name: &Path, watched: &Watched) -> bool {
        match file_id(&self.directory.join(name)) {
            Ok(id) => matches!(watched.file, OldFile::Open(opened) if opened != id),
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }
}
