//! The text to which the contributions of all writers add up.
//!
//! The algorithm is Fugue (Weidner and Kleppmann, "The art of the Fugue: minimizing interleaving in collaborative text
//! editing", 2023). The characters form a tree:
//!
//! ```text
//!      "a"  ─▶ text: the left children of a character, the character, its right children: "xaby"
//!     ╱   ╲
//!   "x"   "b"
//!           ╲
//!           "y"
//! ```
//! Siblings are in the order of their authors and numbers. So strings that are typed at the same place at the same time
//! come one after the other, and are not mixed.
//!
//! Invariants:
//! - Any contributions give a text. Characters that are their own ancestors, or that lack one, are not shown.
//! - Time and memory depend on the size of the contributions, not on the numbers in them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::characters::take;
use super::contribution::{Author, Character, Place, TextContribution};
use super::order::{self, Order, RUN_CHARACTERS_MAX};
use super::ranges::Ranges;
use super::returns::{Removals, numbers_of};

/// Characters of one author, each of which is the right child of the one before it. Only the first one has left children,
/// only the last one has other right children, and either all of them are removed or none.
struct Run<'c> {
    author: Author,
    numbers: Range<u64>,
    /// Empty if the characters are removed.
    text: &'c str,
    first_left: Option<usize>,
    first_right: Option<usize>,
    next_sibling: Option<usize>,
}

impl Run<'_> {
    fn character(&self, number: u64) -> Character {
        Character { author: self.author, number }
    }
}

/// Returns the characters of all contributions in the order of the text.
pub(super) fn order(contributions: &BTreeMap<u64, TextContribution>) -> Order {
    let mut authors = BTreeMap::<Author, Characters<'_>>::new();
    for (writer, contribution) in contributions {
        add_contribution(&mut authors, contribution.author(*writer), contribution);
    }
    let removals = Removals::of(contributions);
    for (author, removed) in removals.standing {
        authors.entry(author).or_default().removed = removed;
    }

    // The runs are in the order of their authors and numbers.
    let (mut runs, mut blocks, mut incomplete) = (Vec::new(), Vec::new(), BTreeSet::from_iter(removals.awaited));
    for (author, characters) in authors {
        let length = characters.contribution.map_or(0, TextContribution::length);
        if characters.needed > length || characters.removed.iter().any(|numbers| numbers.end > length) {
            incomplete.insert(author);
        }
        let is_gone = contributions.get(&author.writer).is_some_and(|current| current.first > author.first);
        characters.split(author, is_gone, &mut runs, &mut blocks);
    }
    let first = link(&mut runs, blocks);
    let (mut ordered, mut text) = (Vec::new(), String::new());
    for run in walk(&runs, first).into_iter().map(|index| &runs[index]) {
        let (has_left, has_right) = (run.first_left.is_some(), run.first_right.is_some());
        let (numbers, bytes) = (run.numbers.clone(), run.text.len() as u32);
        ordered.push(order::Run { author: run.author, numbers, bytes, has_left, has_right });
        text.push_str(run.text);
    }
    Order::new(ordered, text, incomplete)
}

/// The index of the first run of a block, and its place. Without one, the block and its descendants are not shown.
type BlockPlace = (usize, Option<Place<Character>>);

/// The characters of one author, and everything that the contributions say about them.
#[derive(Default)]
struct Characters<'c> {
    contribution: Option<&'c TextContribution>,
    removed: Vec<Range<u64>>,
    /// The letters that undos have supplied.
    returned: Vec<(Range<u64>, &'c str)>,
    /// The numbers at which a run begins.
    starts: Vec<u64>,
    /// All lower numbers must exist, because blocks refer to them.
    needed: u64,
}

fn add_contribution<'c>(
    authors: &mut BTreeMap<Author, Characters<'c>>,
    author: Author,
    contribution: &'c TextContribution,
) {
    for (_, place) in contribution.blocks(author) {
        let (Place::Before(parent) | Place::After(parent)) = place else { continue };
        let characters = authors.entry(parent.author).or_default();
        characters.needed = characters.needed.max(parent.number + 1);
        characters.starts.push(if matches!(place, Place::Before(_)) { parent.number } else { parent.number + 1 });
    }
    for (first, text) in &contribution.returns.letters {
        authors.entry(first.author).or_default().returned.push((numbers_of(*first, text), text));
    }
    let by_author = authors.entry(author).or_default();
    by_author.starts.extend(contribution.removed.iter().flat_map(|numbers| [numbers.start, numbers.end]));
    by_author.contribution = Some(contribution);
}

