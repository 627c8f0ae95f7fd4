//! What differs between Linux, macOS and Windows. `netabase/docs/systems.md` describes the effects for users.
//!
//! ```text
//! system     syncs of files and directories, the priority of threads
//! access     who may read keys and copies of records
//! space      free and allocated disk space
//! sockets    shared ports, and errors of sockets
//! ```
//!
//! Locks and renames come from `std`. Their callers follow the rules of Windows, which are the strictest:
//! - Lock a file only once. A second exclusive lock conflicts with the first, even through the same handle.
//! - Read and write a locked file only through the handle with the lock, or a clone of it.
//! - Close all files in a directory before renaming it.
//! - Close a file before removing it, if its name is used again at once.

use std::io;
use std::path::Path;

#[cfg(feature = "handle")]
pub(crate) mod access;
#[cfg(feature = "native")]
pub(crate) mod sockets;
#[cfg(feature = "native")]
pub(crate) mod space;

/// Whether a rename can be relied on to replace a file that is open. On Windows, that depends on the file system, and on the
/// other programs that have opened the file.
pub(crate) const CAN_REPLACE_OPEN_FILES: bool = cfg!(unix);

/// Makes the contents of a file durable, including what other handles have written.
pub(crate) fn sync_file(path: &Path) -> io::Result<()> {
    // Windows syncs only through a handle that may write.
    std::fs::OpenOptions::new().read(true).write(true).open(path)?.sync_all()
}

/// Makes the entries of a directory durable.
#[cfg(unix)]
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    std::fs::File::open(path)?.sync_all()
}

/// Makes the entries of a directory durable, and those of the directories above it ([MS-FSA], "Server Requests Flushing
/// Cached Data").
///
/// [MS-FSA]: https://msdn.microsoft.com/en-us/library/0de7dc40-9627-437e-a4df-c4696cdc3d02.aspx
#[cfg(windows)]
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt;
    /// Without this flag, a directory cannot be opened.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

    match std::fs::OpenOptions::new().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path) {
        // The parent of a data directory is often not writable. A sync of the data directory covers it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        directory => directory?.sync_all(),
    }
}

/// A web page has no directories that `std` can open.
#[cfg(not(any(unix, windows)))]
pub(crate) fn sync_directory(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Makes the directory entry of `path` durable.
pub(crate) fn sync_entry(path: &Path) -> io::Result<()> {
    sync_directory(directory_of(path))
}

/// Returns the directory that contains `path`.
pub(crate) fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Lowers the priority of the current thread on Linux. The thread cannot raise it again without a privilege, so it must not be
/// reused for other work.
#[cfg(any(feature = "paxos", feature = "discovery"))]
pub(crate) fn lower_priority() {
    // On other systems, this would change the priority of the whole process.
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{getpriority_process, setpriority_process};

        /// The thread then gets about a third of the CPU time of a normal thread, so that it also makes progress on a busy
        /// machine.
        const NICE_INCREMENT: i32 = 5;
        const NICE_MAX: i32 = 19;

        let lowered =
            getpriority_process(None).and_then(|nice| setpriority_process(None, (nice + NICE_INCREMENT).min(NICE_MAX)));
        if let Err(error) = lowered {
            let thread = std::thread::current();
            tracing::debug!(%error, thread = thread.name(), "cannot lower the priority of a thread");
        }
    }
}
