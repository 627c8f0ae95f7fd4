//! The contributions to a text, with their order.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::ancestors::Ancestors;
use super::anchored::AnchoredEdits;
use super::contribution::{Author, Character, Place, TextContribution};
use super::edit::Edit;
use super::identified::{IdentifiedText, KnownCharacters};
use super::keystrokes::Keystrokes;
use super::labels::editor_of;
use super::order::Order;
use super::ranges::Ranges;
use super::returns::Removals;
use super::{Text, tree};
use crate::schema::merge::joined::LastSequence;
use crate::schema::merge::{Joined, OwnWrite};

/// After this many contributions without a call of `value`, the tree is faster than their keystrokes.
const UNREAD_MAX: usize = 16;

#[doc(hidden)]
#[derive(Clone, Default)]
pub struct JoinedText {
    pub(super) contributions: BTreeMap<u64, TextContribution>,
    order: Order,
    /// Whether `order` lacks changes, and must be built again.
    is_outdated: bool,
    unread: usize,
}

impl JoinedText {
    pub(in crate::schema::merge) fn identified(&mut self) -> IdentifiedText {
        self.update();
        IdentifiedText::of(&self.order)
    }

    pub(in crate::schema::merge) fn as_str(&mut self) -> &str {
        self.update();
        self.order.text()
    }

    pub(in crate::schema::merge) fn known_characters(&mut self) -> KnownCharacters {
        self.update();
        KnownCharacters::of(&self.order)
    }

    /// Like `contribute`. Also returns the first new character, or `None` if the edits name a missing one.
    pub(in crate::schema::merge) fn contribute_anchored(
        &mut self,
        edits: &AnchoredEdits,
        write: OwnWrite,
    ) -> Option<(TextContribution, Character)> {
        self.update();
        let mut contribution = self.contributions.get(&write.writer).cloned().unwrap_or_default();
        if let Some(first) = self.earlier_attempt(edits) {
            return Some((contribution, first));
        }

        let first = edits.add_to(&mut contribution, write, &self.order, Ancestors::new(&self.contributions))?;
        contribution.drop_removed(write.writer, self.contributions.values());
        Some((contribution, first))
    }

    /// Returns the first new character of these edits, if they are stored already.
    fn earlier_attempt(&self, edits: &AnchoredEdits) -> Option<Character> {
        let label = edits.label.as_ref()?;
        let editor = editor_of(label.repeats?);
        self.contributions.iter().find_map(|(writer, contribution)| {
            let number = contribution.labels.find(editor, label.first_key)?;
            Some(Character { author: contribution.author(*writer), number })
        })
    }

    /// Returns the contribution of a writer without the characters that others have removed. `None` if it has no such characters.
    pub(in crate::schema::merge) fn without_removed(&self, writer: u64) -> Option<TextContribution> {
        let stored = self.contributions.get(&writer)?;
        let mut contribution = stored.clone();
        contribution.drop_removed(writer, self.contributions.values());
        if !contribution.returns.letters.is_empty() {
            for (author, removed) in Removals::of(&self.contributions).standing {
                contribution.returns.drop_letters(author, &Ranges::from_iter(removed));
            }
        }
        (contribution.returns != stored.returns).then_some(contribution)
    }

    /// Applies what a contribution adds to the previous one. Returns `None` if that needs the tree.
    fn type_keystrokes(&mut self, writer: u64, new: &TextContribution) -> Option<()> {
        let nothing = TextContribution::default();
        let old = self.contributions.get(&writer).unwrap_or(&nothing);
        let of_writer = Author { writer, first: 0 }..=Author { writer, first: u64::MAX };
        let is_awaited = |author: &Author| author.first == new.first || old.first != new.first;
        if self.unread > UNREAD_MAX || self.order.incomplete().range(of_writer).any(is_awaited) {
            return None;
        }
        // The author that stands for an editor is incomplete once a key of it is cancelled.
        if new.labels.differ_in(&old.labels, |editor| self.order.incomplete().contains(editor)) {
            return None;
        }

        let Keystrokes { inserted, removed, dropped } = Keystrokes::between(old, new, writer)?;
        for (first, place, text) in inserted {
            self.order.insert(first, place, text)?;
        }
        for character in removed {
            self.order.remove(character)?;
        }
        // If such a character was shown, an undo may have supplied its letter.
        for character in dropped {
            self.order.remove(character).filter(|was_shown| !was_shown)?;
        }
        Some(())
    }

