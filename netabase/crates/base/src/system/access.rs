//! Restricts files to their owner, with the mode bits of Unix, and copies the permissions of a file.
//!
//! On Windows, a new file inherits the access control list of its directory. `std` can neither read nor set such a list, so
//! nothing is restricted or checked there.

use std::fs::Metadata;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

#[cfg(unix)]
const FILE_MODE: u32 = 0o600;

/// Returns options that open a file for reading and writing. If they create it, only its owner can read it.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, FILE_MODE);
    options
}

/// Creates a file that only its owner can read. Fails if it exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    private_file().create_new(true).open(path)
}

/// Restricts an existing file to its owner.
#[cfg(unix)]
pub fn make_private(file: &File) -> io::Result<()> {
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(FILE_MODE))
}

#[cfg(not(unix))]
pub fn make_private(_: &File) -> io::Result<()> {
    Ok(())
}

/// Gives a private file the group, the access control list, the mode and the owner of another one.
///
/// In this order, a failed step lets in no user who cannot open `from`. Steps without an effect are skipped, since some file
/// systems refuse them all.
#[cfg(unix)]
pub(super) fn copy_access(from: &Path, to: &File) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, fchown};

    let wanted = from.metadata()?;
    if to.metadata()?.gid() != wanted.gid() {
        fchown(to, None, Some(wanted.gid()))?;
    }
    #[cfg(target_os = "linux")]
    copy_access_list(from, to)?;
    if to.metadata()?.mode() != wanted.mode() {
        to.set_permissions(wanted.permissions())?;
    }
    if to.metadata()?.uid() != wanted.uid() {
        fchown(to, Some(wanted.uid()), None)?;
    }
    Ok(())
}

#[cfg(not(unix))]
pub(super) fn copy_access(_: &Path, _: &File) -> io::Result<()> {
    Ok(())
}

#[cfg(target_os = "linux")]
fn copy_access_list(from: &Path, to: &File) -> io::Result<()> {
    use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr, getxattr};
    use rustix::io::Errno;

    const NAME: &str = "system.posix_acl_access";
    /// `XATTR_SIZE_MAX` of Linux.
    const BYTES_MAX: usize = 64 << 10;

    let mut list = vec![0_u8; BYTES_MAX];
    match getxattr(from, NAME, &mut list[..]) {
        Ok(bytes) => fsetxattr(to, NAME, &list[..bytes], XattrFlags::empty())?,
        // The new file has inherited the default list of its directory.
        Err(Errno::NODATA) if fgetxattr(to, NAME, &mut list[..]) != Err(Errno::NODATA) => fremovexattr(to, NAME)?,
        Err(Errno::NODATA | Errno::OPNOTSUPP) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Creates a directory that only its owner can read. Fails if it exists.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let builder = &mut std::fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(builder, 0o700);
    builder.create(path)
}

/// Creates each missing directory of a path, durably and only for its owner. An existing directory keeps its mode.
pub fn create_private_directories(path: &Path) -> io::Result<()> {
    let is_missing = |directory: &&Path| !directory.as_os_str().is_empty() && !directory.is_dir();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    for directory in missing.into_iter().rev() {
        match create_private_directory(directory) {
            // Another node has created it in the meantime.
            Err(_) if directory.is_dir() => {}
            created => created?,
        }
        super::sync_entry(directory)?;
    }
    Ok(())
}

/// Returns the mode of a file if other users can read or write it. The group of a file may contain all users, so it gets
/// access only in the forms that a default umask does not produce.
#[cfg(unix)]
pub fn exposed_mode(path: &Path, file: &Metadata) -> Option<u32> {
    use std::os::unix::fs::MetadataExt;
    const SETGID: u32 = 0o2000;

    let mode = file.mode() & 0o777;
    let is_private = mode & 0o077 == 0;
    // A secret of Kubernetes with `fsGroup`, or a credential of systemd.
    let is_secret = mode == 0o440;
    // At each mount of a volume, `fsGroup` adds 660 to its files, and the setgid bit to its directories.
    let is_of_group = |directory: Metadata| directory.mode() & SETGID != 0 && directory.gid() == file.gid();
    let is_protected =
        is_private || is_secret || (mode & 0o007 == 0 && super::directory_of(path).metadata().is_ok_and(is_of_group));
    (!is_protected).then_some(mode)
}

#[cfg(not(unix))]
pub fn exposed_mode(_: &Path, _: &Metadata) -> Option<u32> {
    None
}
