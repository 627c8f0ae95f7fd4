//! Merges rows into the blocks that hold their keys.

use std::iter::Peekable;
use std::ops::{Bound, RangeBounds};

use redb::{ReadableTable, Table};

use super::block::{BLOCK_BYTES, Block, Packer, Reader, bytes_max, family};
use super::block_cursor::Stored;
use super::{Slice, from_redb};
use crate::storage::engine::{NewRow, StoreError, Usage};

/// Bounds the memory of a long run of new rows. A large row ends its run, so the next one can reuse its buffer.
const RUN_BYTES_MAX: usize = 32 << 10;
const PAGE_BYTES: usize = 4_096;
/// What redb adds to a value in a page of its own.
const OVERHEAD_BYTES: usize = 12;

pub(super) fn write_blocks(
    table: &mut Table<'_, Slice, Slice>,
    rows: impl Iterator<Item = NewRow>,
    usage: &mut Usage,
    packer: &mut Packer,
) -> Result<(), StoreError> {
    let mut rows = rows.peekable();
    let mut has_removed_large = false;
    while let Some(first) = rows.next() {
        // Large rows are mostly removed in series, and the search below would read each page once more.
        if has_removed_large && first.1.is_none() && remove_large(table, &first.0, usage).map_err(from_redb)? {
            continue;
        }

        let mut cursor = table.lower_bound(Bound::Included(&first.0[..])).map_err(from_redb)?;
        let takes_first = |(key, block): &Stored<'_>| {
            let is_one_large_row = block.value().len() > bytes_max(key.value());
            key.value() == first.0 || (family(key.value()) == family(&first.0) && !is_one_large_row)
        };
        let next = cursor.peek_next().map_err(from_redb)?;
        let (end, previous) = match &next {
            Some(next) if takes_first(next) => (Bound::Included(next.0.value()), None),
            next => (
                next.as_ref().map_or(Bound::Unbounded, |next| Bound::Excluded(next.0.value())),
                cursor.peek_prev().map_err(from_redb)?,
            ),
        };
        let old = next.iter().chain(&previous).find(|block| takes_first(block));
        let run = take_run(first, &mut rows, end);

        let (old_key, old_block) = old.map(|(key, block)| (key.value().to_vec(), block.value())).unzip();
        merge(packer, old_block, &run)?;
        if let Some((key, block)) = old_key.as_ref().zip(old_block) {
            usage.subtract(key, disk_bytes(key, block));
        }
        has_removed_large = old_block.is_some_and(|block| block.len() > BLOCK_BYTES) && run[0].1.is_none();
        drop((previous, next, cursor));

        let blocks = packer.finish();
        blocks.iter().for_each(|block| usage.add(&block.key, disk_bytes(&block.key, &block.bytes)));
        replace(table, old_key.as_deref(), &blocks).map_err(from_redb)?;
        packer.reuse(blocks);
    }
    Ok(())
}

/// Removes a row that is a block of its own, since it is large. Otherwise returns `false`, and leaves the rows as they are.
fn remove_large(table: &mut Table<'_, Slice, Slice>, key: &[u8], usage: &mut Usage) -> Result<bool, redb::Error> {
    let Some(removed) = table.remove(key)? else { return Ok(false) };
    if removed.value().len() > BLOCK_BYTES {
        usage.subtract(key, disk_bytes(key, removed.value()));
        return Ok(true);
    }

    let block = removed.value().to_vec();
    drop(removed);
    table.insert(key, &block[..])?;
    Ok(false)
}

/// Takes the next rows for as long as they are sorted, of one family, and before the end.
fn take_run(first: NewRow, rows: &mut Peekable<impl Iterator<Item = NewRow>>, end: Bound<&[u8]>) -> Vec<NewRow> {
    let mut run = vec![first];
    let mut bytes = 0;
    while let Some((last, value)) = run.last() {
        bytes += last.len() + value.as_ref().map_or(0, |value| value.len());
        let follows = |(key, _): &NewRow| {
            bytes < RUN_BYTES_MAX
                && key > last
                && family(key) == family(last)
                && RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), &key[..])
        };
        let Some(row) = rows.next_if(follows) else { break };
        run.push(row);
    }
    run
}

fn merge(packer: &mut Packer, old: Option<&[u8]>, run: &[NewRow]) -> Result<(), StoreError> {
    let push = |packer: &mut Packer, (key, value): &NewRow| value.iter().for_each(|value| packer.push(key, value));
    let mut run = run.iter().peekable();
    if let Some(block) = old {
        let mut key = Vec::new();
        let mut reader = Reader::new(block)?;
        while reader.has_more() {
            reader.advance(block, &mut key)?;
            let mut is_replaced = false;
            while let Some(row) = run.next_if(|(new, _)| new[..] <= key[..]) {
                is_replaced = row.0 == key;
                push(packer, row);
            }
            if !is_replaced {
                packer.push(&key, &block[reader.value.clone()]);
            }
        }
    }

    // Rows at the end leave full blocks, since the next ones probably follow them.
    if run.peek().is_none() {
        return packer.balance();
    }
    run.for_each(|row| push(packer, row));
    Ok(())
}

fn replace(table: &mut Table<'_, Slice, Slice>, old_key: Option<&[u8]>, blocks: &[Block]) -> Result<(), redb::Error> {
    // A cursor would copy a large block once more, although that gets a page of its own anyway.
    let are_large = blocks.iter().all(|block| block.bytes.len() > PAGE_BYTES);
    let (single, more) = blocks.split_at(if are_large { blocks.len() } else { blocks.len().min(2) });
    if let Some(old_key) = old_key.filter(|old| single.iter().all(|block| block.key != *old)) {
        table.remove(old_key)?;
    }
    for block in single {
        table.insert(&block.key[..], &block.bytes[..])?;
    }

    // Through a cursor, redb builds whole pages.
    if let Some(first) = more.first() {
        let mut cursor = table.lower_bound_mut(Bound::Included(&first.key[..]))?;
        more.iter().try_for_each(|block| cursor.insert_before(&block.key[..], &block.bytes[..]))?;
        cursor.close()?;
    }
    Ok(())
}

/// A large block has a page of its own, whose size is a power of two.
fn disk_bytes(key: &[u8], block: &[u8]) -> u64 {
    let bytes = key.len() + block.len() + OVERHEAD_BYTES;
    if bytes > PAGE_BYTES / 2 { (bytes as u64).next_power_of_two() } else { bytes as u64 }
}
