//! The file `closed`, which spares a store the check of all its rows.
//!
//! sled's log can become durable before the files in `blobs/`, and its recovery skips a missing one. So a power cut can leave a part of a
//! batch. The mark exists only while the store is closed and synced, and has a hash of the names and sizes of its blobs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::system::sync_entry;

fn path(rows: &Path) -> PathBuf {
    rows.with_file_name("closed")
}

/// Needs no sync: without an intact mark, the next open only takes longer.
pub(super) fn write(rows: &Path) -> io::Result<()> {
    fs::write(path(rows), hash_of_blobs(rows)?.as_bytes())
}

/// Removes the mark durably. Returns whether the store has all blobs with which it was closed.
pub(super) fn take(rows: &Path) -> io::Result<bool> {
    let path = path(rows);
    let mark = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        mark => mark?,
    };
    fs::remove_file(&path)?;
    sync_entry(&path)?;
    Ok(hash_of_blobs(rows).is_ok_and(|hash| hash == *mark))
}

fn hash_of_blobs(rows: &Path) -> io::Result<blake3::Hash> {
    let mut blobs = Vec::new();
    for entry in fs::read_dir(rows.join("blobs"))? {
        let entry = entry?;
        blobs.push(format!("{} {}\n", entry.file_name().display(), entry.metadata()?.len()));
    }
    blobs.sort_unstable();
    Ok(blake3::hash(blobs.concat().as_bytes()))
}
