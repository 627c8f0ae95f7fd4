//! One version of a text, with the identity of each character. An editor keeps the version that it has last read or saved.
//!
//! ```text
//! edits by position ─▶ anchor ─▶ the copy ─▶ on_saved        a later version ─▶ edits_to ─▶ edits by position
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::anchored::{AnchoredEdits, Insertion};
use super::characters::{count, take};
use super::contribution::{Author, Character};
use super::deleted::{DeletedText, Deletion, DraftSave};
use super::edit::{self, Edit};
use super::order::{Order, RUN_CHARACTERS_MAX};
use super::ranges::Ranges;

/// Stands for the author of saved characters whose identities are unknown. The next version replaces them.
const NO_AUTHOR: Author = Author { writer: 0, first: 0 };

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(Vec<Span>, String)")]
pub struct IdentifiedText {
    spans: Vec<Span>,
    text: String,
}

/// Consecutive characters of one author, at least one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    author: Author,
    numbers: Range<u64>,
    bytes: usize,
}

/// For each author, how many of its characters a copy has, including the removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownCharacters(BTreeMap<Author, u64>);

impl KnownCharacters {
    pub(super) fn of(order: &Order) -> Self {
        let mut known = BTreeMap::new();
        for runs in order.runs_alone().chunk_by(|run, next| run.author == next.author) {
            let end: &mut u64 = known.entry(runs[0].author).or_default();
            *end = runs.iter().map(|run| run.numbers.end).fold(*end, u64::max);
        }
        KnownCharacters(known)
    }

    pub(super) fn count_of(&self, author: Author) -> u64 {
        self.0.get(&author).copied().unwrap_or(0)
    }

    fn part_of(&self, span: &Span) -> Range<u64> {
        span.numbers.start..span.numbers.end.min(self.count_of(span.author))
    }

    /// Returns whether the author of the character at this position has inserted no later one.
    pub(super) fn is_last_of_author(&self, text: &IdentifiedText, position: usize) -> bool {
        text.character_at(position).is_some_and(|it| self.0.get(&it.author) == it.number.checked_add(1).as_ref())
    }

    pub fn has_all_of(&self, text: &IdentifiedText) -> bool {
        text.spans.iter().all(|span| span.author == NO_AUTHOR || self.part_of(span) == span.numbers)
    }

    pub fn has_any_of(&self, text: &IdentifiedText) -> bool {
        text.spans.iter().any(|span| !self.part_of(span).is_empty())
    }
}

