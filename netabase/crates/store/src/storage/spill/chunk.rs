//! Chunks: consecutive change rows as one row of `changes.redb`.
//!
//! ```text
//! [key of the last row] -> [1]([length of the key BE4][key][length of the value BE4][value])…
//! ```

use std::ops::{Bound, RangeBounds};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::NewRow;
use crate::memory::SMALL_CACHE_BYTES;
use crate::storage::change::{put, take};
use crate::storage::engine::{Engine, Rows, Snapshot, StoreError};

const VERSION: u8 = 1;
/// With its key, a chunk stays below a power of two, to which redb rounds the size of a page. A larger row is a chunk of its own.
const CHUNK_BYTES: usize = 255 << 10;

/// redb keeps new pages in half of its cache. It would write further ones early, read them back for their checksums, and write
/// them again.
const CHUNKS_PER_COMMIT: usize = SMALL_CACHE_BYTES / 2 / CHUNK_BYTES - 1;

/// Stores the rows as chunks, and syncs them. After an error, the engine may have the first ones.
pub(super) fn write(chunks: &dyn Engine, mut rows: &[(Bytes, Bytes)]) -> Result<(), StoreError> {
    let mut buffer = BytesMut::new();
    while !rows.is_empty() {
        // This takes back the memory of the last chunks.
        buffer.reserve(CHUNKS_PER_COMMIT * CHUNK_BYTES);
        let packed = Vec::from_iter(std::iter::from_fn(|| pack_first(&mut rows, &mut buffer)).take(CHUNKS_PER_COMMIT));
        chunks.write(&mut packed.into_iter(), rows.is_empty())?;
    }
    Ok(())
}

/// Takes the rows of one chunk.
fn pack_first(rows: &mut &[(Bytes, Bytes)], buffer: &mut BytesMut) -> Option<NewRow> {
    let bytes_of = |(key, value): &(Bytes, Bytes)| 8 + key.len() + value.len();
    let (mut count, mut bytes) = (1, 1 + bytes_of(rows.first()?));
    while let Some(next) = rows.get(count).filter(|next| bytes + bytes_of(next) <= CHUNK_BYTES) {
        (count, bytes) = (count + 1, bytes + bytes_of(next));
    }

    let packed = rows.split_off(..count)?;
    buffer.reserve(bytes);
    buffer.put_u8(VERSION);
    for (key, value) in packed {
        put(buffer, key);
        put(buffer, value);
    }
    Some((packed.last()?.0.clone(), Some(buffer.split().freeze())))
}

/// Removes the chunks between the bounds. Writes nothing if there are none, unless the engine awaits a write.
pub(super) fn remove(chunks: &dyn Engine, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<(), StoreError> {
    let snapshot = chunks.snapshot()?;
    let mut cursor = snapshot.cursor(lower, upper, false)?;
    let mut scanned = Ok(());
    // Both the scan and the removal read the whole page of a chunk. In turns, the second one finds it in the cache.
    let removals = std::iter::from_fn(|| {
        scanned = cursor.advance();
        cursor.row().map(|(key, _)| (Bytes::copy_from_slice(key), None))
    });

    let mut removals = removals.fuse().peekable();
    if removals.peek().is_some() || chunks.awaits_write() {
        chunks.write(&mut removals, true)?;
    }
    scanned
}

/// The values share the memory of the chunk. The keys do not, since they stay in memory when their rows are pruned.
fn unpack(mut chunk: Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    chunk.try_get_u8().ok().filter(|version| *version == VERSION)?;
    let mut rows = Vec::new();
    while !chunk.is_empty() {
        rows.push((Bytes::copy_from_slice(&take(&mut chunk)?), take(&mut chunk)?));
    }
    Some(rows)
}

/// Returns the rows between the bounds.
pub(super) fn scan<'a>(
    chunks: &'a dyn Snapshot,
    lower: Bound<&[u8]>,
    upper: Bound<&[u8]>,
    reverse: bool,
) -> Result<Rows<'a>, StoreError> {
    // The last row may be in the first chunk whose key is beyond the upper bound.
    let last = match upper {
        Bound::Included(key) | Bound::Excluded(key) if reverse => {
            chunks.scan(Bound::Included(key), Bound::Unbounded, false)?.next().transpose()?.map(|(key, _)| key)
        }
        _ => None,
    };
    let chunks = chunks.scan(lower, last.as_deref().map_or(Bound::Unbounded, Bound::Included), reverse)?;
    let rows = chunks.flat_map(move |chunk| match chunk.and_then(|(_, chunk)| unpack(chunk).ok_or_else(damaged)) {
        Ok(rows) if reverse => rows.into_iter().rev().map(Ok).collect(),
        Ok(rows) => rows.into_iter().map(Ok).collect(),
        Err(StoreError::Damaged(_)) => vec![Err(damaged())],
        Err(error) => vec![Err(error)],
    });
    let above = (lower.map(Bytes::copy_from_slice), Bound::Unbounded);
    let below = (Bound::Unbounded, upper.map(Bytes::copy_from_slice));
    let (from, until) = if reverse { (below, above) } else { (above, below) };
    let rows = rows.skip_while(move |row| matches!(row, Ok((key, _)) if !from.contains(key)));
    Ok(Box::new(rows.take_while(move |row| !matches!(row, Ok((key, _)) if !until.contains(key)))))
}

pub(super) fn damaged() -> StoreError {
    StoreError::Damaged(
        "its file `changes.redb` cannot be read: deleting that file is enough, and loses no record".to_owned(),
    )
}
