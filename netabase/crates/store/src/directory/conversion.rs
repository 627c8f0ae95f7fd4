//! Encrypts or decrypts the files of a stopped node or copy.
//!
//! ```text
//! write and verify `converted.*` next to each file ─▶ create `converted` ─▶ rename each copy over its file ─▶ remove `converted`
//! ```
//! The copies are in the directory, since that is often a mount point.
//!
//! Invariants:
//! - Until `converted` exists, no file has changed. While it exists, nothing else opens the directory, and the next conversion completes the renames.
//! - The copy of a database has taken over its journal, whose copy is empty. Sealed groups are longer, so they cannot be converted in place.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::keys::{change_keys, check_file};
use super::lock::lock;
use super::own_files::{Kind, OwnFile};
use super::{CHANGES, EVENTUAL, EVENTUAL_JOURNAL, JOURNAL, LOG, REDB, in_directory, sync_directory};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::memory::{Memory, SMALL_CACHE_BYTES};
use crate::sealing::{Encryption, Form, SmallFile};
use crate::storage::archive::RandomAccessFile;
use crate::storage::journal::JournalFile;
use crate::storage::{
    Conversion, Converted, JournaledEngine, ReadOnlyFile, RedbEngine, SharedFile, StoreError, file_backend,
    open_database, prefer_newest_commit, read_file, retry_while_locked,
};
use crate::system::access::create_private_file;
use crate::system::replace::{Target, beside, recover};

const MARKER: &str = "converted";

/// Commits the groups of a journal to the consensus log in this database.
pub type CloseLog = fn(&redb::Database, JournalFile) -> Result<()>;

pub(super) fn check_not_converting(directory: &Path) -> Result<()> {
    if !directory.join(MARKER).is_file() {
        return Ok(());
    }
    let reason = "its encryption or decryption was interrupted: repeat that call or command".to_owned();
    Err(in_directory(directory, Error::DataDirectory { reason: reason.into() }))
}

/// Removes the copies of a conversion that has ended before its renames. They may be plain. The directory must be locked.
pub(super) fn remove_copies(directory: &Path) -> io::Result<()> {
    OwnFile::all_in(directory)?.iter().try_for_each(|file| target_of(file).remove_temporary())
}

pub fn convert_directory(directory: &Path, conversion: &Conversion, close_log: CloseLog) -> Result<Converted> {
    let failed = |error| {
        Error::storage(
            format!(
                "`{}` cannot be converted ({error}): check the disk and the permissions, and try again",
                directory.display()
            ),
            error,
        )
    };
    if OwnFile::all_in(directory).map_err(failed)?.is_empty() {
        return Ok(Converted::NoFiles);
    }
    let _lock = retry_while_locked(|| lock(directory)).map_err(|error| in_directory(directory, error.into_error()))?;

    let was_interrupted = directory.join(MARKER).is_file();
    if was_interrupted {
        install_copies(directory).map_err(failed)?;
    }
    for name in [REDB, EVENTUAL, CHANGES, LOG] {
        recover(&directory.join(name)).map_err(failed)?;
    }

    let files = files_to_convert(directory, conversion)?;
    if !files.is_empty() {
        let copied = files.iter().try_for_each(|file| write_copy(file, conversion, close_log));
        if let Err(error) = copied {
            // If this fails, the next start or conversion removes them.
            let _ = remove_copies(directory);
            return Err(error);
        }
        create_private_file(&directory.join(MARKER)).and_then(|marker| marker.sync_all()).map_err(failed)?;
        sync_directory(directory)?;
        install_copies(directory).map_err(failed)?;
    }
    change_keys(directory, conversion.to())?;
    Ok(if was_interrupted || !files.is_empty() { Converted::Now } else { Converted::Already })
}

