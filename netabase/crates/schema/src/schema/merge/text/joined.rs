//! The contributions to a text, with their order and its history.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::ancestors::Ancestors;
use super::anchored::AnchoredEdits;
use super::characters::count;
use super::contribution::{Author, Character, Place, TextContribution};
use super::edit::{self, Compared, Edit, Unshared};
use super::history::{History, Shown};
use super::identified::{IdentifiedText, KnownCharacters};
use super::keystrokes::Keystrokes;
use super::order::Order;
use super::toggles::Toggles;
use super::view::View;
use super::{Attempt, Text, tree};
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
    history: History,
}

/// The characters that a writer has seen, and its edits of those.
struct Placed<'o> {
    view: View<'o>,
    edits: Vec<Edit>,
    /// As in [`Shown`], for the edited text.
    missing: Option<Vec<Edit>>,
}

impl JoinedText {
    pub(in crate::schema::merge) fn identified(&mut self) -> IdentifiedText {
        self.update();
        IdentifiedText::of(&self.order)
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
        let first = edits.add_to(&mut contribution, write, &self.order, Ancestors::new(&self.contributions))?;
        contribution.drop_removed(write.writer, self.contributions.values());
        Some((contribution, first))
    }

    /// Returns the contribution of a writer without the characters that others have removed. `None` if it has no such characters.
    pub(in crate::schema::merge) fn without_removed(&self, writer: u64) -> Option<TextContribution> {
        let stored = self.contributions.get(&writer)?;
        let mut contribution = stored.clone();
        contribution.drop_removed(writer, self.contributions.values());
        (contribution.removed != stored.removed).then_some(contribution)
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
        let Keystrokes { inserted, removed } = Keystrokes::between(old, new, writer)?;
        for (first, place, text) in inserted {
            self.order.insert(first, place, text)?;
            self.history.toggle(first.author, first.number..first.number + count(text));
        }
        for character in removed {
            if self.order.remove(character)? {
                self.history.toggle(character.author, character.number..character.number + 1);
            }
        }
        Some(())
    }

    /// Brings the order and the history up to date.
    fn update(&mut self) {
        if std::mem::take(&mut self.is_outdated) {
            self.history.toggle_all(&self.order);
            self.order = tree::order(&self.contributions);
            self.history.toggle_all(&self.order);
        }
        self.unread = 0;
        self.history.show(self.order.text());
    }

    /// Adds the edits of a text to the contribution of its writer.
    fn add_edits(&mut self, contribution: &mut TextContribution, written: &Text, write: OwnWrite) {
        let before = written.before.as_deref().filter(|_| !written.edits.is_empty());
        // An update in JSON can have the edits of a text that was read long ago, as a put can.
        let can_repeat = !write.is_update || written.attempt == Attempt::Unknown;
        let was_put = can_repeat && before.is_some_and(|before| self.history.record_put(before));
        let Some(before) = before.filter(|before| *before != self.order.text()) else {
            let positions = self.order.positions();
            return contribution.edit(write, &written.edits, &positions, |edit| positions.place(edit.range.start));
        };

        let history = &mut self.history;
        let shown = match written.attempt {
            Attempt::First => history.version(before).or_else(|| history.take_save(before)),
            Attempt::Unknown if was_put || before.is_empty() => history.take_save(before),
            Attempt::Unknown | Attempt::AfterSave => history.take_save(before).or_else(|| history.version(before)),
            Attempt::Later => None,
        };
        let Placed { view, edits, missing } = match shown {
            Some(Shown { toggles, missing: Some(missing) }) => self.place_known(written, before, toggles, missing),
            shown => self.place_by_comparison(written, before, shown),
        };
        let toggles = view.edit(contribution, write, &edits, Ancestors::new(&self.contributions));
        self.history.record_save(written, Shown { toggles, missing });
    }

    fn place_known(&self, written: &Text, before: &str, toggles: Toggles, mut missing: Vec<Edit>) -> Placed<'_> {
        let known = edit::apply(before, &missing).and_then(|rest| View::of_text(&self.order, toggles, &rest));
        // Otherwise a removal has ended these characters. The key now has a copy of the text, or an unrelated one.
        let view = known.unwrap_or_else(|| {
            let Unshared { unseen, removals } = edit::unshared_words(before, self.order.text());
            missing = removals;
            View::without(&self.order, Toggles::default()).hide(&unseen)
        });

        let edits = edit::rebase(&written.edits, &missing, false);
        Placed { view, edits, missing: Some(edit::rebase(&missing, &written.edits, false)) }
    }

    fn place_by_comparison(&self, written: &Text, before: &str, shown: Option<Shown>) -> Placed<'_> {
        let may_repeat = shown.is_none() && matches!(written.attempt, Attempt::Unknown | Attempt::Later);
        let known_unseen = shown.map(|shown| shown.toggles).unwrap_or_default();

        // Among equal characters, a comparison finds a repeated keystroke at another position than `set` does.
        let is_repeated_key = may_repeat && edit::of_keystroke(before, written).is_some();
        let edits = if is_repeated_key { &edit::between(before, written) } else { &written.edits };
        let candidates = View::without(&self.order, known_unseen);
        let Compared { unseen, edits } = edit::for_stored(before, edits, candidates.text(), may_repeat);
        let view = candidates.hide(&unseen);
        let missing = (view.text() == before).then(Vec::new);
        Placed { view, edits, missing }
    }
}

impl Joined<Text> for JoinedText {
    type Contribution = TextContribution;
    type Fold = Order;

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
        own.others.iter().any(|(author, removed)| removed.iter().any(|numbers| is_ahead(author, numbers.end)))
            || own.blocks(own.author(writer)).any(|(_, place)| match place {
                Place::Start => false,
                Place::Before(next_to) | Place::After(next_to) => is_ahead(&next_to.author, next_to.number + 1),
            })
    }

    fn contribute(&mut self, written: &Text, write: OwnWrite) -> TextContribution {
        self.update();
        let mut writer_contribution = self.contributions.get(&write.writer).cloned().unwrap_or_default();
        self.add_edits(&mut writer_contribution, written, write);
        writer_contribution.drop_removed(write.writer, self.contributions.values());
        writer_contribution
    }

    fn excludes_read(&mut self, written: &Text) -> bool {
        self.update();
        written.before.as_deref().is_some_and(|before| !self.order.may_have_shown(before))
    }

    fn value(&mut self) -> Text {
        self.update();
        Text::unchanged(self.order.text().to_owned())
    }

    fn continue_history(&mut self, earlier: Self) {
        self.history = earlier.history;
        self.history.toggle_all(&earlier.order);
        self.history.toggle_all(&self.order);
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