impl<'c> Characters<'c> {
    /// Adds the runs, and the place of each block.
    fn split(self, author: Author, is_gone: bool, runs: &mut Vec<Run<'c>>, places: &mut Vec<BlockPlace>) {
        // Text next to a missing character waits for it, unless its writer has replaced that contribution after the record was
        // removed and created again.
        let length = self.contribution.map_or(0, TextContribution::length);
        let missing = length..self.needed;
        let blocks = self.contribution.into_iter().flat_map(|contribution| contribution.blocks(author));
        let blocks = blocks.map(|(numbers, place)| (numbers, Some(place)));
        let blocks =
            blocks.chain([(missing, is_gone.then_some(Place::Start))]).filter(|(numbers, _)| !numbers.is_empty());
        let mut starts = self.starts;
        let returned = self.returned.iter().map(|(numbers, _)| numbers);
        starts.extend(self.removed.iter().chain(returned).flat_map(|numbers| [numbers.start, numbers.end]));
        starts.sort_unstable();
        let mut starts = starts.into_iter().peekable();
        let removed: Ranges = self.removed.into_iter().collect();
        let mut text = self.contribution.map_or("", |contribution| &contribution.text);

        for (numbers, place) in blocks {
            places.push((runs.len(), place));
            let mut start = numbers.start;
            while start < numbers.end {
                while starts.next_if(|next| *next <= start).is_some() {}
                let end = starts.peek().map_or(numbers.end, |next| numbers.end.min(*next));
                let has_text = self.contribution.is_some_and(|contribution| !contribution.removed.contains(start));
                let is_removed = removed.contains(start);
                let mut supplied = "";
                if !has_text && !is_removed && start < length {
                    supplied = letters_from(&self.returned, start);
                }

                let letters = if has_text { &mut text } else { &mut supplied };
                let is_long = !letters.is_empty();
                let end = if is_long { end.min(start.saturating_add(RUN_CHARACTERS_MAX)) } else { end };
                let taken = take(letters, end - start);
                runs.push(Run {
                    author,
                    numbers: start..end,
                    text: if is_removed { "" } else { taken },
                    first_left: None,
                    first_right: None,
                    next_sibling: None,
                });
                start = end;
            }
        }
    }
}

/// Returns the supplied letters from this character on. Empty if no undo has supplied it.
fn letters_from<'c>(returned: &[(Range<u64>, &'c str)], number: u64) -> &'c str {
    let Some((numbers, mut text)) = returned.iter().find(|(numbers, _)| numbers.contains(&number)).cloned() else {
        return "";
    };
    take(&mut text, number - numbers.start);
    text
}

/// Links each run to its parent, and returns the first run without one. `places` has the runs that begin a block, in
/// ascending order.
fn link(runs: &mut [Run<'_>], mut places: Vec<BlockPlace>) -> Option<usize> {
    let mut first = None;
    // Each run becomes the first child, so the children are in ascending order at the end.
    for index in (0..runs.len()).rev() {
        let run_of = |character: Character| {
            runs.partition_point(|run| run.character(run.numbers.start) <= character).saturating_sub(1)
        };
        let first_sibling = match places.pop_if(|(run, _)| *run == index) {
            None => &mut runs[index - 1].first_right,
            Some((_, None)) => continue,
            Some((_, Some(Place::Start))) => &mut first,
            Some((_, Some(Place::Before(parent)))) => {
                let parent = run_of(parent);
                &mut runs[parent].first_left
            }
            Some((_, Some(Place::After(parent)))) => {
                let parent = run_of(parent);
                &mut runs[parent].first_right
            }
        };
        runs[index].next_sibling = first_sibling.replace(index);
    }
    first
}

/// Returns the runs in the order of the text.
fn walk(runs: &[Run<'_>], first: Option<usize>) -> Vec<usize> {
    enum Step {
        /// Visits a run and its next siblings, with all their descendants.
        Visit(usize),
        /// Adds a run after its left children.
        Add(usize),
    }

    let mut order = Vec::new();
    // Not a recursion: the tree can be as deep as the text is long.
    let mut steps: Vec<Step> = first.into_iter().map(Step::Visit).collect();
    while let Some(step) = steps.pop() {
        match step {
            Step::Visit(index) => {
                let run = &runs[index];
                steps.extend(run.next_sibling.map(Step::Visit));
                steps.push(Step::Add(index));
                steps.extend(run.first_left.map(Step::Visit));
            }
            Step::Add(index) => {
                order.push(index);
                steps.extend(runs[index].first_right.map(Step::Visit));
            }
        }
    }
    order
}
