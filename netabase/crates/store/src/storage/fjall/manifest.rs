//! Checks fjall's lists of tables before fjall reads them.
//!
//! ```text
//! keyspaces/<id>/current      [number of the list LE8][xxh3 of the list LE16][0]
//! keyspaces/<id>/v<number>    the list
//! ```
//! fjall stores these checksums, but does not compare them. A damaged list can make it remove tables, or panic while it
//! holds a lock. It then panics again while it drops the database, which aborts the process.

use std::fs;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_128;

use super::from_io;
use crate::storage::engine::StoreError;

/// Fails if a list is missing, incomplete or damaged.
pub(super) fn check(database: &Path) -> Result<(), StoreError> {
    for keyspace in fs::read_dir(database.join("keyspaces")).map_err(from_io)? {
        let keyspace = keyspace?.path();
        let current = fs::read(keyspace.join("current")).map_err(from_io)?;
        let parts = current.split_last().and_then(|(_, parts)| parts.split_first_chunk());
        let (number, checksum) = parts.ok_or_else(|| damaged(&keyspace))?;
        let list = fs::read(keyspace.join(format!("v{}", u64::from_le_bytes(*number)))).map_err(from_io)?;
        if xxh3_128(&list).to_le_bytes() != *checksum {
            return Err(damaged(&keyspace));
        }
    }
    Ok(())
}

fn damaged(keyspace: &Path) -> StoreError {
    StoreError::Damaged(format!("the list of the tables in {}", keyspace.display()))
}
