//! The content of a [`ForgetfulDisk`](super::ForgetfulDisk): the synced bytes, the bytes that a reader sees, and the
//! writes in between.
//!
//! It is sparse: a page that was never written takes no memory and reads as zeros. redb writes whole pages, but a
//! power cut tears each sector on its own.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use super::Unsynced;
use crate::testing::Random;

/// The unit of a disk write: a sector is written as a whole or not at all.
const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = SECTOR_BYTES * SectorSet::BITS as usize;

/// One bit for each sector of a page.
type SectorSet = u8;
type Pages = BTreeMap<u64, Page>;

#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    /// The synced content, which survives every power cut.
    platter: Pages,
    platter_len: u64,
    /// The content that readers see.
    cache: Pages,
    cache_len: u64,
    /// The written sectors of the cache.
    sectors_used: u64,
    /// The writes since the last sync, in order.
    pending: Vec<PageWrite>,
    /// The writes of failed syncs, in order. A later sync skips them.
    abandoned: Vec<PageWrite>,
    /// Every length since the last sync, in order.
    pending_lens: Vec<u64>,
}

#[derive(Clone, Debug)]
struct Page {
    bytes: Arc<[u8]>,
    written: SectorSet,
}

#[derive(Clone, Debug)]
struct PageWrite {
    number: u64,
    /// The sectors that the write has changed.
    sectors: SectorSet,
    /// The page after the write.
    page: Page,
}

impl Image {
    /// Returns a synced image with this content.
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut image = Image::default();
        image.set_len(bytes.len() as u64);
        for (number, page) in bytes.chunks(PAGE_BYTES).enumerate().filter(|(_, page)| **page != [0; PAGE_BYTES]) {
            image.write((number * PAGE_BYTES) as u64, page);
        }
        image.sync();
        image
    }

    pub(super) fn len(&self) -> u64 {
        self.cache_len
    }

    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let end = offset.checked_add(out.len() as u64);
        if end.is_none_or(|end| end > self.cache_len) {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the read goes beyond the end of the disk"));
        }
        for piece in pieces(offset, out.len()) {
            match self.cache.get(&piece.number) {
                Some(page) => out[piece.in_buffer].copy_from_slice(&page.bytes[piece.in_page]),
                None => out[piece.in_buffer].fill(0),
            }
        }
        Ok(())
    }

    /// Writes the data, and extends the disk if necessary.
    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        self.set_len(self.cache_len.max(offset + data.len() as u64));
        for Piece { number, in_page, in_buffer } in pieces(offset, data.len()) {
            let sectors = sectors_of(in_page.clone());
            let page = if in_page.len() == PAGE_BYTES {
                Page { bytes: data[in_buffer].into(), written: sectors }
            } else {
                let mut page = self.cache.get(&number).cloned().unwrap_or_default();
                Arc::make_mut(&mut page.bytes)[in_page].copy_from_slice(&data[in_buffer]);
                page.written |= sectors;
                page
            };
            self.put(PageWrite { number, sectors, page });
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.cache_len {
            // The removed bytes must read as zeros if the disk grows again. Like any other write, this is not durable
            // before the next sync.
            let cut: Vec<_> = self.cache.range(len / PAGE_BYTES as u64..).map(|(n, page)| (*n, page.clone())).collect();
            for (number, mut page) in cut {
                let end = len.saturating_sub(number * PAGE_BYTES as u64) as usize;
                Arc::make_mut(&mut page.bytes)[end..].fill(0);
                page.written &= sectors_of(0..end);
                self.put(PageWrite { number, sectors: sectors_of(end..PAGE_BYTES), page });
            }
        }
        if len != self.cache_len {
            self.cache_len = len;
            self.pending_lens.push(len);
        }
    }

    /// Copies the pending writes to the platter.
    pub(super) fn sync(&mut self) {
        for write in self.pending.drain(..) {
            for older in self.abandoned.iter_mut().filter(|older| older.number == write.number) {
                older.sectors &= !write.sectors;
            }
            write.apply_to(&mut self.platter);
        }
        self.platter_len = self.cache_len;
        self.pending_lens.clear();
    }

    /// Handles a failed sync: the pending writes can still be read, but no later sync repeats them.
    pub(super) fn abandon(&mut self) {
        self.abandoned.append(&mut self.pending);
    }

    pub(super) fn lose_power(&mut self, unsynced: Unsynced) {
        let writes = self.abandoned.drain(..).chain(self.pending.drain(..)).collect::<Vec<_>>();
        let len = match unsynced {
            Unsynced::Lost => self.platter_len,
            Unsynced::Kept => {
                self.platter = self.cache.clone();
                self.cache_len
            }
            Unsynced::Torn { seed } => {
                let mut random = Random::new(seed);
                // A commit of which only one sector is missing is the hardest to detect.
                let survivors_per_thousand = [500, 900, 990][random.index(3)];
                for write in writes {
                    let surviving = (0..SectorSet::BITS).filter(|_| random.happens(survivors_per_thousand));
                    let sectors = write.sectors & surviving.map(|sector| 1 << sector).sum::<SectorSet>();
                    PageWrite { sectors, ..write }.apply_to(&mut self.platter);
                }
                self.pending_lens.get(random.index(self.pending_lens.len() + 1)).copied().unwrap_or(self.platter_len)
            }
        };
        self.cache = self.platter.clone();
        self.sectors_used = self.cache.values().map(|page| u64::from(page.written.count_ones())).sum();
        // Removes the sectors that have survived beyond the end.
        self.cache_len = u64::MAX;
        self.set_len(len);
        self.sync();
    }

    pub(super) fn bytes_used(&self) -> u64 {
        self.sectors_used * SECTOR_BYTES as u64
    }

    /// Returns by how much `bytes_used` grows with a write of `len` bytes at `offset`.
    pub(super) fn bytes_added_by(&self, offset: u64, len: usize) -> u64 {
        let new_sectors = |piece: Piece| {
            let written = self.cache.get(&piece.number).map_or(0, |page| page.written);
            u64::from((sectors_of(piece.in_page) & !written).count_ones())
        };
        pieces(offset, len).map(new_sectors).sum::<u64>() * SECTOR_BYTES as u64
    }

    fn put(&mut self, write: PageWrite) {
        self.sectors_used += u64::from(write.page.written.count_ones());
        let replaced = write.page.clone().store(write.number, &mut self.cache);
        self.sectors_used -= replaced.map_or(0, |page| u64::from(page.written.count_ones()));
        self.pending.push(write);
    }
}

