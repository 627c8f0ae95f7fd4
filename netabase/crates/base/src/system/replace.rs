//! Replaces a file by a new one. Each replacement in Netabase ends in [`Replacement::install`].
//!
//! ```text
//! Target::begin ──▶ the caller writes, opens and syncs the new file ──▶ install ──▶ sync the entry, close the old file
//! ```
//! Invariants:
//! - An open file is replaced only while it has its name. Another file with that name stays.
//! - A symbolic link stays. The file to which it leads is replaced, on its own disk.
//! - The new file gets the permissions of the old one.
//! - `begin` makes the checks of `install`, too, so that no copy is written in vain. It also opens all that the later steps
//!   need, so a process without free descriptors fails before anything has changed.
//! - After a crash and [`recover`], the name belongs to one of the two files.

mod in_use;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

pub use self::in_use::FileInUse;
use super::access::{copy_access, create_private_file};
use super::{DirectoryEntry, FileId, directory_of, file_id, id_of, is_unsupported};

/// Linux follows as many.
const LINKS_MAX: usize = 40;

/// A file that may be replaced.
#[derive(Clone, Debug)]
pub struct Target {
    pub path: PathBuf,
    /// The name of the new file until it is installed. [`beside`] says where it is if `path` is a link.
    pub temporary: PathBuf,
    pub old: OldFile,
    pub manager: Manager,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFile {
    /// Any file with the name is replaced, and there may be none.
    Closed,
    /// This process has it open. The id is that of [`file_id`].
    Open(Option<FileId>),
}

/// Decides what happens if the new file cannot equal the old one: only root can give a file away, and a hard link keeps the
/// old file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manager {
    /// The old file stays, since other accounts or names may depend on it.
    User,
    /// The file is replaced with the permissions that this process can set. A node must keep working on a volume that it
    /// may write only through its group.
    Netabase,
}

impl Target {
    /// A file that Netabase manages, and does not have open.
    pub fn closed(path: PathBuf, temporary: PathBuf) -> Self {
        Target { path, temporary, old: OldFile::Closed, manager: Manager::Netabase }
    }

    /// Fails if the file must stay.
    pub fn check(&self) -> io::Result<()> {
        self.check_at(&follow_links(&self.path)?)
    }

    /// Creates the new file, in place of one that a crash has left. It is removed again unless it is installed.
    pub fn begin(&self) -> io::Result<Replacement> {
        self.check()?;
        self.remove_temporary()?;

        let path = beside(&self.path, &self.temporary)?;
        let file = create_private_file(&path)?;
        self.prepare(NewFile { file, path, is_kept: false })
    }

    /// Continues with a complete file on the disk of the old one. That file stays after an error.
    pub fn resume(&self, path: PathBuf) -> io::Result<Replacement> {
        self.check()?;
        let file = File::options().read(true).write(true).open(&path)?;
        self.prepare(NewFile { file, path, is_kept: true })
    }

    /// Replaces the file by one with these bytes. A sync of the entry makes that durable.
    pub fn write(&self, bytes: &[u8]) -> io::Result<Installed> {
        let replacement = self.begin()?;
        replacement.file().write_all(bytes)?;
        replacement.file().sync_all()?;
        replacement.install()
    }

