//! A generated typing session: words, corrections with the backspace key, and jumps of the cursor.

use std::ops::Range;

use netabase::testing::Random;

/// How often the cursor jumps to a random place, and how often a correction begins, per thousand keystrokes.
const JUMPS: u64 = 20;
const CORRECTIONS: u64 = 60;
/// The maximum number of characters that a correction removes.
const CORRECTED_MAX: usize = 7;
const LETTERS: &[u8] = b"    eeeettaaooiinnsshhrrdlcumwfgypbvk,.";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Keystroke {
    Insert(usize, char),
    Remove(usize),
}

/// Types without end into a text of this length.
pub(crate) fn keystrokes(mut length: usize) -> impl Iterator<Item = Keystroke> {
    let mut random = Random::new(1);
    let (mut cursor, mut to_remove) = (length / 2, 0);
    let next = move || {
        if to_remove == 0 && random.happens(JUMPS) {
            cursor = random.index(length + 1);
        }
        if to_remove == 0 && random.happens(CORRECTIONS) {
            to_remove = cursor.min(1 + random.index(CORRECTED_MAX));
        }
        if to_remove > 0 {
            (length, cursor, to_remove) = (length - 1, cursor - 1, to_remove - 1);
            return Keystroke::Remove(cursor);
        }
        (length, cursor) = (length + 1, cursor + 1);
        Keystroke::Insert(cursor - 1, LETTERS[random.index(LETTERS.len())].into())
    };
    std::iter::repeat_with(next)
}

/// Returns the keystrokes that fill an empty text up to this length.
pub(crate) fn filling(bytes: usize) -> Vec<Keystroke> {
    let mut length = 0;
    let is_needed = |keystroke: &Keystroke| {
        length = if matches!(keystroke, Keystroke::Insert(..)) { length + 1 } else { length - 1 };
        length <= bytes
    };
    keystrokes(0).take_while(is_needed).collect()
}

impl Keystroke {
    /// Returns the range that it replaces, and the new text.
    pub(crate) fn edit(self) -> (Range<usize>, String) {
        match self {
            Keystroke::Insert(at, letter) => (at..at, letter.into()),
            Keystroke::Remove(at) => (at..at + 1, String::new()),
        }
    }
}
