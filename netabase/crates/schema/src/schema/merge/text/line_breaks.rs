//! A line owns the break at its end. Of two edits with the same result, the stored one keeps that true.
//!
//! Ada presses Enter after "milk", and types "tea". Bob is offline, and appends " 2 l" to "milk":
//!
//! ```text
//! as typed     milk[⏎tea]⏎rum    both follow the "k", so the result may be "milk⏎tea 2 l"
//! as stored    milk⏎[tea⏎]rum    always "milk 2 l⏎tea"
//! ```

use super::contribution::Character;
use super::deleted::DraftSave;
use super::edit::{self, Edit};
use super::identified::{IdentifiedText, KnownCharacters};

/// Moves each insertion or removal of whole lines past the line break that follows it.
///
/// There it would compete with the first key of someone who has just begun the next line. So it stays if that line is empty, and its
/// author has typed nothing since.
pub fn for_storing(text: &IdentifiedText, known: &KnownCharacters, edits: &[Edit]) -> Vec<Edit> {
    let old = text.as_str();
    let is_begun_line = |start| old.as_bytes().get(start) == Some(&b'\n') && known.is_last_of_author(text, start);

    let mut moved = edits.to_vec();
    for (index, Edit { range, text }) in moved.iter_mut().enumerate() {
        let is_apart = edits.get(index + 1).is_none_or(|next| next.range.start > range.end + 1);
        if !is_apart || old.as_bytes().get(range.end) != Some(&b'\n') {
            continue;
        }
        if range.start == range.end && is_begun_line(range.end + 1) {
            continue;
        }

        let changed = if range.start == range.end {
            Some(text.as_str())
        } else {
            old.get(range.clone()).filter(|_| text.is_empty())
        };
        if changed.is_some_and(|changed| changed.starts_with('\n')) {
            *range = range.start + 1..range.end + 1;
            if !text.is_empty() {
                *text = format!("{}\n", &text[1..]);
            }
        }
    }
    moved
}

/// Moves each returning line to where its deletion was stored.
pub fn for_returning(old: &str, save: &DraftSave) -> DraftSave {
    let mut moved = save.clone();
    let mut next = 0;
    for (index, Edit { range, text }) in moved.edits.iter_mut().enumerate() {
        let first = next;
        let mut bytes = 0;
        while let Some((_, part)) = save.returning.get(next).filter(|_| bytes < text.len()) {
            bytes += part.len();
            next += 1;
        }

        let parts = &mut moved.returning[first..next];
        let is_apart = save.edits.get(index + 1).is_none_or(|next| next.range.start > range.end + 1);
        let is_line = parts.first().is_some_and(|(deletion, text)| deletion.is_moved_break && text == "\n");
        if is_line && is_apart && range.start == range.end && old.as_bytes().get(range.end) == Some(&b'\n') {
            *range = range.start + 1..range.end + 1;
            *text = format!("{}\n", &text[1..]);
            parts.rotate_left(1);
        }
    }
    moved
}

/// Moves each insertion of whole lines before the line break that precedes it. So a cursor at the start of a line stays in that line.
///
/// The end of the text is no line yet. Two users may both have pressed Enter there, and each must stay after the own break. The
/// same holds for an empty line that the `last_key` of this editor has begun.
pub fn for_showing(text: &IdentifiedText, last_key: Option<Character>, edits: Vec<Edit>) -> Vec<Edit> {
    let old = text.as_str();
    let is_begun_here =
        |start: usize| old[start..].starts_with('\n') && last_key.is_some() && text.character_at(start - 1) == last_key;

    let mut moved: Vec<Edit> = Vec::new();
    for Edit { range, text } in edits {
        let is_before_line = range.is_empty() && range.end < old.len() && old[..range.start].ends_with('\n');
        let is_break_kept = moved.last().is_none_or(|last| last.range.end < range.start);
        match text.strip_suffix('\n') {
            Some(lines) if is_before_line && is_break_kept && !is_begun_here(range.start) => {
                edit::push(&mut moved, range.start - 1..range.end - 1, &format!("\n{lines}"));
            }
            _ => moved.push(Edit { range, text }),
        }
    }
    moved
}
