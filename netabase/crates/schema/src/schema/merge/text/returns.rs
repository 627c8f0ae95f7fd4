//! Lets removed characters return as themselves. So a concurrent removal of someone else still applies to them.
//!
//! ```text
//! Ada replaces "Buy milk" by "x"          her contribution removes "Buy milk"
//! Bob replaces "milk" by "bread"          his contribution removes "milk"
//! Ada undoes her edit                     she withdraws her removal, and supplies the letters: "Buy bread"
//! ```
//! A character is shown if each removal of it was withdrawn, and some contribution has its letter.
//!
//! Invariant: a withdrawal comes with its letters, since their author may have dropped them.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::characters::{count, take};
use super::contribution::{Author, Character, TextContribution};
use super::ranges::Ranges;

/// Consecutive characters of one author, which an undo brings back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Return {
    /// A device can become another author between a removal and its undo.
    pub(super) remover: Author,
    pub(super) first: Character,
    pub(super) text: String,
}

/// The part of a contribution that undos need. It follows the encoding of the rest, unless it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Returns {
    /// Own characters that lack their letters only because others have removed them.
    pub(super) dropped: Ranges,
    /// By their remover and their author.
    pub(super) withdrawn: BTreeMap<(Author, Author), Ranges>,
    pub(super) letters: BTreeMap<Character, String>,
    /// By their author, the characters that two editors of this copy have deleted. It takes both undos to withdraw that.
    deleted_twice: BTreeMap<Author, Ranges>,
}

pub(super) fn numbers_of(first: Character, text: &str) -> Range<u64> {
    first.number..first.number.saturating_add(count(text))
}

impl Return {
    pub(super) fn last(&self) -> Option<Character> {
        Some(Character { number: numbers_of(self.first, &self.text).next_back()?, ..self.first })
    }
}

impl Returns {
    pub(super) fn is_empty(&self) -> bool {
        self.dropped.is_empty() && self.withdrawn.is_empty() && self.letters.is_empty() && self.deleted_twice.is_empty()
    }

    /// `owner` is the author of this contribution.
    pub(super) fn add(&mut self, owner: Author, Return { remover, first, text }: &Return) {
        let all = numbers_of(*first, text);
        let mut staying = Ranges::default();
        if let Some(twice) = self.deleted_twice.get(&first.author).filter(|_| *remover == owner) {
            staying = twice.within(&all).collect();
            subtract(&mut self.deleted_twice, first.author, &staying);
        }

        let all = Ranges::from_iter([all]);
        self.withdrawn.entry((*remover, first.author)).or_default().extend(all.without(&staying).iter().cloned());
        self.drop_letters(first.author, &all);
        self.letters.insert(*first, text.clone());
        self.drop_letters(first.author, &staying);
    }

    /// Lets a removal by the `owner` count, also if it has withdrawn an earlier one. Its contribution has listed the `known` ones before.
    pub(super) fn on_removal(&mut self, owner: Author, author: Author, numbers: &Ranges, mut known: Ranges) {
        if author == owner {
            known = known.without(&self.dropped);
            self.dropped = self.dropped.without(numbers);
        }
        if let Some(withdrawn) = self.withdrawn.get(&(owner, author)) {
            known = known.without(withdrawn);
            subtract(&mut self.withdrawn, (owner, author), numbers);
        }
        if !known.is_empty() {
            self.deleted_twice.entry(author).or_default().extend(known.iter().cloned());
        }
        self.drop_letters(author, numbers);
    }

    pub(super) fn drop_letters(&mut self, author: Author, numbers: &Ranges) {
        let of_author = Character { author, number: 0 }..=Character { author, number: u64::MAX };
        for first in Vec::from_iter(self.letters.range(of_author).map(|(first, _)| *first)) {
            let text = self.letters.remove(&first).unwrap_or_default();
            let mut rest = text.as_str();
            let mut next = first.number;
            for kept in Ranges::from_iter([numbers_of(first, &text)]).without(numbers).iter() {
                take(&mut rest, kept.start - next);
                let letters = take(&mut rest, kept.end - kept.start);
                self.letters.insert(Character { author, number: kept.start }, letters.to_owned());
                next = kept.end;
            }
        }
    }
}

fn subtract<K: Ord>(sets: &mut BTreeMap<K, Ranges>, key: K, numbers: &Ranges) {
    let rest = sets.remove(&key).unwrap_or_default().without(numbers);
    sets.extend((!rest.is_empty()).then_some((key, rest)));
}

/// The removals of all contributions to a text.
pub(super) struct Removals {
    /// Those that nobody has withdrawn, by the author of the characters.
    pub(super) standing: BTreeMap<Author, Vec<Range<u64>>>,
    /// The authors of removals that have not arrived, but are withdrawn already.
    pub(super) awaited: Vec<Author>,
}

impl Removals {
    pub(super) fn of(contributions: &BTreeMap<u64, TextContribution>) -> Self {
        let mut withdrawn = BTreeMap::<(Author, Author), Ranges>::new();
        for (parties, numbers) in contributions.values().flat_map(|it| &it.returns.withdrawn) {
            withdrawn.entry(*parties).or_default().extend(numbers.iter().cloned());
        }

        let mut standing = BTreeMap::<Author, Vec<Range<u64>>>::new();
        for (writer, contribution) in contributions {
            let remover = contribution.author(*writer);
            let own = contribution.removed.without(&contribution.returns.dropped);
            let others = contribution.others.iter().map(|(author, numbers)| (*author, numbers));
            for (author, numbers) in others.chain([(remover, &own)]) {
                let rest = withdrawn.get(&(remover, author)).map(|withdrawn| numbers.without(withdrawn));
                standing.entry(author).or_default().extend(rest.as_ref().unwrap_or(numbers).iter().cloned());
            }
        }

        for (writer, contribution) in contributions.iter().filter(|(_, it)| !it.labels.is_empty()) {
            let keys_of = |editor| standing.get(&editor).into_iter().flatten().cloned().collect();
            let cancelled = contribution.labels.cancelled(keys_of);
            standing.entry(contribution.author(*writer)).or_default().extend(cancelled);
        }

        let is_awaited = |((remover, author), numbers): &(&(Author, Author), &Ranges)| {
            !contributions.get(&remover.writer).is_some_and(|it| it.has_removed(*remover, *author, numbers))
        };
        let awaited = withdrawn.iter().filter(is_awaited).map(|((remover, _), _)| *remover).collect();
        Removals { standing, awaited }
    }
}