impl IdentifiedText {
    pub(super) fn of(order: &Order) -> Self {
        let mut spans = Vec::with_capacity(order.runs_alone().len());
        for run in order.runs_alone().iter().filter(|run| run.bytes > 0) {
            spans.push(Span { author: run.author, numbers: run.numbers.clone(), bytes: run.bytes as usize });
        }
        IdentifiedText { spans, text: order.text().to_owned() }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub(super) fn character_at(&self, position: usize) -> Option<Character> {
        let mut reader = Reader::new(self);
        reader.read_to(position, drop);
        reader.next.map(|span| Character { author: span.author, number: span.numbers.start })
    }

    /// Returns the same edits with the characters at their positions, or with the nearest `known` ones. `None` if they do not fit.
    pub fn anchor(&self, edits: &[Edit], known: Option<&KnownCharacters>) -> Option<AnchoredEdits> {
        let known_part = |span: &Span| known.map_or(span.numbers.clone(), |known| known.part_of(span));
        let first_known = |span: &Span| Some(Character { author: span.author, number: known_part(span).next()? });
        let last_known = |span: &Span| Some(Character { author: span.author, number: known_part(span).next_back()? });

        let mut anchored = AnchoredEdits::default();
        let mut reader = Reader::new(self);
        let mut left = None;
        for Edit { range, text } in edits {
            self.text.get(reader.position..range.start).and(self.text.get(range.clone()))?;
            left = reader.skip_spans_before(range.start).iter().rev().find_map(last_known).or(left);
            reader.read_to(range.start, |span| left = last_known(&span).or(left));
            if !text.is_empty() {
                let right = reader.next.iter().chain(reader.later).find_map(first_known);
                anchored.insertions.push(Insertion { left, right, text: text.clone() });
            }
            reader.read_to(range.end, |span| {
                anchored.removals.push((span.author, known_part(&span)));
                left = last_known(&span).or(left);
            });
        }
        Some(anchored)
    }

    /// Like `anchor`, for a save that brings deleted text back.
    pub fn anchor_return(&self, save: &DraftSave) -> Option<AnchoredEdits> {
        Some(AnchoredEdits {
            insertions: Vec::new(),
            returns: save.returns().collect(),
            ..self.anchor(&save.edits, None)?
        })
    }

    /// Returns the text that the `typed` edits delete, in their order. They were `stored` by the author of `first`.
    pub fn deleted_by(&self, typed: &[Edit], stored: &[Edit], first: Character) -> Vec<DeletedText> {
        let mut reader = Reader::new(self);
        let mut deleted = Vec::new();
        for (typed, Edit { range, .. }) in typed.iter().zip(stored).filter(|(edit, _)| !edit.range.is_empty()) {
            reader.skip_spans_before(range.start);
            reader.read_to(range.start, drop);

            let start = deleted.len();
            let mut rest = &self.text[range.clone()];
            let is_moved = typed.range != *range;
            for (end, is_moved_break) in [(range.end - usize::from(is_moved), false), (range.end, true)] {
                reader.read_to(end, |Span { author, numbers, .. }| {
                    let character = Character { author, number: numbers.start };
                    let deletion = Deletion { remover: first.author, first: character, is_moved_break };
                    let text = take(&mut rest, numbers.end - numbers.start).to_owned();
                    deleted.push(DeletedText { text, deletion: (author != NO_AUTHOR).then_some(deletion) });
                });
            }
            deleted[start..].rotate_right(usize::from(is_moved));
        }
        deleted
    }

    /// Makes edits that `anchor` has accepted. `first` is the first character that their save has inserted, if that is known. Returns
    /// the last one.
    pub fn on_saved(&mut self, edits: &[Edit], first: Option<Character>) -> Option<Character> {
        let unknown = self.spans.iter().filter(|span| first.is_none() && span.author == NO_AUTHOR);
        let after_unknown = || unknown.map(|span| span.numbers.end).max().unwrap_or(0);
        let first = first.unwrap_or_else(|| Character { author: NO_AUTHOR, number: after_unknown() });
        let inserted = edit::inserted_characters(edits);
        self.edit(edits, [(first, inserted)].into_iter());
        Some(Character { number: first.number.saturating_add(inserted.checked_sub(1)?), ..first })
    }

    /// Does the same for a save that `anchor_return` has accepted.
    pub fn on_returned(&mut self, save: &DraftSave) {
        self.edit(&save.edits, save.returning.iter().map(|(deletion, text)| (deletion.first, count(text))));
    }

    /// `runs` has the inserted characters, as the first one of each run and its length.
    fn edit(&mut self, edits: &[Edit], mut runs: impl Iterator<Item = (Character, u64)>) {
        let mut run = runs.next();
        let mut spans = Vec::with_capacity(self.spans.len() + 2 * edits.len());
        let mut reader = Reader::new(self);
        for Edit { range, text } in edits {
            spans.extend_from_slice(reader.skip_spans_before(range.start));
            reader.read_to(range.start, |span| spans.push(span));
            reader.read_to(range.end, drop);

            let mut rest = text.as_str();
            while let Some((Character { author, number }, left)) = run.filter(|_| !rest.is_empty()) {
                let part = take(&mut rest, RUN_CHARACTERS_MAX.min(left));
                let length = count(part);
                let numbers = number..number.saturating_add(length);
                run = if length < left {
                    Some((Character { author, number: numbers.end }, left - length))
                } else {
                    runs.next()
                };
                if length > 0 {
                    push_joined(&mut spans, Span { author, numbers, bytes: part.len() });
                }
            }
        }
        spans.extend(reader.next);
        spans.extend_from_slice(reader.later);

        self.spans = spans;
        match edits {
            [Edit { range, text }] => self.text.replace_range(range.clone(), text),
            _ => self.text = edit::apply(&self.text, edits).unwrap_or_default(),
        }
    }

    /// Returns the edits that replace these characters by equal ones.
    pub(super) fn retyping(&self, characters: &[(Author, Range<u64>)]) -> Vec<Edit> {
        let mut edits = Vec::new();
        let mut end = 0;
        for Span { author, numbers, bytes } in &self.spans {
            let mut rest = &self.text[end..end + bytes];
            end += bytes;

            let of_author = characters.iter().filter(|(other, _)| other == author);
            let mut next = numbers.start;
            for part in Ranges::from_iter(of_author.map(|(_, numbers)| numbers.clone())).within(numbers) {
                take(&mut rest, part.start - next);
                let start = end - rest.len();
                let letters = take(&mut rest, part.end - part.start);
                edit::push(&mut edits, start..start + letters.len(), letters);
                next = part.end;
            }
        }
        edits
    }

    /// Returns the edits that lead to another version: they remove the characters that only this one has, and insert those of the other.
    pub fn edits_to(&self, newer: &IdentifiedText) -> Vec<Edit> {
        // Most spans are equal, and need not be sorted.
        let first = self.spans.iter().zip(&newer.spans).take_while(|(old, new)| old == new).count();
        let later_pairs = self.spans[first..].iter().rev().zip(newer.spans[first..].iter().rev());
        let last = later_pairs.take_while(|(old, new)| old == new).count();
        let position = self.spans[..first].iter().map(|span| span.bytes).sum();

        let mut old = Reader::of_spans(&self.text, position, &self.spans[first..self.spans.len() - last]);
        let mut new = Reader::of_spans(&newer.text, position, &newer.spans[first..newer.spans.len() - last]);
        let mut in_old = CharacterSet::of(&old);
        let in_new = CharacterSet::of(&new);

        let mut edits = Vec::new();
        loop {
            let start = old.position;
            let removed = old.next.as_ref().map_or(0, |span| in_new.absent_at_start(span));
            let inserted = new.next.as_ref().map_or(0, |span| in_old.absent_at_start(span));
            match (&old.next, &new.next) {
                (None, None) => return edits,
                _ if removed > 0 || inserted > 0 => {
                    old.read(removed);
                    edit::push(&mut edits, start..old.position, new.read(inserted));
                }
                (Some(ours), Some(theirs))
                    if (ours.author, ours.numbers.start) == (theirs.author, theirs.numbers.start) =>
                {
                    let common = ours.numbers.end.min(theirs.numbers.end) - ours.numbers.start;
                    let kept = old.read(common);
                    let same = new.read(common);
                    // Only a faulty device gives two members other letters for the same characters.
                    if kept != same {
                        edit::push(&mut edits, start..old.position, same);
                    }
                }
                // An undo has brought characters back on the other side of new ones. They leave here, and count as new there.
                (Some(_), _) => {
                    old.read(u64::MAX);
                    edit::push(&mut edits, start..old.position, "");
                    in_old = CharacterSet::of(&old);
                }
                (None, Some(_)) => edit::push(&mut edits, start..start, new.read(u64::MAX)),
            }
        }
    }
}

/// Another process has encoded them.
impl TryFrom<(Vec<Span>, String)> for IdentifiedText {
    type Error = &'static str;

