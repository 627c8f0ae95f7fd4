//! The characters of a text in their order, also the removed ones. `tree.rs` builds it from all contributions.
//!
//! Most changes need no tree: a character that is the only child on its side is next to its parent.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::characters::{count, take};
use super::contribution::{Author, Character, Place};

/// The maximum number of characters in a run with text. A position in the text is found by counting from the start of its run.
pub(super) const RUN_CHARACTERS_MAX: u64 = 1_024;

#[doc(hidden)]
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Order {
    runs: Vec<Run>,
    text: String,
    /// The authors of the characters to which contributions refer, but which none has.
    incomplete: BTreeSet<Author>,
}

/// Consecutive characters of one author. Either all of them are removed or none. All but the first one lack left children, and
/// all but the last one have right children.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) author: Author,
    pub(super) numbers: Range<u64>,
    /// The length of their text, which is 0 if they are removed.
    pub(super) bytes: u32,
    /// Whether the first character has a left child, and whether the last one has a right child.
    pub(super) has_left: bool,
    pub(super) has_right: bool,
}

impl Run {
    pub(super) fn character(&self, number: u64) -> Character {
        Character { author: self.author, number }
    }

    /// Returns some of the characters, with this text.
    pub(super) fn part(&self, numbers: Range<u64>, text: &str) -> Run {
        let has_left = self.has_left && numbers.start == self.numbers.start;
        let has_right = self.has_right || numbers.end < self.numbers.end;
        Run { author: self.author, numbers, bytes: text.len() as u32, has_left, has_right }
    }

    /// Returns whether both are one run if `next` follows directly.
    fn continues_with(&self, next: &Run) -> bool {
        let is_short = next.numbers.end.saturating_sub(self.numbers.start) <= RUN_CHARACTERS_MAX;
        let is_alike = if self.bytes == 0 { next.bytes == 0 } else { next.bytes > 0 && is_short };
        let is_next = self.character(self.numbers.end) == next.character(next.numbers.start);
        is_alike && is_next && self.has_right && !next.has_left
    }
}

impl Order {
    pub(super) fn new(runs: Vec<Run>, text: String, incomplete: BTreeSet<Author>) -> Self {
        Order { runs, text, incomplete }
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn incomplete(&self) -> &BTreeSet<Author> {
        &self.incomplete
    }

    pub(super) fn runs_alone(&self) -> &[Run] {
        &self.runs
    }

    /// Inserts the next characters of an author. Returns `None` if that needs the tree: the parent is missing, or they have a
    /// sibling.
    pub(super) fn insert(&mut self, first: Character, place: Place<Character>, text: &str) -> Option<()> {
        let (index, at, has_sibling) = match place {
            Place::Start => (0, 0, !self.runs.is_empty()),
            Place::Before(parent) => {
                let (index, at) = self.isolate(parent)?;
                (index, at, std::mem::replace(&mut self.runs[index].has_left, true))
            }
            Place::After(parent) => {
                let (index, at) = self.isolate(parent)?;
                let run = &mut self.runs[index];
                (index + 1, at + run.bytes as usize, std::mem::replace(&mut run.has_right, true))
            }
        };
        let numbers = first.number..first.number + count(text);
        let bytes = u32::try_from(text.len()).ok().filter(|_| !has_sibling)?;
        self.runs.insert(index, Run { author: first.author, numbers, bytes, has_left: false, has_right: false });
        self.text.insert_str(at, text);
        self.join_around(index);
        Some(())
    }

    /// Removes a character. Returns whether it was shown, or `None` if it is missing.
    pub(super) fn remove(&mut self, character: Character) -> Option<bool> {
        let (index, at) = self.isolate(character)?;
        let bytes = std::mem::take(&mut self.runs[index].bytes) as usize;
        self.text.replace_range(at..at + bytes, "");
        self.join_around(index);
        Some(bytes > 0)
    }

    /// Gives a character a run of its own. Returns its index, and its position in the text.
    fn isolate(&mut self, Character { author, number }: Character) -> Option<(usize, usize)> {
        let mut at = 0;
        let index = self.runs.iter().position(|run| {
            let is_found = is_among(number, &run.numbers) && run.author == author;
            at += if is_found { 0 } else { run.bytes as usize };
            is_found
        })?;
        let run = &self.runs[index];
        let mut text = &self.text[at..at + run.bytes as usize];
        let mut parts = Vec::with_capacity(3);
        for numbers in [run.numbers.start..number, number..number + 1, number + 1..run.numbers.end] {
            let text = take(&mut text, numbers.end - numbers.start);
            parts.extend((!numbers.is_empty()).then(|| run.part(numbers, text)));
        }
        let found = if run.numbers.start < number { (index + 1, at + parts[0].bytes as usize) } else { (index, at) };
        self.runs.splice(index..=index, parts);
        Some(found)
    }

    /// Joins the runs near this one, which `isolate` or a change may have left apart.
    fn join_around(&mut self, index: usize) {
        let near = index.saturating_sub(2)..self.runs.len().min(index + 3);
        let mut runs = self.runs[near.clone()].to_vec();
        runs.dedup_by(|next, run| {
            let continues = run.continues_with(next);
            if continues {
                (run.numbers.end, run.bytes, run.has_right) =
                    (next.numbers.end, run.bytes + next.bytes, next.has_right);
            }
            continues
        });
        self.runs.splice(near, runs);
    }

    pub(super) fn positions(&self) -> Positions<'_> {
        let mut end = 0;
        let ends = self.runs.iter().map(|run| {
            end += run.bytes as usize;
            end
        });
        Positions { order: self, ends: ends.collect() }
    }
}

