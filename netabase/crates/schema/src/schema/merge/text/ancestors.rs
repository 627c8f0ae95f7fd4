//! Follows the links from a character to the root of the tree, which `Order` does not have.

use std::collections::BTreeMap;
use std::ops::Range;

use super::contribution::{Author, Character, Place, TextContribution};

/// The maximum number of links that one write follows. A client chooses both the number of its edits and the depth of the tree.
const LINKS_MAX: usize = 1 << 20;

type Blocks = Vec<(Range<u64>, Place<Character>)>;

pub(super) struct Ancestors<'c> {
    contributions: &'c BTreeMap<u64, TextContribution>,
    blocks: BTreeMap<Author, Blocks>,
    links_left: usize,
}

impl<'c> Ancestors<'c> {
    pub(super) fn new(contributions: &'c BTreeMap<u64, TextContribution>) -> Self {
        Ancestors { contributions, blocks: BTreeMap::new(), links_left: LINKS_MAX }
    }

    /// Returns a place between two characters, as a child of one of them. `None` if that needs a folded contribution.
    pub(super) fn place_between(&mut self, left: Character, right: Character) -> Option<Place<Character>> {
        let mut ancestor = right;
        loop {
            self.links_left = self.links_left.checked_sub(1)?;
            let (numbers, place) = self.block_of(ancestor)?;
            // Another right child of `left` could follow the subtree that has `right`.
            if ancestor.author == left.author && (numbers.start..=ancestor.number).contains(&left.number) {
                return Some(Place::Before(right));
            }
            match place {
                Place::Start => return Some(Place::After(left)),
                Place::Before(parent) | Place::After(parent) => ancestor = parent,
            }
        }
    }

    fn block_of(&mut self, Character { author, number }: Character) -> Option<(Range<u64>, Place<Character>)> {
        let contribution = self.contributions.get(&author.writer).filter(|it| it.first == author.first)?;
        let blocks = self.blocks.entry(author).or_insert_with(|| contribution.blocks(author).collect());
        blocks.get(blocks.partition_point(|(numbers, _)| numbers.end <= number)).cloned()
    }
}
