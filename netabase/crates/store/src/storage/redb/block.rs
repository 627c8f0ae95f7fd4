//! A block: neighbouring rows as one value of redb, under the key of the last one. With that of the first one, redb would
//! search the next page first.
//!
//! ```text
//! block  [size of the heads][head]…[value]…
//! head   [bytes shared with the previous key][size of the rest][0: the previous value | its size + 1][rest of the key]
//! ```
//! Numbers are LEB128. The heads come first, so that a search reads little memory.
//!
//! Invariants:
//! - A block has at least one row, and only rows of one [`family`].
//! - Reading never panics.

use std::cmp::Ordering;
use std::ops::Range;

use crate::storage::engine::StoreError;
use crate::storage::layout::{INDEX_PREFIX_BYTES, RECORD_PREFIX_BYTES, SPACE_INDEX, SPACE_RECORD};

/// With its key, such a block fills a page.
pub(super) const BLOCK_BYTES: usize = 4_080;
/// Index rows are small and change at random places, where each change packs the whole block again.
const INDEX_BLOCK_BYTES: usize = 500;
/// A search reads the heads one after the other. So a block ends at a quarter of a page if it has this many rows by then.
const MANY_ROWS: usize = 16;
const QUARTER_BYTES: usize = 1_012;
const NUMBER_BYTES_MAX: usize = 5;
/// Enough for a chunk of spilled changes.
const SPARE_BYTES_MAX: usize = 256 << 10;

/// Returns the prefix of the rows that may share a block with this one. New records then fill the last block of their type.
pub(super) fn family(key: &[u8]) -> &[u8] {
    let length = match key.first() {
        Some(&SPACE_RECORD) => RECORD_PREFIX_BYTES,
        Some(&SPACE_INDEX) => INDEX_PREFIX_BYTES,
        _ => 1,
    };
    key.get(..length).unwrap_or(key)
}

/// Only a block with one row is larger.
pub(super) fn bytes_max(key: &[u8]) -> usize {
    if key.first() == Some(&SPACE_INDEX) { INDEX_BLOCK_BYTES } else { BLOCK_BYTES }
}

#[cold]
pub(super) fn damaged() -> StoreError {
    StoreError::Damaged("a block of rows cannot be read".to_owned())
}

/// A position in a block.
#[derive(Debug, Default)]
pub(super) struct Reader {
    heads: Range<usize>,
    /// The place of the current value.
    pub(super) value: Range<usize>,
}

impl Reader {
    pub(super) fn new(block: &[u8]) -> Result<Reader, StoreError> {
        let mut start = 0;
        let end = take_number(block, &mut start).and_then(|bytes| start.checked_add(bytes));
        let end = end.filter(|end| (start + 1..=block.len()).contains(end)).ok_or_else(damaged)?;
        Ok(Reader { heads: start..end, value: end..end })
    }

    #[inline]
    pub(super) fn has_more(&self) -> bool {
        !self.heads.is_empty()
    }

