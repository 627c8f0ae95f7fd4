//! Measures and allocates disk space.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Returns how many bytes this user can still write to the disk of `path`; `None` if that is unknown.
#[cfg(unix)]
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(windows)]
pub fn free_bytes(path: &Path) -> Option<u64> {
    fs4::available_space(path).ok()
}

/// Returns the disk space of a file. The length is no measure: redb doubles it, and unwritten parts take no space.
#[cfg(unix)]
pub fn allocated_bytes(path: &Path) -> Option<u64> {
    use std::os::unix::fs::MetadataExt;
    Some(fs::metadata(path).ok()?.blocks() * 512)
}

/// Windows allocates the whole length of a file, unless the file is marked as sparse.
#[cfg(windows)]
pub fn allocated_bytes(path: &Path) -> Option<u64> {
    Some(fs::metadata(path).ok()?.len())
}

/// Makes a file occupy at least `bytes`, and may discard its contents. Returns `false` if the file system cannot do that.
#[cfg(unix)]
pub fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    use rustix::io::Errno;

    // macOS allocates the bytes in addition to those that the file has, so each start would take more space.
    if cfg!(target_vendor = "apple") {
        file.set_len(0)?;
    }
    // From the start of the file: in a copy of a directory, the file may have a length but no disk space.
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
        Ok(()) => Ok(true),
        // These are two numbers on macOS.
        Err(error) if [Errno::OPNOTSUPP, Errno::NOTSUP].contains(&error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The length is enough, as for `allocated_bytes`.
#[cfg(windows)]
pub fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    file.set_len(bytes).map(|()| true)
}