    fn try_from((spans, text): (Vec<Span>, String)) -> Result<Self, Self::Error> {
        let mut rest = text.as_str();
        let fits = spans.iter().all(|span| {
            let length = span.numbers.end.saturating_sub(span.numbers.start);
            let part = take(&mut rest, length);
            length > 0 && part.len() == span.bytes && count(part) == length
        });
        if fits && rest.is_empty() {
            Ok(IdentifiedText { spans, text })
        } else {
            Err("the characters do not fit the text")
        }
    }
}

fn push_joined(spans: &mut Vec<Span>, span: Span) {
    match spans.last_mut() {
        Some(last)
            if (last.author, last.numbers.end) == (span.author, span.numbers.start)
                && span.numbers.end - last.numbers.start <= RUN_CHARACTERS_MAX =>
        {
            last.numbers.end = span.numbers.end;
            last.bytes += span.bytes;
        }
        _ => spans.push(span),
    }
}

/// Passes over a text from its start.
struct Reader<'t> {
    text: &'t str,
    position: usize,
    /// The unread part of the current span.
    next: Option<Span>,
    later: &'t [Span],
    all: &'t [Span],
}

impl<'t> Reader<'t> {
    fn new(text: &'t IdentifiedText) -> Self {
        Reader::of_spans(&text.text, 0, &text.spans)
    }

