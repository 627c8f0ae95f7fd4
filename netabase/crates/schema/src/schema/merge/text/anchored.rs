//! Edits that name characters instead of positions. So they fit any later version of their text, and need no comparison.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::ancestors::Ancestors;
use super::characters::take;
use super::contribution::{Author, Character, Place, TextContribution};
use super::edit::{self, Edit};
use super::gap::Gap;
use super::labels::{KeyRun, Label, editor_of};
use super::order::{Order, Positions};
use super::returns::Return;
use crate::schema::merge::OwnWrite;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnchoredEdits {
    /// In the order of the text.
    pub(super) insertions: Vec<Insertion>,
    pub(super) removals: Vec<(Author, Range<u64>)>,
    pub(super) returns: Vec<Return>,
    /// Only from an editor without a copy.
    pub label: Option<Label>,
}

/// A string between two characters that are neighbours for its writer. `None` stands for an end of the text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Insertion {
    pub(super) left: Option<Character>,
    pub(super) right: Option<Character>,
    pub(super) text: String,
}

impl AnchoredEdits {
    /// Returns the edits that undo these ones, whose first new character is `next`.
    pub(super) fn undoing(edits: &[Edit], positions: &Positions<'_>, next: Character) -> Self {
        let mut returns = Vec::new();
        for Edit { range, .. } in edits {
            let mut rest = &positions.text()[range.clone()];
            for (author, numbers) in positions.characters(range) {
                let text = take(&mut rest, numbers.end - numbers.start).to_owned();
                returns.push(Return { remover: next.author, first: Character { author, number: numbers.start }, text });
            }
        }

        let removals = vec![(next.author, next.number..next.number.saturating_add(edit::inserted_characters(edits)))];
        AnchoredEdits { removals, returns, ..AnchoredEdits::default() }
    }

    /// Returns the approximate size in a message.
    pub fn bytes(&self) -> usize {
        const ANCHORS_BYTES: usize = 48;
        let texts = self.insertions.iter().map(|it| &it.text).chain(self.returns.iter().map(|it| &it.text));
        texts.map(|text| ANCHORS_BYTES + text.len()).sum::<usize>() + ANCHORS_BYTES * self.removals.len()
    }

    /// Adds these edits to a contribution, and returns its first new character. Returns `None` without a change if the order lacks a
    /// character that they name.
    pub(super) fn add_to(
        &self,
        contribution: &mut TextContribution,
        write: OwnWrite,
        order: &Order,
        mut ancestors: Ancestors<'_>,
    ) -> Option<Character> {
        let named = self.named_characters();
        let stored = order.positions();
        let found: Vec<Range<usize>> = stored.find(&named).into_iter().collect::<Option<_>>()?;
        let bytes_of = |character| named.binary_search(&character).ok().map(|index| &found[index]);

        let insertions = self.insertions.iter().filter(|insertion| !insertion.text.is_empty());
        // The stored bytes in which the previous string may get its place.
        let mut previous_gap: Option<Range<usize>> = None;
        let placed = insertions.map(|&Insertion { left, right, ref text }| {
            let start = left.and_then(bytes_of).map_or(0, |bytes| bytes.end);
            let end = right.and_then(bytes_of).map_or(order.text().len(), |bytes| bytes.start);

            let mut place = stored.place(start);
            if start < end && stored.character(start).map(Place::Before) == Some(place) {
                let last = left.and_then(bytes_of).and_then(|bytes| order.text()[bytes.clone()].chars().next());
                place = Gap { last, left, right, unseen: start..end }.place(text, place, &stored, &mut ancestors);
            }

            // If others have replaced the "b" of "1b2", each string could get any place in their text, also "2" before "1". With the
            // position of the previous string, this one continues it instead.
            let position = match &previous_gap {
                Some(gap) if start <= gap.end => gap.start,
                _ => start,
            };
            previous_gap = Some(position..end);
            (position, place, text.as_str())
        });

        let first = contribution.insert_all(write, placed);
        contribution.remove_all(write.writer, self.removals.iter().filter(|(_, numbers)| !numbers.is_empty()).cloned());
        // If a member has refused the removal, its characters are back already, and there is nothing to withdraw.
        let is_hidden = |it: &&Return| it.last().and_then(bytes_of).is_some_and(|bytes| bytes.is_empty());
        self.returns.iter().filter(is_hidden).for_each(|returned| contribution.returns.add(first.author, returned));

        if let Some(Label { secret, first_key, cancels, .. }) = &self.label {
            let cancels = cancels.iter().filter(|(_, keys)| !keys.is_empty());
            contribution.remove_all(write.writer, cancels.map(|(secret, keys)| (editor_of(*secret), keys.clone())));
            let numbers = first.number..contribution.length();
            if !numbers.is_empty() {
                contribution.labels.add(editor_of(*secret), KeyRun { first_key: *first_key, numbers });
            }
        }
        Some(first)
    }

    /// Returns them in ascending order. An author numbers its characters without gaps, so the last one of a removal stands for all.
    fn named_characters(&self) -> Vec<Character> {
        let anchors = self.insertions.iter().flat_map(|insertion| [insertion.left, insertion.right]).flatten();
        let last_removed = |(author, numbers): &(Author, Range<u64>)| {
            Some(Character { author: *author, number: numbers.clone().next_back()? })
        };

        let mut named = Vec::from_iter(anchors.chain(self.removals.iter().filter_map(last_removed)));
        named.extend(self.returns.iter().filter_map(Return::last));
        named.sort_unstable();
        named.dedup();
        named
    }
}
