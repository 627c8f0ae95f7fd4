//! Places a string if someone else has typed at the same place, and its writer has not seen that.

use std::ops::Range;

use super::ancestors::Ancestors;
use super::contribution::{Character, Place};
use super::edit::is_in_word;
use super::order::Positions;

/// Two characters that are neighbours for a writer, but not in the stored text.
pub(super) struct Gap {
    /// The letter of `left`.
    pub(super) last: Option<char>,
    pub(super) left: Option<Character>,
    pub(super) right: Option<Character>,
    /// The bytes between them in the stored text.
    pub(super) unseen: Range<usize>,
}

impl Gap {
    /// `adjacent` is the place right after `left`.
    pub(super) fn place(
        &self,
        text: &str,
        adjacent: Place<Character>,
        stored: &Positions<'_>,
        ancestors: &mut Ancestors<'_>,
    ) -> Place<Character> {
        // After "mi", the rest of the word comes before a new line, whoever was first.
        let continues_word = |text: &str| self.last.is_some_and(is_in_word) && text.starts_with(is_in_word);
        match (continues_word(text), continues_word(&stored.text()[self.unseen.clone()])) {
            (true, false) => return adjacent,
            (false, true) => return stored.place(self.unseen.end),
            _ => {}
        }

        // A child of the unseen text could split it, since its next letters may be under way.
        match (self.left, self.right) {
            (None, None) => Place::Start,
            (None, Some(right)) => Place::Before(right),
            (Some(left), None) => Place::After(left),
            (Some(left), Some(right)) => ancestors.place_between(left, right).unwrap_or(adjacent),
        }
    }
}