    fn of_spans(text: &'t str, position: usize, spans: &'t [Span]) -> Self {
        Reader { text, position, next: spans.first().cloned(), later: spans.get(1..).unwrap_or_default(), all: spans }
    }

    /// Skips and returns the spans that end before a position, if nothing was read yet. That is faster than `read_to`.
    fn skip_spans_before(&mut self, position: usize) -> &'t [Span] {
        if self.position > 0 {
            return &[];
        }

        let mut start = 0;
        let mut skipped = 0;
        while let Some(span) = self.all.get(skipped).filter(|span| start + span.bytes < position) {
            start += span.bytes;
            skipped += 1;
        }
        let (before, rest) = self.all.split_at(skipped);
        *self = Reader::of_spans(self.text, start, rest);
        before
    }

    /// Reads up to this many characters of the current span.
    fn read(&mut self, length: u64) -> &'t str {
        let Some(span) = &mut self.next else { return "" };
        let mut rest = &self.text[self.position..self.position + span.bytes];
        let read = if length < span.numbers.end - span.numbers.start { take(&mut rest, length) } else { rest };

        self.position += read.len();
        if read.len() < span.bytes {
            span.numbers.start += length;
            span.bytes -= read.len();
        } else {
            self.next = self.later.split_off_first().cloned();
        }
        read
    }

    /// Reads the characters before a position.
    fn read_to(&mut self, position: usize, mut on_span: impl FnMut(Span)) {
        while let Some(mut span) = self.next.clone().filter(|_| self.position < position) {
            if self.position + span.bytes > position {
                span.bytes = position - self.position;
                span.numbers.end = span.numbers.start + count(&self.text[self.position..position]);
            }
            self.read(span.numbers.end - span.numbers.start);
            on_span(span);
        }
    }
}

/// The unread characters of a reader, each range as its first character and its end, in ascending order.
struct CharacterSet(Vec<(Character, u64)>);

impl CharacterSet {
    fn of(reader: &Reader<'_>) -> Self {
        let range = |span: &Span| (Character { author: span.author, number: span.numbers.start }, span.numbers.end);
        let mut ranges = Vec::from_iter(reader.next.iter().chain(reader.later).map(range));
        ranges.sort_unstable();
        CharacterSet(ranges)
    }

    /// Returns how many of the first characters of a span this set lacks.
    fn absent_at_start(&self, span: &Span) -> u64 {
        let Range { start, end } = span.numbers;
        let next = self.0.partition_point(|(first, _)| *first <= Character { author: span.author, number: start });
        if self.0[..next].last().is_some_and(|(first, end)| first.author == span.author && start < *end) {
            return 0;
        }
        let later = self.0.get(next).filter(|(first, _)| first.author == span.author);
        later.map_or(end, |(first, _)| first.number.min(end)) - start
    }
}
