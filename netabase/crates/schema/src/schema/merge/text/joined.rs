//! The contributions to a text, with their order and its history.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::characters::count;
use super::contribution::{Author, Place, TextContribution};
use super::edit::{self, Edit};
use super::history::History;
use super::keystrokes::Keystrokes;
use super::order::Order;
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

impl JoinedText {
    /// Applies what a contribution adds to the previous one. Returns `None` if that needs the tree.
    fn type_keystrokes(&mut self, writer: u64, new: &TextContribution) -> Option<()> {
        let nothing = TextContribution::default();
        let old = self.contributions.get(&writer).unwrap_or(&nothing);
        let of_writer = Author { writer, first: 0 }..=Author { writer, first: u64::MAX };
        let is_awaited = |author: &Author| author.first == new.first || old.first != new.first;
        if self.unread > UNREAD_MAX || self.order.incomplete().range(of_writer).any(is_awaited) {
            return None;
        }
        let Keystrokes { inserted, removed } = Keystrokes::between((old, new), writer, &self.contributions)?;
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
            let before = std::mem::replace(&mut self.order, tree::order(&self.contributions));
            for (run, _) in before.runs().chain(self.order.runs()).filter(|(run, _)| run.bytes > 0) {
                self.history.toggle(run.author, run.numbers.clone());
            }
        }
        self.unread = 0;
        self.history.show(self.order.text());
    }

    /// Turns the edits of a text that was read earlier into edits of the current one.
    fn current_edits(&mut self, written: &Text, is_update: bool) -> Vec<Edit> {
        let Some(before) = written.before.as_ref().filter(|_| !written.edits.is_empty()) else { return Vec::new() };
        // An update in JSON can have the edits of a text that was read long ago, as a put can.
        let can_repeat = !is_update || written.attempt == Attempt::Unknown;
        let was_put = can_repeat && self.history.record_put(before);
        if before == self.order.text() {
            return written.edits.clone();
        }
        let may_repeat = match written.attempt {
            Attempt::Unknown => was_put || before.is_empty(),
            attempt => attempt == Attempt::Later,
        };
        match self.history.edits_since(before, &self.order).filter(|_| !may_repeat) {
            Some(others) => edit::rebase(&written.edits, &others, false),
            None => edit::for_stored(before, &written.edits, self.order.text(), written.attempt != Attempt::First),
        }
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
        let edits = self.current_edits(written, write.is_update);
        let mut writer_contribution = self.contributions.get(&write.writer).cloned().unwrap_or_default();
        writer_contribution.edit(write, &edits, &self.order.positions());
        writer_contribution.drop_removed(write.writer, self.contributions.values());
        writer_contribution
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
