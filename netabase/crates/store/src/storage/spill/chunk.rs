//! Chunks: consecutive change rows as one row of `changes.redb`.
//!
//! ```text
//! [key of the last row] -> [1]([length of the key BE4][key][length of the value BE4][value])…
//! ```

use std::ops::{Bound, RangeBounds};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::NewRow;
use crate::storage::change::{put, take};
use crate::storage::engine::{Rows, Snapshot, StoreError};

const VERSION: u8 = 1;
/// With its key, a chunk stays below a power of two, to which redb rounds the size of a page. A larger row is a chunk of its own.
const CHUNK_BYTES: usize = 255 << 10;

pub(super) fn pack(mut rows: &[(Bytes, Bytes)]) -> impl Iterator<Item = NewRow> {
    let bytes_of = |(key, value): &(Bytes, Bytes)| 8 + key.len() + value.len();
    std::iter::from_fn(move || {
        let (mut count, mut bytes) = (1, 1 + bytes_of(rows.first()?));
        while let Some(next) = rows.get(count).filter(|next| bytes + bytes_of(next) <= CHUNK_BYTES) {
            (count, bytes) = (count + 1, bytes + bytes_of(next));
        }
        let packed = rows.split_off(..count)?;
        let mut chunk = BytesMut::with_capacity(bytes);
        chunk.put_u8(VERSION);
        for (key, value) in packed {
            put(&mut chunk, key);
            put(&mut chunk, value);
        }
        Some((packed.last()?.0.clone(), Some(chunk.freeze())))
    })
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
