//! The difference between two versions of a text.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::difference;

/// Larger parts that were replaced are not compared by characters.
const REFINED_BYTES_MAX: usize = 1_000;

/// Replaces a range of a text.
///
/// The edits in a list are in ascending order, and all their ranges are those of the old text. So apply the last one first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The bytes to remove. For an insertion, it is empty.
    pub range: Range<usize>,
    /// The text that takes their place.
    pub text: String,
}

/// Appends an edit to a list. Edits that touch each other become one.
pub(super) fn push(edits: &mut Vec<Edit>, range: Range<usize>, text: &str) {
    match edits.last_mut() {
        Some(last) if last.range.end == range.start => {
            last.range.end = range.end;
            last.text.push_str(text);
        }
        _ if range.is_empty() && text.is_empty() => {}
        _ => edits.push(Edit { range, text: text.to_owned() }),
    }
}

/// Returns the edited text. `None` if the edits do not fit the old one.
pub(super) fn apply(old: &str, edits: &[Edit]) -> Option<String> {
    let (mut new, mut end) = (String::new(), 0);
    for Edit { range, text } in edits {
        new.push_str(old.get(end..range.start)?);
        new.push_str(text);
        old.get(range.clone())?;
        end = range.end;
    }
    new.push_str(old.get(end..)?);
    Some(new)
}

/// Adds an edit of the new text to those that made it from the old one.
pub(super) fn add(edits: &mut Vec<Edit>, range: Range<usize>, text: &str) {
    // The bytes that the edits before the current one have removed and inserted.
    let (mut removed, mut inserted) = (0, 0);
    let mut first = 0;
    while let Some(edit) = edits.get(first)
        && edit.range.start - removed + inserted + edit.text.len() < range.start
    {
        removed += edit.range.len();
        inserted += edit.text.len();
        first += 1;
    }
    // Edits that touch each other become one.
    let mut joined = Edit { range: range.start + removed - inserted..0, text: text.to_owned() };
    let (mut next, mut end) = (first, range.end);
    while let Some(edit) = edits.get(next) {
        let start = edit.range.start - removed + inserted;
        if start > range.end {
            break;
        }
        if start <= range.start {
            joined.range.start = edit.range.start;
            joined.text.insert_str(0, &edit.text[..range.start - start]);
        }
        if start + edit.text.len() > range.end {
            end = start + edit.text.len();
            joined.text.push_str(&edit.text[range.end - start..]);
        }
        removed += edit.range.len();
        inserted += edit.text.len();
        next += 1;
    }
    joined.range.end = end + removed - inserted;
    let is_empty = joined.range.is_empty() && joined.text.is_empty();
    edits.splice(first..next, (!is_empty).then_some(joined));
}

/// Returns the insertion or removal of one character that turns one text into the other, if there is one.
///
/// Of several equal characters, it takes the first one, unless they end the text. A line that is typed after "tea" in "tea⏎rum" then
/// follows its own line break, and "m" before "milk" leaves that word whole.
pub(super) fn of_keystroke(old: &str, new: &str) -> Option<Edit> {
    let Edit { range, text } = typed(0, old, new)?;
    let key: char = if text.is_empty() { &old[range.clone()] } else { &text }.parse().ok()?;
    let start = if range.end == old.len() { range.start } else { old[..range.start].trim_end_matches(key).len() };
    Some(Edit { range: start..start + range.len(), text })
}

/// Returns edits of whole words that turn one text into the other. Otherwise concurrent changes would mix two words.
pub(super) fn of_words(old: &str, new: &str) -> Vec<Edit> {
    let edit = |(removed, inserted): (Range<usize>, Range<usize>)| {
        let (at, old, new) = (removed.start, &old[removed], &new[inserted]);
        typed(at, old, new).unwrap_or_else(|| {
            // The space stays, or a concurrent keystroke at the end of this word would move to the next one.
            let space = &old[old.trim_end().len()..];
            let (old, new) = new.strip_suffix(space).map_or((old, new), |new| (old.trim_end(), new));
            Edit { range: at..at + old.len(), text: new.to_owned() }
        })
    };
    differences(&words(old), &words(new)).into_iter().map(edit).collect()
}

/// Returns the single insertion or removal that turns the words at this position into the new ones, if there is one. If a
/// keystroke replaced its word, two people who type in one word would double it.
fn typed(at: usize, old: &str, new: &str) -> Option<Edit> {
    let common = old.chars().zip(new.chars()).take_while(|(old, new)| old == new);
    let common_bytes: usize = common.map(|(character, _)| character.len_utf8()).sum();
    let (at, old, new) = (at + common_bytes, &old[common_bytes..], &new[common_bytes..]);
    let insertion = new.strip_suffix(old).map(|text| Edit { range: at..at, text: text.to_owned() });
    insertion.or_else(|| old.strip_suffix(new).map(|text| Edit { range: at..at + text.len(), text: String::new() }))
}

