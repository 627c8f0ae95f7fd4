//! Finds the few entries in which two large sets differ, with a message whose size depends only on the number of these entries.
//!
//! Each entry is added to three cells with XOR. The receiver adds its own entries, which cancels the common ones. A cell with one
//! entry left shows it, and taking that entry out uncovers further ones (Eppstein, Goodrich, Uyeda and Varghese, "What's the
//! Difference? Efficient Set Reconciliation without Prior Context", 2011).
//!
//! Invariant: reading a sketch takes a time proportional to its size, whatever a peer has put into it.

use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;

/// A sketch has this many equal parts, and an entry has one cell in each.
const PARTS: usize = 3;

pub(super) type Entry = [u64; 3];

/// Shows a difference of up to about two entries for every three cells.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sketch {
    /// With another seed, other entries share their cells. So a failure does not repeat.
    seed: u64,
    cells: Vec<Cell>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cell {
    entries: Entry,
    /// Tells one entry from the XOR of several.
    checks: u32,
}

impl Sketch {
    pub(super) fn new(seed: u64, cells: usize, entries: impl Iterator<Item = Entry>) -> Sketch {
        let mut sketch = Sketch { seed, cells: vec![Cell::default(); cells.max(PARTS)] };
        entries.for_each(|entry| _ = sketch.toggle(entry));
        sketch
    }

    /// Returns the entries that are either in this sketch or among `own`. `None` if there are too many.
    pub(super) fn difference(mut self, own: impl Iterator<Item = Entry>) -> Option<Vec<Entry>> {
        if self.cells.len() < PARTS {
            return None;
        }
        own.for_each(|entry| _ = self.toggle(entry));

        let mut found = Vec::new();
        let mut unchecked: Vec<usize> = (0..self.cells.len()).collect();
        while let Some(position) = unchecked.pop() {
            let cell = self.cells[position];
            if cell == Cell::default() || cell.checks != self.hash(cell.entries).0 {
                continue;
            }
            // Each entry empties a cell for good, unless the sketch is forged.
            if found.len() == self.cells.len() {
                return None;
            }
            found.push(cell.entries);
            unchecked.extend(self.toggle(cell.entries));
        }
        self.cells.iter().all(|cell| *cell == Cell::default()).then_some(found)
    }

    /// Adds an entry, or takes it out. Returns the positions of its cells.
    fn toggle(&mut self, entry: Entry) -> [usize; PARTS] {
        let (check, positions) = self.hash(entry);
        for position in positions {
            let cell = &mut self.cells[position];
            cell.entries.iter_mut().zip(entry).for_each(|(sum, word)| *sum ^= word);
            cell.checks ^= check;
        }
        positions
    }

    /// Returns the check of an entry, and the positions of its cells.
    fn hash(&self, entry: Entry) -> (u32, [usize; PARTS]) {
        let bytes = entry.map(u64::to_be_bytes);
        let hash = SipHasher13::new_with_keys(self.seed, 0).hash(bytes.as_flattened()).as_u128();
        let word = |number: usize| (hash >> (32 * number)) as u32;

        let part_cells = self.cells.len() / PARTS;
        (word(PARTS), std::array::from_fn(|part| part * part_cells + word(part) as usize % part_cells))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn entries(numbers: Range<u64>) -> impl Iterator<Item = Entry> {
        numbers.map(|number| [number % 2, number.wrapping_mul(0x9e37_79b9_7f4a_7c15), 7])
    }

    #[test]
    fn a_small_sketch_usually_shows_a_small_difference_and_never_a_wrong_one() {
        let mut expected: Vec<Entry> = entries(0..6).chain(entries(1_000..1_004)).collect();
        expected.sort_unstable();

        let difference = |seed| Sketch::new(seed, 48, entries(0..1_000)).difference(entries(6..1_004));
        let shown: Vec<Vec<Entry>> = (0..100).filter_map(difference).collect();
        assert!(shown.len() >= 95, "{} of 100", shown.len());
        for mut found in shown {
            found.sort_unstable();
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_large_difference_needs_a_large_sketch() {
        let difference = |cells| Sketch::new(1, cells, entries(0..1_000)).difference(entries(200..1_000));
        assert_eq!(difference(48), None);
        assert_eq!(difference(384).map(|found| found.len()), Some(200));
    }

    #[test]
    fn a_forged_sketch_shows_nothing() {
        assert_eq!(Sketch { seed: 1, cells: Vec::new() }.difference(entries(0..3)), None);

        // An entry that lacks one of its cells comes back each time that it is taken out.
        let mut endless = Sketch::new(1, PARTS, entries(1..2));
        endless.cells[0] = Cell::default();
        assert_eq!(endless.difference(entries(0..0)), None);
    }
}
