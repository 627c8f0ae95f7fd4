//! Edits of a text by position.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Replaces a range of a text.
///
/// The edits in a list are in ascending order, and all their ranges are those of the old text. An editor returns at most one at a time.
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

/// Chinese and Japanese have no spaces between words, so each of their characters counts as one.
pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() && !('\u{2e80}'..='\u{9fff}').contains(&character)
}

pub(super) fn inserted_characters(edits: &[Edit]) -> u64 {
    edits.iter().map(|edit| super::characters::count(&edit.text)).sum()
}