/// The edits of a text whose characters are unknown.
pub(super) struct Compared {
    /// The ranges of the stored text that others have inserted.
    pub(super) unseen: Vec<Range<usize>>,
    /// The edits of the stored text without those.
    pub(super) edits: Vec<Edit>,
}

/// Turns edits of `before` into edits of the stored text, by comparing both.
pub(super) fn for_stored(before: &str, edits: &[Edit], stored: &str, may_repeat: bool) -> Compared {
    // Say others have turned "red tea" into "rum", and an edit inserts "hot " before "tea". Common letters would put it inside "rum".
    let inserts_words = |Edit { range, text }: &Edit| {
        range.is_empty() && text.ends_with(char::is_whitespace) && !before[..range.start].ends_with(is_in_word)
    };
    let stays_whole = |words: &Range<usize>| {
        let first = edits.partition_point(|edit| edit.range.end < words.start);
        let inside = &edits[first..edits.partition_point(|edit| edit.range.start <= words.end).max(first)];
        !may_repeat && inside.iter().all(inserts_words)
    };
    let others = refined(before, stored, stays_whole);
    let touches_other = |edit: &Edit| {
        let next = others.partition_point(|other| other.range.end < edit.range.start);
        others.get(next).is_some_and(|other| other.range.start <= edit.range.end)
    };
    // The other change may be an earlier write of the same edits. Only the same comparison finds it in both lists.
    let edited = (may_repeat && edits.iter().any(touches_other)).then(|| apply(before, edits)).flatten();
    let edits = edited.map_or_else(|| edits.to_vec(), |edited| between(before, &edited));

    let is_repeated = |other: &Edit| {
        let edit = edits.get(edits.partition_point(|edit| edit.range.start < other.range.start));
        may_repeat && edit.is_some_and(|edit| edit.range == other.range && edit.text.starts_with(&other.text))
    };
    let shifts = Shifts::new(&others);
    let mut unseen = Vec::new();
    let mut remaining = Vec::new();
    for other in &others {
        // A text that the program has built follows the stored one.
        if other.range.is_empty() && !before.is_empty() && !is_repeated(other) {
            let end = shifts.moved(other.range.end);
            unseen.push(end - other.text.len()..end);
        } else {
            remaining.push(other.clone());
        }
    }
    Compared { unseen, edits: rebase(&edits, &remaining, may_repeat) }
}

/// The words that only one of two texts has.
#[derive(Default)]
pub(super) struct Unshared {
    /// The ranges of those in the stored text.
    pub(super) unseen: Vec<Range<usize>>,
    /// Removes those in the text of the writer.
    pub(super) removals: Vec<Edit>,
}

/// Compares texts that may be unrelated. Their common letters would put an edit inside a word that its writer has never seen.
pub(super) fn unshared_words(before: &str, stored: &str) -> Unshared {
    let mut unshared = Unshared::default();
    for (mut removed, mut unseen) in differences(&words(before), &words(stored)) {
        let old = &before[removed.clone()];
        let new = &stored[unseen.clone()];
        // A copy may have been made while a word was being typed.
        if (old.starts_with(new) || words(old).len() == 1)
            && let Some(Edit { range, text }) = typed(removed.start, old, new)
        {
            let start = unseen.start + (range.start - removed.start);
            unseen = start..start + text.len();
            removed = range;
        }

        unshared.unseen.push(unseen);
        if !removed.is_empty() {
            unshared.removals.push(Edit { range: removed, text: String::new() });
        }
    }
    unshared
}

/// Returns small edits that turn one text into the other.
///
/// Words are compared first. A comparison by characters alone would find single letters in common.
pub(super) fn between(old: &str, new: &str) -> Vec<Edit> {
    refined(old, new, |_| false)
}

/// Compares the words, and then the characters of each replaced range of them, unless it `stays_whole`.
fn refined(old: &str, new: &str, stays_whole: impl Fn(&Range<usize>) -> bool) -> Vec<Edit> {
    let mut edits = Vec::new();
    for (old_range, new_range) in differences(&words(old), &words(new)) {
        let is_refined = old_range.len().max(new_range.len()) <= REFINED_BYTES_MAX && !stays_whole(&old_range);
        let (at, old, new) = (old_range.start, &old[old_range], &new[new_range]);
        let mut parts = vec![(0..old.len(), 0..new.len())];
        if is_refined {
            parts = differences(&chars(old), &chars(new));
        }
        let removed_bytes: usize = parts.iter().map(|(removed, _)| removed.len()).sum();
        if let [(first_old, first_new), .., (last_old, last_new)] = &parts[..]
            && removed_bytes * 2 > old.len()
        {
            parts = vec![(first_old.start..last_old.end, first_new.start..last_new.end)];
        }
        let edit = |(removed, inserted): (Range<usize>, Range<usize>)| Edit {
            range: at + removed.start..at + removed.end,
            text: new[inserted].to_owned(),
        };
        edits.extend(parts.into_iter().map(edit));
    }
    edits
}

