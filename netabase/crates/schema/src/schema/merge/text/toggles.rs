//! The characters that only one of two versions of a text shows.

use std::ops::Range;

use super::contribution::{Author, Character};

/// The start and the end of each range of characters. A character that was toggled twice has not changed.
#[derive(Clone, Default)]
pub(super) struct Toggles(Vec<Character>);

/// The same bounds in ascending order.
pub(super) struct SortedToggles(Vec<Character>);

impl Toggles {
    pub(super) fn bounds(&self) -> usize {
        self.0.len()
    }

    pub(super) fn toggle(&mut self, author: Author, numbers: Range<u64>) {
        self.0.extend([numbers.start, numbers.end].map(|number| Character { author, number }));
    }

    pub(super) fn extend(&mut self, ranges: impl Iterator<Item = (Author, Range<u64>)>) {
        ranges.for_each(|(author, numbers)| self.toggle(author, numbers));
    }

    pub(super) fn add(&mut self, other: &Toggles) {
        self.0.extend_from_slice(&other.0);
    }

    /// Sorts the bounds, and removes equal ones in pairs.
    pub(super) fn compact(&mut self) {
        self.0.sort_unstable();
        self.0 = self.0.chunk_by(Character::eq).filter(|equal| equal.len() % 2 == 1).map(|equal| equal[0]).collect();
        self.0.shrink_to_fit();
    }

    pub(super) fn into_sorted(mut self) -> SortedToggles {
        self.compact();
        SortedToggles(self.0)
    }
}

impl SortedToggles {
    /// Returns whether a character is toggled, and the next number of its author for which that differs.
    pub(super) fn stretch_at(&self, character: Character) -> (bool, u64) {
        let next = self.0.partition_point(|bound| *bound <= character);
        let end = self.0.get(next).filter(|bound| bound.author == character.author);
        (next % 2 == 1, end.map_or(u64::MAX, |bound| bound.number))
    }
}
