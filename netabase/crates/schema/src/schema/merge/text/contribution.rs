//! Everything that one writer has changed in a text.
//!
//! Invariants:
//! - A character is identified by its author and its number. An author numbers its characters by itself, and no two
//!   contributions have the same author. So a peer cannot send two characters with one identity.
//! - A contribution keeps the number and the place of each removed character, because other writers may have inserted
//!   text next to it. It does not keep the character itself.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::characters::{count, take};
use super::edit::Edit;
use super::encoding::EncodedBlocks;
use super::labels::Labels;
use super::order::Positions;
use super::ranges::Ranges;
use super::returns::Returns;
use crate::schema::merge::OwnWrite;

/// The characters of a writer since it began its contribution. If the record is removed and created again, it begins
/// another one. Other writers may still refer to the characters of the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Author {
    pub(super) writer: u64,
    /// The sequence of the first change.
    pub(super) first: u64,
}

#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Character {
    pub(super) author: Author,
    pub(super) number: u64,
}

/// Where a string was inserted: the link to its parent in the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Place<C> {
    /// At the start of the text.
    Start,
    /// Before a character: a left child.
    Before(C),
    /// After a character: a right child.
    After(C),
}

/// A character in an encoded contribution: 0 for the author itself, or the position in `others` plus 1, and the number.
pub(super) type Reference = (u32, u64);

/// A string that was inserted at once, or by typing one character after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Block {
    /// The place of the first character. Each other one is after the character before it.
    pub(super) place: Place<Reference>,
    /// The number of characters, including removed ones.
    pub(super) length: u64,
}

#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TextContribution {
    /// The sequence of the first change.
    pub(super) first: u64,
    pub(super) blocks: Vec<Block>,
    /// The characters of all blocks, without the removed ones.
    pub(super) text: String,
    /// Own characters that any writer has removed.
    pub(super) removed: Ranges,
    /// The other authors to whose characters the blocks refer, and their characters that this writer has removed.
    pub(super) others: Vec<(Author, Ranges)>,
    #[serde(skip)]
    pub(super) returns: Returns,
    #[serde(skip)]
    pub(super) labels: Labels,
    #[serde(skip)]
    pub(super) encoded: EncodedBlocks,
}

/// Returns the place after the last one of an author's characters.
fn place_after(author: Author, length: u64) -> Place<Character> {
    length.checked_sub(1).map_or(Place::Start, |number| Place::After(Character { author, number }))
}

impl TextContribution {
    pub(super) fn author(&self, writer: u64) -> Author {
        Author { writer, first: self.first }
    }

    /// Returns the blocks with the numbers of their characters.
    pub(super) fn blocks(&self, author: Author) -> impl Iterator<Item = (Range<u64>, Place<Character>)> {
        let mut end = 0_u64;
        self.blocks.iter().map(move |block| {
            let start = end;
            end = start.saturating_add(block.length);
            (start..end, self.resolve(author, block.place))
        })
    }

    /// Returns the place to which a block refers. If it names an author that is not in the list, that is the start.
    pub(super) fn resolve(&self, author: Author, place: Place<Reference>) -> Place<Character> {
        let resolve = |(index, number): Reference| {
            let other = |index| self.others.get(index as usize).map(|(other, _)| *other);
            let author = index.checked_sub(1).map_or(Some(author), other)?;
            // The range of this character must not end above the greatest number.
            Some(Character { author, number: number.min(u64::MAX - 1) })
        };
        match place {
            Place::Start => None,
            Place::Before(reference) => resolve(reference).map(Place::Before),
            Place::After(reference) => resolve(reference).map(Place::After),
        }
        .unwrap_or(Place::Start)
    }

    /// Returns the number of characters that were inserted, including removed ones.
    pub(in crate::schema::merge) fn length(&self) -> u64 {
        self.blocks.iter().fold(0, |length, block| length.saturating_add(block.length))
    }

    fn is_empty(&self) -> bool {
        self.blocks.is_empty() && self.others.is_empty() && self.returns.is_empty()
    }

    /// Returns the character that this write would insert first.
    pub(super) fn next_character(&self, write: OwnWrite) -> Character {
        let first = if self.is_empty() { write.sequence } else { self.first };
        Character { author: Author { writer: write.writer, first }, number: self.length() }
    }

    /// Returns whether this contribution has the characters of an earlier one, in the same places.
    pub(super) fn continues(&self, old: &TextContribution) -> bool {
        let has_blocks = match old.blocks.split_last() {
            Some((last, earlier)) => {
                let is_extended = |new: &Block| new.place == last.place && new.length >= last.length && last.length > 0;
                self.blocks.starts_with(earlier) && self.blocks.get(earlier.len()).is_some_and(is_extended)
            }
            None => true,
        };
        let has_others = self.others.len() >= old.others.len()
            && self.others.iter().zip(&old.others).all(|((new, _), (old, _))| new == old);
        // A new author would give an invalid reference another meaning.
        let is_valid = |block: &Block| match block.place {
            Place::Start => true,
            Place::Before((index, _)) | Place::After((index, _)) => index as usize <= old.others.len(),
        };
        let keeps_places = self.others.len() == old.others.len() || old.blocks.iter().all(is_valid);
        (self.first == old.first || old.is_empty()) && has_blocks && has_others && keeps_places
    }

    /// Adds edits in ascending order.
    pub(super) fn edit(&mut self, write: OwnWrite, edits: &[Edit], positions: &Positions<'_>) {
        let insertions = edits.iter().filter(|edit| !edit.text.is_empty());
        self.insert_all(
            write,
            insertions.map(|edit| (edit.range.start, positions.place(edit.range.start), &*edit.text)),
        );
        self.remove_all(write.writer, edits.iter().flat_map(|edit| positions.characters(&edit.range)));
    }