/// Returns the parts of both texts that differ, as ranges of bytes.
fn differences(old: &[&str], new: &[&str]) -> Vec<(Range<usize>, Range<usize>)> {
    let (old_bytes, new_bytes) = (positions(old), positions(new));
    let differences = difference::between(old, new).into_iter();
    differences
        .map(|(old, new)| (old_bytes[old.start]..old_bytes[old.end], new_bytes[new.start]..new_bytes[new.end]))
        .collect()
}

/// Returns where each part of a text begins, and where the last one ends.
fn positions(parts: &[&str]) -> Vec<usize> {
    let ends = parts.iter().scan(0, |end, part| {
        *end += part.len();
        Some(*end)
    });
    std::iter::once(0).chain(ends).collect()
}

/// Splits a text into words with the space after them, and single other characters.
fn words(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let after_word = rest.trim_start_matches(is_in_word);
        let after = if after_word.len() < rest.len() { after_word.trim_start() } else { &rest[first.len_utf8()..] };
        words.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    words
}

/// Chinese and Japanese have no spaces between words, so each of their characters counts as one.
pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() && !('\u{2e80}'..='\u{9fff}').contains(&character)
}

fn chars(text: &str) -> Vec<&str> {
    text.char_indices().map(|(at, next)| &text[at..at + next.len_utf8()]).collect()
}

/// Adapts edits to a text in which `others` were made. They remove nothing that the others have inserted.
///
/// Both lists are in ascending order. They can be long, and a client chooses them, so each edit is compared only with the
/// others at its place.
pub(super) fn rebase(edits: &[Edit], others: &[Edit], may_repeat: bool) -> Vec<Edit> {
    let (shifts, mut rebased) = (Shifts::new(others), Vec::new());
    for Edit { range, text } in edits {
        // A value that is stored again, perhaps with more text at the end, does not insert the same text twice.
        let at_start = &others[others.partition_point(|other| other.range.start < range.start)..];
        let at_start = at_start.iter().take_while(|other| other.range.start == range.start);
        let same = at_start.into_iter().find(|other| other.range == *range);
        let text = same.filter(|_| may_repeat).and_then(|same| text.strip_prefix(&*same.text)).unwrap_or(text);
        if !text.is_empty() {
            // After the text that another edit has inserted in place of the same range.
            let at = if same.is_some() { shifts.moved(range.end) } else { shifts.moved(range.start) };
            rebased.push(Edit { range: at..at, text: text.to_owned() });
        }
        let mut rest = range.clone();
        let overlapping = &others[others.partition_point(|other| other.range.end <= range.start)..];
        for other in overlapping.iter().take_while(|other| other.range.start < range.end) {
            push_removal(&mut rebased, rest.start..other.range.start, &shifts);
            rest.start = other.range.end;
        }
        push_removal(&mut rebased, rest, &shifts);
    }
    rebased
}

fn push_removal(edits: &mut Vec<Edit>, range: Range<usize>, shifts: &Shifts<'_>) {
    if !range.is_empty() {
        let start = shifts.moved(range.start);
        edits.push(Edit { range: start..start + range.len(), text: String::new() });
    }
}

/// By how much edits in ascending order move the text after them.
struct Shifts<'e> {
    edits: &'e [Edit],
    /// For each edit, how many bytes the ones before it have removed and inserted.
    before: Vec<(usize, usize)>,
}

impl<'e> Shifts<'e> {
    fn new(edits: &'e [Edit]) -> Self {
        let before = edits.iter().scan((0, 0), |(removed, inserted), edit| {
            let before = (*removed, *inserted);
            (*removed, *inserted) = (before.0 + edit.range.len(), before.1 + edit.text.len());
            Some(before)
        });
        Shifts { edits, before: before.collect() }
    }

    /// Returns where a position is after the edits.
    fn moved(&self, position: usize) -> usize {
        let is_before = |edit: &Edit| edit.range.start < position || edit.range.end <= position;
        let Some(last) = self.edits.partition_point(is_before).checked_sub(1) else { return position };
        let (Edit { range, text }, (removed, inserted)) = (&self.edits[last], self.before[last]);
        position - (removed + range.end.min(position) - range.start) + inserted + text.len()
    }
}
