//! The tables of a redb file. A new file has its rows in blocks. One of a release up to 0.1.3 has plain rows, until a compaction
//! replaces it.

use redb::{ReadTransaction, ReadableTableMetadata, TableDefinition, TableHandle, WriteTransaction};

use super::block::Packer;
use super::block_writer::write_blocks;
use super::{Slice, from_redb};
use crate::storage::engine::{NewRow, StoreError, Usage};
use crate::storage::layout::{META_FORMAT, ROWS_TABLE, meta_key};

pub(super) const BLOCKS: TableDefinition<'static, Slice, Slice> = TableDefinition::new("netabase-blocks-1");
/// The sizes in a [`Usage`].
const USAGE: TableDefinition<'static, (), [u64; 3]> = TableDefinition::new("netabase-usage");
pub(super) const PLAIN_ROWS: TableDefinition<'static, Slice, Slice> = TableDefinition::new(ROWS_TABLE);
const PLAIN_BYTES: TableDefinition<'static, (), u64> = TableDefinition::new("netabase-live-bytes");

/// The approximate overhead of redb per plain row.
const ROW_OVERHEAD_BYTES: usize = 8;

/// Returns the approximate size of a row outside of a block.
pub(in crate::storage) fn row_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len() + ROW_OVERHEAD_BYTES) as u64
}

/// Returns `None` for a file without tables.
pub(super) fn read_usage(reading: &ReadTransaction) -> Result<Option<Usage>, StoreError> {
    let tables = Vec::from_iter(reading.list_tables().map_err(from_redb)?.map(|table| table.name().to_owned()));
    let has = |name: &str| tables.iter().any(|table| table == name);
    if let Some(other) = tables.first().filter(|_| !has(ROWS_TABLE)) {
        return Err(StoreError::Foreign(format!("a redb file with a table `{other}` and no `{ROWS_TABLE}`")));
    }

    let read = || -> Result<Usage, redb::Error> {
        if has(BLOCKS.name()) {
            let stored = reading.open_table(USAGE)?.get(())?.map(|stored| stored.value());
            let [live_bytes, record_bytes, record_bytes_peak] = stored.unwrap_or_default();
            return Ok(Usage { live_bytes, record_bytes, record_bytes_peak, is_plain: false });
        }
        let bytes = if has(PLAIN_BYTES.name()) {
            reading.open_table(PLAIN_BYTES)?.get(())?.map_or(0, |stored| stored.value())
        } else {
            // Reads the whole file, once.
            let rows = reading.open_table(PLAIN_ROWS)?;
            rows.stats()?.stored_bytes() + rows.len()? * ROW_OVERHEAD_BYTES as u64
        };
        Ok(Usage { live_bytes: bytes, record_bytes: bytes, record_bytes_peak: bytes, is_plain: true })
    };
    (!tables.is_empty()).then(read).transpose().map_err(from_redb)
}

pub(super) fn create(writing: &WriteTransaction) -> Result<(), redb::Error> {
    // An earlier release finds only this row, and reports an unknown format.
    writing.open_table(PLAIN_ROWS)?.insert(&meta_key(META_FORMAT)[..], BLOCKS.name().as_bytes())?;
    writing.open_table(BLOCKS)?;
    writing.open_table(USAGE)?;
    Ok(())
}

pub(super) fn write(
    writing: &WriteTransaction,
    rows: impl Iterator<Item = NewRow>,
    before: Usage,
    packer: &mut Packer,
) -> Result<Usage, StoreError> {
    if before.is_plain {
        return write_plain(writing, rows, before).map_err(from_redb);
    }

    let mut usage = before;
    write_blocks(&mut writing.open_table(BLOCKS).map_err(from_redb)?, rows, &mut usage, packer)?;
    if usage != before {
        let sizes = [usage.live_bytes, usage.record_bytes, usage.record_bytes_peak];
        writing.open_table(USAGE).map_err(from_redb)?.insert((), sizes).map_err(from_redb)?;
    }
    Ok(usage)
}

fn write_plain(
    writing: &WriteTransaction,
    rows: impl Iterator<Item = NewRow>,
    mut usage: Usage,
) -> Result<Usage, redb::Error> {
    let mut table = writing.open_table(PLAIN_ROWS)?;
    for (key, value) in rows {
        let replaced = match &value {
            Some(value) => table.insert(&key[..], &value[..])?,
            None => table.remove(&key[..])?,
        };
        usage.subtract(&key, replaced.map_or(0, |replaced| row_bytes(&key, replaced.value())));
        usage.add(&key, value.map_or(0, |value| row_bytes(&key, &value)));
    }
    writing.open_table(PLAIN_BYTES)?.insert((), usage.live_bytes)?;
    Ok(usage)
}