/// Like `contains`, with one comparison. The first of two would hold for every other run, which a processor cannot predict.
fn is_among(number: u64, numbers: &Range<u64>) -> bool {
    number.wrapping_sub(numbers.start) < numbers.end.wrapping_sub(numbers.start)
}

/// Finds the characters at positions of the text.
pub(super) struct Positions<'o> {
    order: &'o Order,
    /// Where the text of each run ends.
    ends: Vec<usize>,
}

impl Positions<'_> {
    pub(super) fn text(&self) -> &str {
        &self.order.text
    }

    /// Returns the bytes of each of these characters, which must be sorted. Those of a removed one are empty, and a missing one has none.
    pub(super) fn find(&self, characters: &[Character]) -> Vec<Option<Range<usize>>> {
        let mut found = vec![None; characters.len()];
        for (run, end) in self.order.runs.iter().zip(&self.ends) {
            // A keystroke names two characters. A binary search for each run would take most of its time.
            if characters.len() <= 4 && !characters.iter().any(|character| is_among(character.number, &run.numbers)) {
                continue;
            }
            let first = characters.partition_point(|character| *character < run.character(run.numbers.start));
            for (character, bytes) in characters[first..].iter().zip(&mut found[first..]) {
                if *character >= run.character(run.numbers.end) {
                    break;
                }
                let mut rest = &self.order.text[end - run.bytes as usize..*end];
                take(&mut rest, character.number - run.numbers.start);
                let start = end - rest.len();
                *bytes = Some(start..start + take(&mut rest, 1).len());
            }
        }
        found
    }

    /// Returns where to insert a string at this position.
    pub(super) fn place(&self, position: usize) -> Place<Character> {
        // The first run with text that ends there or later, so it has the character before the position.
        let index = self.ends.partition_point(|end| *end < position);
        let first_of = |index: usize| self.order.runs.get(index).map(|run| run.character(run.numbers.start));
        let Some(run) = self.order.runs.get(index).filter(|_| position > 0) else {
            return first_of(0).map_or(Place::Start, Place::Before);
        };
        let next = run.numbers.start + count(&self.order.text[self.ends[index] - run.bytes as usize..position]);
        if next < run.numbers.end {
            return Place::Before(run.character(next));
        }
        first_of(index + 1).filter(|_| run.has_right).map_or(Place::After(run.character(next - 1)), Place::Before)
    }

    /// Returns the character that begins at this position.
    pub(super) fn character(&self, position: usize) -> Option<Character> {
        let index = self.ends.partition_point(|end| *end <= position);
        let run = self.order.runs.get(index)?;
        let start = self.ends[index] - run.bytes as usize;
        Some(run.character(run.numbers.start + count(&self.order.text[start..position])))
    }

    /// Returns the characters in this range.
    pub(super) fn characters(&self, range: &Range<usize>) -> Vec<(Author, Range<u64>)> {
        let (first, mut found) = (self.ends.partition_point(|end| *end <= range.start), Vec::new());
        for (run, end) in self.order.runs[first..].iter().zip(&self.ends[first..]) {
            let start = end - run.bytes as usize;
            if start >= range.end {
                break;
            }
            let (from, to) = (range.start.max(start), range.end.min(*end));
            let number = run.numbers.start + count(&self.order.text[start..from]);
            found.extend((from < to).then(|| (run.author, number..number + count(&self.order.text[from..to]))));
        }
        found
    }
}
