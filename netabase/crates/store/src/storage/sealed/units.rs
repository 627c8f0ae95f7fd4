//! Where the units of a sealed file are.
//!
//! ```text
//! contents   │ unit 0: 472 │ unit 1: 3,624 │ unit 2: 4,096 │ …
//! stored     │ 512         │ 3,664         │ 4,136         │ …    the last one may be shorter
//! ```
//! Unit 0 fills one sector, so redb's header cannot tear. From unit 2 on, each is one page of redb, so no commit rewrites a live one.

use std::ops::Range;

use crate::sealing::SEAL_BYTES;

const PAGE_BYTES: u64 = 4_096;
const SECTOR_BYTES: u64 = 512;
const SEAL: u64 = SEAL_BYTES as u64;
const FIRST_BYTES: u64 = SECTOR_BYTES - SEAL;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit(pub(super) u64);

impl Unit {
    pub(super) fn at(offset: u64) -> Self {
        Unit(if offset < FIRST_BYTES { 0 } else { offset / PAGE_BYTES + 1 })
    }

    /// Returns the units with a part of these contents, which must not be empty.
    pub(super) fn all_in(contents: &Range<u64>) -> impl Iterator<Item = Unit> + use<> {
        (Unit::at(contents.start).0..=Unit::at(contents.end - 1).0).map(Unit)
    }

    pub(super) fn start(self) -> u64 {
        if self.0 == 1 { FIRST_BYTES } else { self.0.saturating_sub(1) * PAGE_BYTES }
    }

    /// Returns its part of contents with this length.
    pub(super) fn contents(self, length: u64) -> Range<u64> {
        self.start()..Unit(self.0 + 1).start().min(length)
    }

    pub(super) fn stored_at(self) -> u64 {
        self.start() + self.0 * SEAL
    }

    /// Binds a unit to its place. Its file has a key of its own.
    pub(super) fn associated(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

/// Returns whether these contents begin and end with whole units.
pub(super) fn is_aligned(contents: &Range<u64>) -> bool {
    [contents.start, contents.end].into_iter().all(|offset| Unit::at(offset).start() == offset)
}

pub(super) fn stored_length(contents: u64) -> u64 {
    contents.checked_sub(1).map_or(0, |last| contents + (Unit::at(last).0 + 1) * SEAL)
}

/// A file that was cut within a nonce or a tag ends before that unit.
pub(super) fn contents_length(stored: u64) -> u64 {
    let last = if stored <= SECTOR_BYTES { Unit(0) } else { Unit((stored - SEAL).div_ceil(PAGE_BYTES + SEAL)) };
    last.start() + (stored - last.stored_at()).saturating_sub(SEAL)
}