    /// Adds strings, each with its position in the text and its place. Returns the first new character: the others follow in order.
    pub(super) fn insert_all<'t>(
        &mut self,
        write: OwnWrite,
        insertions: impl Iterator<Item = (usize, Place<Character>, &'t str)>,
    ) -> Character {
        let first = self.next_character(write);
        let author = first.author;
        self.first = author.first;

        let mut length = first.number;
        let mut last_position = None;
        for (position, place, text) in insertions {
            let is_next = last_position.replace(position) == Some(position);
            let end = place_after(author, length);
            length = length.saturating_add(self.insert(author, end, if is_next { end } else { place }, text));
        }
        first
    }

    /// Must follow `insert_all`, which gives a new contribution its author.
    pub(super) fn remove_all(&mut self, writer: u64, characters: impl Iterator<Item = (Author, Range<u64>)>) {
        let mut removed = BTreeMap::<Author, Vec<Range<u64>>>::new();
        for (author, numbers) in characters {
            removed.entry(author).or_default().push(numbers);
        }
        let owner = self.author(writer);
        for (author, numbers) in &removed {
            let of_other = self.others.iter().find(|(other, _)| other == author).map(|(_, removed)| removed);
            let listed = if *author == owner { Some(&self.removed) } else { of_other };
            let known =
                numbers.iter().flat_map(|numbers| listed.into_iter().flat_map(|it| it.within(numbers))).collect();
            self.returns.on_removal(owner, *author, &numbers.iter().cloned().collect(), known);
        }

        self.drop_characters(removed.remove(&owner).unwrap_or_default());
        for (other, numbers) in removed {
            let index = self.other(other);
            self.others[index].1.extend(numbers);
        }
    }

    /// Inserts a text, and returns the number of its characters. `end` is the place after the last own one.
    fn insert(&mut self, author: Author, end: Place<Character>, place: Place<Character>, text: &str) -> u64 {
        let length = count(text);
        let continues = place != Place::Start && place == end;
        match self.blocks.last_mut().filter(|_| continues) {
            Some(block) => block.length = block.length.saturating_add(length),
            None => {
                let place = match place {
                    Place::Start => Place::Start,
                    Place::Before(character) => Place::Before(self.reference(author, character)),
                    Place::After(character) => Place::After(self.reference(author, character)),
                };
                self.blocks.push(Block { place, length });
            }
        }
        self.text.push_str(text);
        length
    }

    fn reference(&mut self, author: Author, character: Character) -> Reference {
        if character.author == author {
            return (0, character.number);
        }
        (self.other(character.author) as u32 + 1, character.number)
    }

    /// Returns the position of another author in the list, to which it is added if necessary.
    fn other(&mut self, author: Author) -> usize {
        self.others.iter().position(|(other, _)| *other == author).unwrap_or_else(|| {
            self.others.push((author, Ranges::default()));
            self.others.len() - 1
        })
    }

    /// Drops own characters that other writers have removed. Those writers keep their removals, since a node may receive
    /// their contributions without this change.
    pub(super) fn drop_removed<'c>(&mut self, writer: u64, others: impl Iterator<Item = &'c TextContribution> + Clone) {
        // The limit spares characters that a hostile peer has removed in advance.
        let (author, length) = (self.author(writer), self.length());
        let removed_of = |author| others.clone().flat_map(move |other| other.removed_of(author)).cloned();
        let cancelled = self.labels.cancelled(|editor| removed_of(editor).collect());
        let removed = removed_of(author).chain(cancelled).map(|it| it.start..it.end.min(length));
        let removed: Ranges = removed.filter(|numbers| !self.removed.contains_all(numbers)).collect();
        if !removed.is_empty() {
            let dropped = Vec::from_iter(removed.without(&self.removed).iter().cloned());
            self.returns.dropped.extend(dropped.iter().cloned());
            self.drop_characters(dropped);
        }
    }

    /// Returns whether this is the contribution of `remover`, and has removed all these characters.
    pub(super) fn has_removed(&self, remover: Author, author: Author, numbers: &Ranges) -> bool {
        let removed = if author == remover {
            self.removed.without(&self.returns.dropped)
        } else {
            self.removed_of(author).cloned().collect()
        };
        self.first == remover.first && numbers.without(&removed).is_empty()
    }

    /// Returns the characters of another author that this writer has removed.
    pub(super) fn removed_of(&self, author: Author) -> impl Iterator<Item = &Range<u64>> {
        self.others.iter().filter(move |(other, _)| *other == author).flat_map(|(_, removed)| removed.iter())
    }

    fn drop_characters(&mut self, numbers: Vec<Range<u64>>) {
        if !numbers.is_empty() {
            let removed: Ranges = self.removed.iter().cloned().chain(numbers).collect();
            self.text = self.text_without(&self.removed.difference(&removed)).into_owned();
            self.removed = removed;
        }
    }

    /// Returns `text` without these characters, none of which may be in `removed`.
    pub(super) fn text_without(&self, numbers: &Ranges) -> Cow<'_, str> {
        let (mut remaining, mut rest, mut next) = (String::new(), &*self.text, 0);
        let mut removed = self.removed.iter().peekable();
        for numbers in numbers.iter() {
            let earlier = std::iter::from_fn(|| removed.next_if(|earlier| earlier.start < numbers.start));
            let skipped: u64 = earlier.map(|earlier| earlier.end - earlier.start).sum();
            remaining.push_str(take(&mut rest, numbers.start - next - skipped));
            take(&mut rest, numbers.end - numbers.start);
            next = numbers.end;
        }
        if remaining.is_empty() { rest.into() } else { (remaining + rest).into() }
    }
}