/// Checks all files, and removes the copies of an earlier attempt.
fn files_to_convert(directory: &Path, conversion: &Conversion) -> Result<Vec<OwnFile>> {
    let unreadable = |error| in_directory(directory, StoreError::Io(error).into_error());
    let all = OwnFile::all_in(directory).map_err(unreadable)?;

    let mut pending = Vec::new();
    let mut damaged = Vec::new();
    for file in all.iter().filter(|file| matches!(file.kind, Kind::Small | Kind::Redb | Kind::Snapshot)) {
        let form = file.form().map_err(unreadable)?;
        if form == Form::Encrypted {
            check_file(file, file.read_start().map_err(unreadable)?, conversion.key())?;
        }
        if form == conversion.old_form() {
            pending.push(file.name.clone());
        } else if form == Form::Unknown {
            damaged.push(file.name.clone());
        }
    }
    // Their copies will fail. But without other work, this call must not keep the next start from repairing them.
    if !pending.is_empty() {
        pending.extend(damaged);
    }

    for file in &all {
        let name = &file.name;
        let obstacle = match file.kind {
            Kind::OtherEngine => {
                "sled and fjall cannot be encrypted: restore a backup with the key instead, which uses redb".into()
            }
            _ if pending.is_empty() => continue,
            Kind::SetAside => format!(
                "`{name}` was set aside, and would not be converted: delete it, or move it out of the directory"
            ),
            Kind::Small if name == "install" => {
                "its node stopped while it replaced its store: start it once, and it finishes that".into()
            }
            _ => continue,
        };
        return Err(refused(directory, &obstacle));
    }
    remove_copies(directory).map_err(unreadable)?;

    let is_pending = |name: &str| pending.iter().any(|pending| pending == name);
    let is_converted = |file: &OwnFile| match file.name.as_str() {
        JOURNAL => is_pending(LOG),
        EVENTUAL_JOURNAL => is_pending(EVENTUAL),
        name => is_pending(name),
    };
    Ok(all.into_iter().filter(is_converted).collect())
}

fn write_copy(file: &OwnFile, conversion: &Conversion, close_log: CloseLog) -> Result<()> {
    let failed = |error| conversion.error(&file.path, error);
    let target = target_of(file);
    let created = target.check().and_then(|()| beside(&target.path, &target.temporary));
    let path =
        created.and_then(|path| create_private_file(&path).map(|_| path)).map_err(|error| failed(error.into()))?;
    let open = || -> Result<RandomAccessFile, StoreError> {
        Ok(Arc::new(file_backend(File::options().read(true).write(true).open(&path)?)?))
    };

    let source = read_file(&file.path).map_err(failed)?;
    match file.kind {
        Kind::Small => copy_small_file(file, &path, conversion),
        Kind::Redb => open().and_then(|copy| conversion.copy_database(source, copy)),
        Kind::Snapshot => open().and_then(|copy| conversion.copy(source, copy)),
        _ => Ok(()),
    }
    .map_err(failed)?;

    // The writes of the takeover to the old journal stay in memory.
    let journal = |name| {
        let stored = ReadOnlyFile::new(read_file(&file.path.with_file_name(name))?)?;
        JournalFile::open(Arc::new(stored), conversion.from())
    };
    match file.name.as_str() {
        LOG => {
            let database =
                open().and_then(|copy| open_database(SharedFile::new(copy), conversion.to())).map_err(failed)?;
            close_log(&database, journal(JOURNAL).map_err(failed)?)?;
        }
        EVENTUAL => {
            open()
                .and_then(|copy| close_eventual(copy, &journal(EVENTUAL_JOURNAL)?, conversion.to()))
                .map_err(failed)?;
        }
        _ => {}
    }
    crate::system::sync_file(&path)
        .and_then(|()| crate::system::sync_entry(&path))
        .map_err(|error| failed(error.into()))
}

fn copy_small_file(file: &OwnFile, copy: &Path, conversion: &Conversion) -> Result<(), StoreError> {
    let bytes = conversion.convert_small_file(file.read_start()?)?;
    fs::write(copy, &bytes)?;
    if SmallFile::decode(fs::read(copy)?, conversion.to()) != SmallFile::decode(bytes, conversion.to()) {
        return Err(io::Error::other("a copy differs from what was written to it").into());
    }
    Ok(())
}

fn close_eventual(copy: RandomAccessFile, journal: &JournalFile, encryption: &Encryption) -> Result<(), StoreError> {
    prefer_newest_commit(Arc::clone(&copy), encryption)?;
    let engine = RedbEngine::open_cached(SharedFile::new(copy), SMALL_CACHE_BYTES, &Memory::default(), encryption)?;
    JournaledEngine::salvage(&engine, journal)?.map_or(Ok(()), |damage| Err(StoreError::Damaged(damage)))
}

/// After a crash, another call completes this.
fn install_copies(directory: &Path) -> io::Result<()> {
    for file in OwnFile::all_in(directory)? {
        let target = target_of(&file);
        let copy = beside(&target.path, &target.temporary)?;
        if file.kind == Kind::Temporary {
            fs::remove_file(&file.path)?;
        } else if copy.exists() {
            target.resume(copy)?.install()?.entry.sync()?;
        }
    }
    crate::system::sync_directory(directory)?;
    fs::remove_file(directory.join(MARKER))?;
    crate::system::sync_directory(directory)
}

fn target_of(file: &OwnFile) -> Target {
    Target::closed(file.path.clone(), file.path.with_file_name(format!("{MARKER}.{}", file.name)))
}

fn refused(directory: &Path, reason: &str) -> Error {
    in_directory(directory, Error::DataDirectory { reason: reason.into() })
}