    /// Returns the edits of the joined text that a written one has.
    fn edits_of<'t>(&self, written: &'t Text) -> Cow<'t, [Edit]> {
        if written.as_read().is_empty() && !written.is_empty() {
            // The text of a concurrent insert may have arrived before its record.
            let end = self.order.text().len();
            return vec![Edit { range: end..end, text: written.to_string() }].into();
        }
        Cow::Borrowed(&written.edits)
    }

    /// Brings the order up to date.
    fn update(&mut self) {
        if std::mem::take(&mut self.is_outdated) {
            self.order = tree::order(&self.contributions);
        }
        self.unread = 0;
    }
}

impl Joined<Text> for JoinedText {
    type Contribution = TextContribution;
    type Fold = Order;
    type Inverse = AnchoredEdits;

    fn encode(contribution: &mut TextContribution) -> Result<Bytes, String> {
        contribution.encode().map_err(|error| error.to_string())
    }

    fn decode(&self, writer: u64, contribution: &[u8]) -> Result<TextContribution, String> {
        TextContribution::decode(contribution, self.contributions.get(&writer)).map_err(|error| error.to_string())
    }

    fn receive(&mut self, writer: u64, contribution: TextContribution) {
        self.unread += 1;
        self.is_outdated = self.is_outdated || self.type_keystrokes(writer, &contribution).is_none();
        self.contributions.insert(writer, contribution);
    }

    fn exclude(&mut self, writer: u64, sequence: u64) {
        // The earlier characters of this writer will not arrive any more, so the text next to them no longer waits.
        self.receive(writer, TextContribution { first: sequence, ..TextContribution::default() });
    }

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        let Some(own) = self.contributions.get(&writer) else { return false };
        // The characters of an author that has ended can no longer arrive.
        let length = |author: Author| match self.contributions.get(&author.writer).filter(|it| it.first == author.first)
        {
            Some(contribution) => contribution.length(),
            None if last_sequence(author.writer) >= author.first => u64::MAX,
            None => 0,
        };
        let lengths: BTreeMap<Author, u64> = own.others.iter().map(|(author, _)| (*author, length(*author))).collect();
        let is_ahead = |author: &Author, end: u64| lengths.get(author).is_some_and(|length| end > *length);
        let is_early = |((remover, author), numbers): (&(Author, Author), &Ranges)| {
            let stored = self.contributions.get(&remover.writer);
            length(*remover) != u64::MAX && !stored.is_some_and(|it| it.has_removed(*remover, *author, numbers))
        };
        own.others.iter().any(|(author, removed)| removed.iter().any(|numbers| is_ahead(author, numbers.end)))
            || own.returns.withdrawn.iter().any(is_early)
            || own.blocks(own.author(writer)).any(|(_, place)| match place {
                Place::Start => false,
                Place::Before(next_to) | Place::After(next_to) => is_ahead(&next_to.author, next_to.number + 1),
            })
    }

    fn fits(&mut self, written: &Text) -> bool {
        self.update();
        written.edits.is_empty() || written.as_read().is_empty() || written.as_read() == self.order.text()
    }

    fn contribute(&mut self, written: &Text, write: OwnWrite) -> TextContribution {
        self.update();
        let mut writer_contribution = self.contributions.get(&write.writer).cloned().unwrap_or_default();
        writer_contribution.edit(write, &self.edits_of(written), &self.order.positions());
        writer_contribution.drop_removed(write.writer, self.contributions.values());
        writer_contribution
    }

    fn contribute_undoably(&mut self, written: &Text, write: OwnWrite) -> (TextContribution, AnchoredEdits) {
        let contribution = self.contribute(written, write);
        let next = self.contributions.get(&write.writer).unwrap_or(&TextContribution::default()).next_character(write);
        (contribution, AnchoredEdits::undoing(&self.edits_of(written), &self.order.positions(), next))
    }

    fn withdraw(&mut self, inverse: AnchoredEdits, write: OwnWrite) -> TextContribution {
        match self.contribute_anchored(&inverse, write) {
            Some((contribution, _)) => contribution,
            None => self.contribute(&Text::default(), write),
        }
    }

    fn value(&mut self) -> Text {
        self.update();
        Text::unchanged(self.order.text().to_owned())
    }

    fn fold(&mut self, _writers: &[u64]) -> Order {
        self.update();
        self.order.clone()
    }

    fn of_fold(order: Order) -> Self {
        JoinedText { order, ..JoinedText::default() }
    }

    fn must_unfold(&self) -> bool {
        self.is_outdated
    }

    fn forget_fold(&mut self) {
        self.is_outdated = true;
    }
}
