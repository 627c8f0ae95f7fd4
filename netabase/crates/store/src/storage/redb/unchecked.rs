//! Reads a redb file that may be damaged, without changing it and without checking its pages first.

use std::ops::Deref;
use std::sync::Arc;

use redb::{Builder, Database, StorageBackend};

use super::{SharedFile, from_database};
use crate::memory::SMALL_CACHE_BYTES;
use crate::sealing::Encryption;
use crate::storage::catch_panic::{catch_page_panic, catch_panic};
use crate::storage::engine::StoreError;
use crate::storage::read_only::ReadOnlyFile;
use crate::storage::sealed::Contents;

/// Reads can panic, so they need `catch_panic`.
#[derive(Debug)]
pub struct UncheckedDatabase(Option<Database>);

impl UncheckedDatabase {
    pub fn open(file: Arc<dyn StorageBackend>, encryption: &Encryption) -> Result<Self, StoreError> {
        // After an error at a damaged page, redb would read no other one. So such a page reads as zeros.
        let file = SharedFile::new(Contents::open_intact(Arc::new(ReadOnlyFile::new(file)?), encryption)?.file);
        let open = || Builder::new().set_cache_size(SMALL_CACHE_BYTES).create_with_backend(file).map_err(from_database);
        Ok(UncheckedDatabase(Some(catch_page_panic(open)?)))
    }
}

impl Deref for UncheckedDatabase {
    type Target = Database;

    fn deref(&self) -> &Database {
        self.0.as_ref().expect("only `drop` takes the database")
    }
}

impl Drop for UncheckedDatabase {
    fn drop(&mut self) {
        // redb commits when it closes, and that can panic on damaged pages.
        let _ = catch_panic("closing the database", || {
            self.0.take().map_or(Ok(()), Database::close).map_err(from_database)
        });
    }
}