    /// Removes the new file of an interrupted replacement.
    pub fn remove_temporary(&self) -> io::Result<()> {
        // The link may be newer than that file.
        for path in [&self.temporary, &beside(&self.path, &self.temporary)?] {
            match fs::remove_file(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn prepare(&self, new: NewFile) -> io::Result<Replacement> {
        let place = follow_links(&self.path)?;
        self.keep_access(&place, &new.file)?;
        let entry = DirectoryEntry::open(&place.with_file_name(new.path.file_name().unwrap_or_default()))?;
        Ok(Replacement { target: self.clone(), place, new, entry })
    }

    fn check_at(&self, place: &Path) -> io::Result<()> {
        let file = match place.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        if let OldFile::Open(id) = self.old
            && file.as_ref().is_none_or(|file| id_of(file) != id)
        {
            return Err(refused(
                place,
                "was moved, deleted or replaced while it was open: move it back, or take a backup",
            ));
        }

        let Some(file) = file else { return Ok(()) };
        if !file.is_file() {
            return Err(refused(place, "is not a regular file: move it away"));
        }
        #[cfg(unix)]
        if self.manager == Manager::User && std::os::unix::fs::MetadataExt::nlink(&file) > 1 {
            return Err(refused(place, "has a hard link, which would keep the old file: use a symbolic link"));
        }
        #[cfg(target_os = "linux")]
        if is_mount_point(place) {
            return Err(refused(place, "is a mount point: mount its directory instead"));
        }
        Ok(())
    }

    fn keep_access(&self, place: &Path, new: &File) -> io::Result<()> {
        let Err(error) = copy_access(place, new) else { return Ok(()) };
        let is_forbidden = error.kind() == ErrorKind::PermissionDenied || is_unsupported(&error);
        match self.manager {
            _ if error.kind() == ErrorKind::NotFound => Ok(()),
            _ if !is_forbidden => Err(error),
            Manager::Netabase => Ok(()),
            Manager::User => {
                Err(refused(place, "would lose its owner or its permissions: run the program as its owner"))
            }
        }
    }
}

/// A new file that has not replaced the old one yet.
#[derive(Debug)]
pub struct Replacement {
    target: Target,
    /// The path of the old file, after all links.
    place: PathBuf,
    new: NewFile,
    entry: DirectoryEntry,
}

/// A file that has replaced another one.
#[derive(Debug)]
pub struct Installed {
    pub id: Option<FileId>,
    /// Until this is synced, a power cut may bring the old file back.
    pub entry: DirectoryEntry,
}

impl Replacement {
    pub fn file(&self) -> &File {
        &self.new.file
    }

    /// Gives the new file the name of the old one. After an error, the old one is unchanged.
    pub fn install(mut self) -> io::Result<Installed> {
        // A copy can take hours, so names and permissions may have changed since it began.
        self.target.keep_access(&self.place, &self.new.file)?;
        self.target.check_at(&self.place)?;
        let id = self.new.check_name()?;

        match self.target.old {
            OldFile::Closed => fs::rename(&self.new.path, &self.place)?,
            OldFile::Open(_) => rename_over_open_file(&self.new.path, &self.place)?,
        }
        self.new.is_kept = true;
        Ok(Installed { id, entry: self.entry })
    }
}

#[derive(Debug)]
struct NewFile {
    file: File,
    path: PathBuf,
    is_kept: bool,
}

impl NewFile {
    /// Returns the id of the file, if it still has its name. A store that has taken the name of the old file uses this one, too.
    fn check_name(&self) -> io::Result<Option<FileId>> {
        let id = id_of(&self.file.metadata()?);
        if file_id(&self.path)? != id {
            return Err(refused(&self.path, "was replaced while it was written: let only one program use it"));
        }
        Ok(id)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_kept && self.check_name().is_ok() {
            // If this fails, the next replacement removes it.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn refused(path: &Path, reason: &str) -> io::Error {
    io::Error::other(format!("`{}` {reason}", path.display()))
}

/// Containers often get a single file in this way, and a rename over it fails. Linux reports it since version 5.8.
#[cfg(target_os = "linux")]
fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

    let file = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    file.is_ok_and(|file| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Returns the path to which a symbolic link leads, even if no file is there. Any other path stays the same.
pub fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut place = path.to_owned();
    for _ in 0..=LINKS_MAX {
        if !place.is_symlink() {
            return Ok(place);
        }
        // This fails for a link that the system refuses to follow, such as that of another user in `/tmp`.
        place.try_exists()?;
        place = directory_of(&place).join(place.read_link()?);
    }
    Err(refused(path, "leads through too many links: link to the file directly"))
}

/// Returns the path for a file that is renamed to or from `path`: `sibling`, unless `path` is a link.
///
/// If `log.redb` leads to `/fast/a`, then `log.new` becomes `/fast/a.log.new`. It needs both names, since the log of another node may
/// be `/fast/b`.
pub fn beside(path: &Path, sibling: &Path) -> io::Result<PathBuf> {
    if !path.is_symlink() {
        return Ok(sibling.to_owned());
    }

    let mut name = follow_links(path)?.into_os_string();
    name.push(".");
    name.push(sibling.file_name().unwrap_or_default());
    Ok(name.into())
}

/// On Windows, only NTFS can do this with one rename. Elsewhere the open file first moves aside.
fn rename_over_open_file(new: &Path, open: &Path) -> io::Result<()> {
    match fs::rename(new, open) {
        Err(error) if cfg!(windows) && error.kind() == ErrorKind::PermissionDenied => {
            fs::rename(open, aside(open))?;
            let renamed = fs::rename(new, open);
            let recovered = recover(open);
            // Once the new file has the name, the caller must use it.
            renamed.or_else(|error| recovered.and(Err(error)))
        }
        renamed => renamed,
    }
}

/// Completes or undoes an interrupted replacement of an open file. Call it before looking at the file.
pub fn recover(path: &Path) -> io::Result<()> {
    let place = follow_links(path)?;
    let aside = aside(&place);
    if !aside.exists() {
        return Ok(());
    }
    if !place.try_exists()? {
        return fs::rename(aside, place);
    }

    // If this fails, the next call removes it.
    let _ = fs::remove_file(aside);
    Ok(())
}

/// Returns whether the file is missing until [`recover`] is called.
pub fn is_interrupted(path: &Path) -> bool {
    !path.exists() && follow_links(path).is_ok_and(|place| aside(&place).exists())
}

fn aside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".netabase-aside");
    name.into()
}

#[cfg(all(test, unix))]
mod tests;
