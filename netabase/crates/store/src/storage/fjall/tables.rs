//! Compares the files of fjall's tables with the checksums in its list of tables. A scan would read cached blocks instead.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use ::fjall::AbstractTree;
use xxhash_rust::xxh3::Xxh3;

use super::{OpenDatabase, from_io};
use crate::storage::engine::StoreError;

/// Checks the table with the greatest id below this one, and returns its id.
pub(super) fn check_below(database: &OpenDatabase, id: u64) -> Result<Option<u64>, StoreError> {
    // fjall removes no table while a version refers to it.
    let version = database.rows().tree.current_version();
    let table = version.iter_tables().filter(|table| table.id() < id).max_by_key(|table| table.id());
    let Some(table) = table else { return Ok(None) };

    match checksum_of(&table.path) {
        Ok(checksum) if checksum == table.checksum().into_u128() => Ok(Some(table.id())),
        Ok(_) => Err(StoreError::Damaged(format!("`{}` does not match its checksum", table.path.display()))),
        // A snapshot has replaced this store.
        Err(error) if error.kind() == ErrorKind::NotFound && database.directory.is_removed() => Ok(None),
        Err(error) => Err(from_io(error)),
    }
}

fn checksum_of(path: &Path) -> io::Result<u128> {
    let mut file = File::open(path)?;
    let mut hasher = Xxh3::new();
    let mut buffer = vec![0; 256 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.digest128()),
            bytes => hasher.update(&buffer[..bytes]),
        }
    }
}
