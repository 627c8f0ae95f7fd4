//! Replaces `log.redb` by a copy without free pages, and empties the journal. Neither then has remains of pruned rounds.
//!
//! Invariant: the journal is closed first, and both versions of `log.redb` have the same rows. So a crash may leave either one.

use std::sync::Arc;

use redb::backends::InMemoryBackend;
use redb::{
    Database, Key, ReadTransaction, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition, TableError,
    Value, WriteTransaction,
};

use super::layout::{BALLOTS, CHOSEN, ENTRIES, META, PEERS, SEEN};
use super::writer::Writer;
use crate::memory::SMALL_CACHE_BYTES;
use crate::storage::{SharedFile, catch_panic};
use crate::sync::lock;

impl Writer {
    /// Returns `false` if `log.redb` stays as it is, because it is being read or the copy cannot be written.
    pub(super) async fn rewrite(&mut self) -> Result<bool, redb::Error> {
        let Some(new) = self.file.create_new() else { return Ok(false) };
        self.finish_copy().await?;
        let mirror = self.commit_to_database(&[], false)?;
        *lock(&self.mirror) = mirror;
        self.journal.clear()?;

        let failed = |error: &dyn std::fmt::Display| redb::Error::Corrupted(error.to_string());
        let copy = catch_panic("copying `log.redb`", || Ok(self.database().and_then(|database| copy_of(&database))));
        let bytes = copy.map_err(|error| failed(&error))??;
        let is_replaced = self.file.replace(new, &bytes)?;
        if is_replaced {
            lock(&self.size).on_rewritten();
        }
        Ok(is_replaced)
    }
}

fn copy_of(database: &Database) -> Result<Vec<u8>, redb::Error> {
    let file = Arc::new(InMemoryBackend::new());
    let mut copy =
        Database::builder().set_cache_size(SMALL_CACHE_BYTES).create_with_backend(SharedFile::new(file.clone()))?;
    let (from, to) = (database.begin_read()?, copy.begin_write()?);
    copy_table(&from, &to, META)?;
    copy_table(&from, &to, BALLOTS)?;
    copy_table(&from, &to, CHOSEN)?;
    copy_table(&from, &to, ENTRIES)?;
    copy_table(&from, &to, PEERS)?;
    copy_table(&from, &to, SEEN)?;
    to.commit()?;
    copy.compact()?;
    copy.close()?;

    let mut bytes = vec![0; file.len()? as usize];
    file.read(0, &mut bytes)?;
    Ok(bytes)
}

fn copy_table<K: Key + 'static, V: Value + 'static>(
    from: &ReadTransaction,
    to: &WriteTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<(), redb::Error> {
    let rows = match from.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(()),
        rows => rows?,
    };
    let mut copy = to.open_table(table)?;
    for row in rows.iter()? {
        let (key, value) = row?;
        copy.insert(key.value(), value.value())?;
    }
    Ok(())
}