    /// Moves to the next row. Returns how many bytes its key shares with the previous one, and the rest.
    #[inline(always)]
    fn next_head<'b>(&mut self, block: &'b [u8]) -> Option<(usize, &'b [u8])> {
        let (numbers, after) = head_numbers(block.get(self.heads.clone())?)?;
        let [shared, rest_bytes, value_mark] = numbers;
        if let Some(bytes) = value_mark.checked_sub(1) {
            self.value = self.value.end..self.value.end.checked_add(bytes).filter(|end| *end <= block.len())?;
        }

        let (rest, later_heads) = after.split_at_checked(rest_bytes)?;
        self.heads.start = self.heads.end - later_heads.len();
        Some((shared, rest))
    }

    /// Turns the key of the previous row into the next one.
    #[inline(always)]
    pub(super) fn advance(&mut self, block: &[u8], key: &mut Vec<u8>) -> Result<(), StoreError> {
        let (shared, rest) = self.next_head(block).filter(|(shared, _)| *shared <= key.len()).ok_or_else(damaged)?;
        key.truncate(shared);
        match rest {
            [only] => key.push(*only),
            _ => key.extend_from_slice(rest),
        }
        Ok(())
    }

    /// Moves from the start to the first row that is not below `wanted`, without building any key. Returns how many bytes its key
    /// takes from `wanted`, and the rest.
    pub(super) fn seek<'b>(&mut self, block: &'b [u8], wanted: &[u8]) -> Result<Option<(usize, &'b [u8])>, StoreError> {
        let (mut shared, mut rest) = self.next_head(block).ok_or_else(damaged)?;
        // Say `wanted` is `bdx`, and the previous key is `bca`, so 1 byte has matched. A key that shares 2 bytes with `bca` is below
        // `bdx`, too. One that shares none is above.
        let mut matched = 0;
        loop {
            match shared.cmp(&matched) {
                Ordering::Less => return Ok(Some((shared, rest))),
                Ordering::Equal if rest.first() < wanted.get(matched) => {}
                Ordering::Equal => {
                    let more = shared_bytes(rest, &wanted[matched..]);
                    matched += more;
                    if rest.get(more) >= wanted.get(matched) {
                        return Ok(Some((matched, &rest[more..])));
                    }
                }
                Ordering::Greater => {}
            }

            if !self.has_more() {
                return Ok(None);
            }
            (shared, rest) = self.next_head(block).ok_or_else(damaged)?;
        }
    }
}

/// Returns the key of the first row.
pub(super) fn first_key(block: &[u8]) -> Result<&[u8], StoreError> {
    let (_, key) = Reader::new(block)?.next_head(block).ok_or_else(damaged)?;
    Ok(key)
}

pub(super) fn find<'b>(block: &'b [u8], key: &[u8]) -> Result<Option<&'b [u8]>, StoreError> {
    let mut reader = Reader::new(block)?;
    let found = reader.seek(block, key)?;
    Ok(found.filter(|(shared, rest)| *shared == key.len() && rest.is_empty()).map(|_| &block[reader.value]))
}

/// A block with the key of its last row.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) key: Vec<u8>,
    pub(super) bytes: Vec<u8>,
}

/// Packs rows of one family, which come in the order of their keys.
#[derive(Debug, Default)]
pub(super) struct Packer {
    blocks: Vec<Block>,
    last_key: Vec<u8>,
    heads: Vec<u8>,
    values: Vec<u8>,
    last_value_at: usize,
    rows: usize,
    /// The memory of blocks that are stored.
    spare: Vec<Vec<u8>>,
}

impl Packer {
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        if value.len() > BLOCK_BYTES {
            return self.push_alone(key, value);
        }

        let has_small_rows = self.rows >= MANY_ROWS && self.bytes() <= QUARTER_BYTES;
        let bytes_max = if has_small_rows { bytes_max(key).min(QUARTER_BYTES) } else { bytes_max(key) };

        let heads_bytes = self.heads.len();
        let shared = shared_bytes(&self.last_key, key);
        let new_value = Some(value).filter(|value| **value != self.values[self.last_value_at..]);
        for number in [shared, key.len() - shared, new_value.map_or(0, |value| value.len() + 1)] {
            put_number(&mut self.heads, number);
        }
        self.heads.extend_from_slice(&key[shared..]);
        if self.rows > 0 && key.len() + self.bytes() + new_value.map_or(0, <[u8]>::len) > bytes_max {
            self.heads.truncate(heads_bytes);
            self.end_block();
            return self.push(key, value);
        }

