//! Spares gets in the order of their keys the search in redb's tree. A load, a large removal and a read through an index make
//! such gets, in a few families at a time.
//!
//! Random gets would only pay for this. So a search keeps its place only after the last ones have looked as if they were in order.

use std::ops::Bound;
use std::sync::Mutex;

use bytes::Bytes;
use redb::{AccessGuard, Range, ReadOnlyTable, ReadableTable};

use super::block::{self, bytes_max, family};
use super::{Slice, from_redb};
use crate::storage::catch_panic::catch_page_panic;
use crate::storage::engine::StoreError;

const FAMILIES_MAX: usize = 8;
/// This many steps from block to block cost about as much as a search.
const STEPS_MAX: usize = 12;
/// So many searches for rising keys look like an order. After steps that were in vain, it takes the second number, and twice as
/// many each further time: the keys behind one value of an index rise, too, but may be far apart.
const RISES: u8 = 4;
const RISES_AFTER_GAP: u8 = 12;

/// The last search of each family, in one snapshot.
#[derive(Default)]
pub(super) struct RecentBlocks(Mutex<Vec<Search>>);

/// All keys from `key` through `last_key` lead to the same block.
#[derive(Default)]
struct Search {
    key: Vec<u8>,
    last_key: Vec<u8>,
    place: Option<Place>,
    /// Whether `key` is behind all blocks, as new keys of the last family are.
    is_at_end: bool,
    /// Whether two gets in a row have led to this block.
    is_reused: bool,
    /// How many more searches must have a greater key than the one before.
    rises_left: u8,
    /// How many that took after the last steps. 0 if those have found their key.
    rises_after_gap: u8,
}

struct Place {
    block: AccessGuard<'static, Slice>,
    later_blocks: Range<'static, Slice, Slice>,
}

impl RecentBlocks {
    pub(super) fn get(&self, table: &ReadOnlyTable<Slice, Slice>, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        // Readers do not wait for each other.
        match self.0.try_lock() {
            Ok(mut searches) => of_family(&mut searches, key).get(table, key),
            Err(_) => Search::default().search(table, key),
        }
    }
}

fn of_family<'s>(searches: &'s mut Vec<Search>, key: &[u8]) -> &'s mut Search {
    let wanted = family(key);
    if let Some(position) = searches.iter().position(|search| family(&search.key) == wanted) {
        return &mut searches[position];
    }

    // The oldest search makes room, and passes on its buffers.
    let Search { key, last_key, .. } =
        if searches.len() == FAMILIES_MAX { searches.remove(0) } else { Search::default() };
    let position = searches.len();
    searches.push(Search { key, last_key, rises_left: RISES, ..Search::default() });
    &mut searches[position]
}

fn value_in(block: &[u8], key: &[u8]) -> Result<Option<Bytes>, StoreError> {
    Ok(block::find(block, key)?.map(Bytes::copy_from_slice))
}

impl Search {
    fn get(&mut self, table: &ReadOnlyTable<Slice, Slice>, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.is_at_end && key >= &self.key[..] {
            return Ok(None);
        }
        if let Some(place) = self.place.take()
            && let Some(place) = self.continue_at(place, key)?
        {
            return value_in(self.place.insert(place).block.value(), key);
        }

        let has_risen = key > &self.key[..];
        self.rises_left = if has_risen { self.rises_left.saturating_sub(1) } else { self.rises_left.max(RISES) };
        if std::mem::take(&mut self.is_reused) || self.rises_left == 0 {
            self.search_and_stay(table, key)
        } else {
            self.search(table, key)
        }
    }

    /// Returns the place of the key, if it is this one or close behind it.
    fn continue_at(&mut self, place: Place, key: &[u8]) -> Result<Option<Place>, StoreError> {
        if key <= &self.last_key[..] {
            let is_covered = key >= &self.key[..] || key >= block::first_key(place.block.value())?;
            self.is_reused |= is_covered;
            return Ok(is_covered.then_some(place));
        }
        if self.rises_left > 0 {
            return Ok(None);
        }

        // A damaged page on the way does not concern this get.
        let later = catch_page_panic(|| self.step_to(place.later_blocks, key)).ok().flatten();
        self.rises_after_gap = match later {
            Some(_) => 0,
            None => self.rises_after_gap.saturating_mul(2).max(RISES_AFTER_GAP),
        };
        self.rises_left = self.rises_after_gap;
        Ok(later)
    }

    fn step_to(&mut self, mut blocks: Range<'static, Slice, Slice>, key: &[u8]) -> Result<Option<Place>, StoreError> {
        for _ in 0..STEPS_MAX {
            let Some((last_key, block)) = blocks.next().transpose().map_err(from_redb)? else { break };
            if block.value().len() > bytes_max(last_key.value()) {
                break;
            }
            if key <= last_key.value() {
                self.note(key, last_key.value());
                return Ok(Some(Place { block, later_blocks: blocks }));
            }
        }
        Ok(None)
    }

    fn search(&mut self, table: &ReadOnlyTable<Slice, Slice>, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let mut blocks = table.lower_bound(Bound::Included(key)).map_err(from_redb)?;
        let Some((last_key, block)) = blocks.next().map_err(from_redb)? else { return Ok(self.note_end(key)) };

        self.is_reused = self.last_key == last_key.value();
        self.note(key, last_key.value());
        value_in(block.value(), key)
    }

    fn search_and_stay(
        &mut self,
        table: &ReadOnlyTable<Slice, Slice>,
        key: &[u8],
    ) -> Result<Option<Bytes>, StoreError> {
        let mut later_blocks = table.range(key..).map_err(from_redb)?;
        let Some((last_key, block)) = later_blocks.next().transpose().map_err(from_redb)? else {
            return Ok(self.note_end(key));
        };
        self.note(key, last_key.value());
        let value = value_in(block.value(), key)?;

        // A large row would stay in memory, outside of the cache.
        if block.value().len() <= bytes_max(last_key.value()) {
            self.place = Some(Place { block, later_blocks });
        }
        Ok(value)
    }

    fn note(&mut self, key: &[u8], last_key: &[u8]) {
        key.clone_into(&mut self.key);
        last_key.clone_into(&mut self.last_key);
        self.is_at_end = false;
    }

    /// Returns the value of this key, which has none.
    fn note_end(&mut self, key: &[u8]) -> Option<Bytes> {
        self.note(key, &[]);
        self.is_at_end = true;
        None
    }
}