impl Default for Page {
    fn default() -> Self {
        Page { bytes: Arc::new([0; PAGE_BYTES]), written: 0 }
    }
}

impl Page {
    /// Returns the page that this one replaces.
    fn store(self, number: u64, pages: &mut Pages) -> Option<Page> {
        if self.written == 0 { pages.remove(&number) } else { pages.insert(number, self) }
    }
}

impl PageWrite {
    fn apply_to(self, pages: &mut Pages) {
        let PageWrite { number, sectors, page } = self;
        if sectors == SectorSet::MAX {
            page.store(number, pages);
            return;
        }
        let mut target = pages.remove(&number).unwrap_or_default();
        let pairs = Arc::make_mut(&mut target.bytes).chunks_mut(SECTOR_BYTES).zip(page.bytes.chunks(SECTOR_BYTES));
        for (_, (old, new)) in pairs.enumerate().filter(|(sector, _)| sectors >> sector & 1 == 1) {
            old.copy_from_slice(new);
        }
        target.written = target.written & !sectors | page.written & sectors;
        target.store(number, pages);
    }
}

/// Returns the sectors to which these bytes of a page belong.
fn sectors_of(bytes: Range<usize>) -> SectorSet {
    ((1_u16 << bytes.end.div_ceil(SECTOR_BYTES)) - (1 << (bytes.start / SECTOR_BYTES))) as SectorSet
}

/// The part of a read or write that falls into one page.
struct Piece {
    number: u64,
    in_page: Range<usize>,
    in_buffer: Range<usize>,
}

fn pieces(offset: u64, len: usize) -> impl Iterator<Item = Piece> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let at = offset + position as u64;
        let start = (at % PAGE_BYTES as u64) as usize;
        let count = (PAGE_BYTES - start).min(len - position);
        let in_buffer = position..position + count;
        position += count;
        (count > 0).then_some(Piece { number: at / PAGE_BYTES as u64, in_page: start..start + count, in_buffer })
    })
}