        self.rows += 1;
        key.clone_into(&mut self.last_key);
        if let Some(value) = new_value {
            self.last_value_at = self.values.len();
            self.values.extend_from_slice(value);
        }
    }

    /// A large row is a block of its own, so its value is copied only once.
    fn push_alone(&mut self, key: &[u8], value: &[u8]) {
        self.end_block();
        for number in [0, key.len(), value.len() + 1] {
            put_number(&mut self.heads, number);
        }
        self.heads.extend_from_slice(key);

        let bytes = self.take_bytes(value);
        self.blocks.push(Block { key: key.to_vec(), bytes });
    }

    /// Returns the bytes of a block that ends with this value.
    fn take_bytes(&mut self, last_value: &[u8]) -> Vec<u8> {
        let mut bytes = self.spare.pop().unwrap_or_default();
        bytes.clear();
        bytes.reserve_exact(NUMBER_BYTES_MAX + self.bytes() + last_value.len());
        put_number(&mut bytes, self.heads.len());
        bytes.append(&mut self.heads);
        bytes.append(&mut self.values);
        bytes.extend_from_slice(last_value);
        bytes
    }

    fn bytes(&self) -> usize {
        self.heads.len() + self.values.len()
    }

    fn end_block(&mut self) {
        if self.heads.is_empty() {
            return;
        }
        let bytes = self.take_bytes(&[]);
        self.last_value_at = 0;
        self.rows = 0;
        self.blocks.push(Block { key: std::mem::take(&mut self.last_key), bytes });
    }

    /// Gives the last two blocks about the same size. Otherwise each insert into a full block would split off a single row.
    pub(super) fn balance(&mut self) -> Result<(), StoreError> {
        self.end_block();
        let Some(start) = self.blocks.len().checked_sub(2) else { return Ok(()) };
        let last_two = self.blocks.split_off(start);
        let half = last_two.iter().map(|block| block.bytes.len()).sum::<usize>() / 2;

        for Block { mut key, bytes } in last_two {
            let mut reader = Reader::new(&bytes)?;
            while reader.has_more() {
                reader.advance(&bytes, &mut key)?;
                if self.blocks.len() == start && self.bytes() >= half {
                    self.end_block();
                }
                self.push(&key, &bytes[reader.value.clone()]);
            }
        }
        Ok(())
    }

    pub(super) fn finish(&mut self) -> Vec<Block> {
        self.end_block();
        std::mem::take(&mut self.blocks)
    }

    /// Lets the next blocks use the memory of these.
    pub(super) fn reuse(&mut self, blocks: Vec<Block>) {
        let is_worth_keeping = |bytes: &Vec<u8>| bytes.capacity() <= SPARE_BYTES_MAX.min(BLOCK_BYTES + 2 * bytes.len());
        self.spare.clear();
        self.spare.extend(blocks.into_iter().map(|block| block.bytes).filter(is_worth_keeping));
    }
}

#[inline]
fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let start = 8 * words.take_while(|(one, other)| one == other).count();
    start + one[start..].iter().zip(&other[start..]).take_while(|(one, other)| one == other).count()
}

#[inline]
fn put_number(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Returns the three numbers of the first head, and the bytes after them. The first two cases spare nearly all rows a loop.
#[inline(always)]
fn head_numbers(heads: &[u8]) -> Option<([usize; 3], &[u8])> {
    match *heads {
        [shared, rest, value, ref after @ ..] if (shared | rest | value) < 0x80 => {
            Some(([shared.into(), rest.into(), value.into()], after))
        }
        [shared, rest, low, high, ref after @ ..] if (shared | rest | high) < 0x80 => {
            Some(([shared.into(), rest.into(), usize::from(low & 0x7f) | usize::from(high) << 7], after))
        }
        _ => {
            let at = &mut 0;
            let numbers = [take_number(heads, at)?, take_number(heads, at)?, take_number(heads, at)?];
            Some((numbers, heads.get(*at..)?))
        }
    }
}

#[inline]
fn take_number(bytes: &[u8], at: &mut usize) -> Option<usize> {
    let mut number = 0;
    for position in 0..NUMBER_BYTES_MAX {
        let byte = *bytes.get(*at)?;
        *at += 1;
        number |= usize::from(byte & 0x7f) << (7 * position);
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
