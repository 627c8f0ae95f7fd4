//! Entry points for `crate::fuzzing`: a text that gets any contributions.

use std::iter::once;

use super::contribution::{Author, Block, Place, TextContribution};
use super::ranges::Ranges;
use super::{JoinedText, Text, tree};
use crate::schema::codec;
use crate::schema::merge::{Joined as _, OwnWrite};

/// The sequence with which all contributions begin.
const FIRST: u64 = 1;

/// A character: its writer and its number.
pub type Character = (u32, u64);

/// A contribution that can be decoded, but may refer to anything.
pub struct AnyContribution(TextContribution);

impl AnyContribution {
    /// Returns a contribution that can refer to the characters of these writers, which are numbered from 0.
    pub fn new(writers: u64) -> Self {
        let others = (0..writers).map(|writer| (Author { writer, first: FIRST }, Ranges::default())).collect();
        AnyContribution(TextContribution { first: FIRST, others, ..TextContribution::default() })
    }

    /// Inserts a text, and perhaps another number of characters than it has.
    pub fn insert(&mut self, parent: Option<Character>, is_before: bool, text: &str, length: u64) {
        let place = match parent.map(|(writer, number)| (writer + 1, number)) {
            None => Place::Start,
            Some(parent) if is_before => Place::Before(parent),
            Some(parent) => Place::After(parent),
        };
        self.0.blocks.push(Block { place, length });
        self.0.text.push_str(text);
    }

    pub fn remove(&mut self, (writer, number): Character, length: u64) {
        self.0.others[writer as usize].1.extend(once(number..number.saturating_add(length)));
    }

    /// Removes characters from the text of this contribution.
    pub fn remove_own(&mut self, number: u64, length: u64) {
        self.0.removed.extend(once(number..number.saturating_add(length)));
    }

    pub fn encode(self) -> Vec<u8> {
        codec::encode(&self.0).expect("plain data encodes")
    }
}

/// The contributions that a node has stored.
#[derive(Default)]
pub struct CheckedText {
    joined: JoinedText,
}

impl CheckedText {
    /// Receives a contribution, if it can be decoded.
    pub fn receive(&mut self, writer: u64, contribution: &[u8]) {
        if let Ok(contribution) = self.joined.decode(writer, contribution) {
            self.joined.receive(writer, contribution);
            self.text();
        }
    }

    /// Returns the text. It must be the same as on a node that has received only the last contributions.
    pub fn text(&mut self) -> Text {
        let text = self.joined.value();
        assert_eq!(text, tree::order(&self.joined.contributions).text());
        text
    }

    /// Stores a text with changes to the current one. The text must then be the same, unless another writer has already
    /// moved or removed the next characters of this one.
    pub fn store(&mut self, writer: u64, text: &Text) {
        let author = Author { writer, first: FIRST };
        let length = self.joined.contributions.get(&writer).map_or(0, TextContribution::length);
        let is_expected = !self.joined.contributions.values().any(|other| refers_to_later(other, author, length));
        let contribution = self.joined.contribute(text, OwnWrite { writer, sequence: FIRST });
        self.joined.receive(writer, contribution);
        let stored = self.text();
        assert!(stored == *text || !is_expected, "{stored:?} instead of {text:?}");
    }
}

/// Returns whether a contribution refers to characters of this author with this number or a greater one.
fn refers_to_later(contribution: &TextContribution, author: Author, number: u64) -> bool {
    // The author of the blocks matters only for those that refer to itself.
    let has_later_parent = contribution.blocks(author).any(|(_, place)| match place {
        Place::Start => false,
        Place::Before(parent) | Place::After(parent) => parent.author == author && parent.number >= number,
    });
    has_later_parent || contribution.removed_of(author).any(|numbers| numbers.end > number)
}
