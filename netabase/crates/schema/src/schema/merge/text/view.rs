//! The characters that a writer has seen. Its edits apply to those, as if it had been offline since its read.
//!
//! ```text
//! stored   Shopping: ⏎bre ⏎mil
//! Ada      Shopping:      ⏎mil     her "k" follows her "l"
//! Bob      Shopping: ⏎bre          his "a" follows his "e"
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::ancestors::Ancestors;
use super::characters::{count, take};
use super::contribution::{Character, Place, TextContribution};
use super::edit::Edit;
use super::gap::Gap;
use super::order::{Order, Positions, RUN_CHARACTERS_MAX};
use super::toggles::Toggles;
use crate::schema::merge::OwnWrite;

pub(super) struct View<'o> {
    stored: &'o Order,
    /// All stored characters. Exactly those that the writer has seen have text.
    seen: Order,
    /// The characters that only one of both orders shows.
    toggles: Toggles,
    /// The text of others, by its position in the seen text.
    unseen: BTreeMap<usize, Unseen>,
}

struct Unseen {
    first: Character,
    /// Its bytes in the stored text.
    range: Range<usize>,
}

impl<'o> View<'o> {
    /// Returns the view that differs from the stored text in these characters. `None` if they do not give this text.
    pub(super) fn of_text(stored: &'o Order, toggles: Toggles, text: &str) -> Option<Self> {
        let mut rest = text;
        let mut fits = true;
        let view = View::new(stored, toggles, |length, shown| {
            let seen = take(&mut rest, length);
            fits &= if shown.is_empty() { count(seen) == length } else { seen == shown };
            seen
        });
        (fits && rest.is_empty()).then_some(view)
    }

    /// Returns the stored text without these characters.
    pub(super) fn without(stored: &'o Order, toggles: Toggles) -> Self {
        View::new(stored, toggles, |_, shown| shown)
    }

    /// `text_of` gets the number of the next seen characters, and their stored text, which is empty if they are removed.
    fn new<'t>(stored: &'o Order, toggles: Toggles, mut text_of: impl FnMut(u64, &'o str) -> &'t str) -> Self {
        let toggled = toggles.into_sorted();
        let mut toggles = Toggles::default();
        let mut unseen = BTreeMap::new();
        let mut runs = Vec::new();
        let mut text = String::new();
        let mut position = 0;

        for (run, mut rest) in stored.runs() {
            let mut start = run.numbers.start;
            while start < run.numbers.end {
                let first = run.character(start);
                let (is_toggled, alike_end) = toggled.stretch_at(first);
                let alike_end = alike_end.min(run.numbers.end);
                let length = (alike_end - start).min(RUN_CHARACTERS_MAX);
                let shown = take(&mut rest, length);
                let seen = if shown.is_empty() == is_toggled { text_of(length, shown) } else { "" };
                // A peer can claim any number of removed characters, so they take one step.
                let end = if seen.is_empty() && shown.is_empty() { alike_end } else { start + length };

                if seen.is_empty() != shown.is_empty() {
                    toggles.toggle(run.author, start..end);
                }
                if seen.is_empty() && !shown.is_empty() {
                    let others = unseen.entry(text.len()).or_insert(Unseen { first, range: position..position });
                    others.range.end += shown.len();
                }
                runs.push(run.part(start..end, seen));
                text.push_str(seen);
                position += shown.len();
                start = end;
            }
        }
        View { stored, seen: Order::new(runs, text, BTreeSet::new()), toggles, unseen }
    }

    pub(super) fn text(&self) -> &str {
        self.seen.text()
    }

    /// Leaves out these ranges of the text. The view must have no removed characters.
    pub(super) fn hide(mut self, ranges: &[Range<usize>]) -> Self {
        let positions = self.seen.positions();
        self.toggles.extend(ranges.iter().flat_map(|range| positions.characters(range)));
        View::without(self.stored, self.toggles)
    }

    /// Adds edits of this view to a contribution. Returns the characters in which the edited view differs from the unedited stored text.
    pub(super) fn edit(
        &self,
        contribution: &mut TextContribution,
        write: OwnWrite,
        edits: &[Edit],
        mut ancestors: Ancestors<'_>,
    ) -> Toggles {
        let seen = self.seen.positions();
        let stored = self.stored.positions();
        let length = contribution.length();
        contribution.edit(write, edits, &seen, |edit| self.place(edit, &seen, &stored, &mut ancestors));

        let mut toggles = self.toggles.clone();
        toggles.toggle(contribution.author(write.writer), length..contribution.length());
        toggles.extend(edits.iter().flat_map(|edit| seen.characters(&edit.range)));
        toggles
    }

    fn place(
        &self,
        edit: &Edit,
        seen: &Positions<'_>,
        stored: &Positions<'_>,
        ancestors: &mut Ancestors<'_>,
    ) -> Place<Character> {
        let position = edit.range.start;
        let adjacent = seen.place(position);
        let Some(unseen) = self.unseen.get(&position).filter(|it| adjacent == Place::Before(it.first)) else {
            return adjacent;
        };

        let last = self.text()[..position].chars().next_back();
        let left = last.and_then(|last| seen.character(position - last.len_utf8()));
        let gap = Gap { last, left, right: seen.character(position), unseen: unseen.range.clone() };
        gap.place(&edit.text, adjacent, stored, ancestors)
    }
}
