//! What the users have done, and what the notes must show for it.
//!
//! A line is `[ ] L7:`, followed by words such as `w12@7;`.

use std::collections::{BTreeMap, BTreeSet};

use super::app::OldNote;
use crate::Checked;

#[derive(Default)]
pub(super) struct Ledger {
    numbers: u64,
    /// The words and the names of lines whose save has returned, each with its note.
    saved: BTreeMap<String, u64>,
    deleted: BTreeSet<String>,
    /// These may be there or not.
    excused: BTreeSet<String>,
    ticked_lines: BTreeSet<String>,
    /// The words that a user has seen when removing their note.
    removed: BTreeSet<String>,
}

/// Returns the name of the line at this position, if it is complete.
pub(super) fn line_at(text: &str, position: usize) -> Option<&str> {
    let start = text[..position].rfind('\n').map_or(0, |at| at + 1);
    text[start..].lines().next()?.split(' ').find(|word| word.starts_with('L') && word.ends_with(':'))
}

impl Ledger {
    pub(super) fn new_line(&mut self) -> String {
        self.numbers += 1;
        format!("L{}:", self.numbers)
    }

    pub(super) fn new_word(&mut self, line: &str) -> String {
        self.numbers += 1;
        format!("wä{}@{};", self.numbers, line.trim_matches(['L', ':']))
    }

    pub(super) fn on_saved(&mut self, note: u64, word: String) {
        self.saved.insert(word, note);
    }

    pub(super) fn on_deleted(&mut self, word: String) {
        self.deleted.insert(word);
    }

    pub(super) fn on_ticked(&mut self, line: String) {
        self.ticked_lines.insert(line);
    }

    pub(super) fn excuse(&mut self, word: String) {
        self.excused.insert(word);
    }

    pub(super) fn on_removed(&mut self, note: &OldNote) {
        self.removed.extend(note.body.split_whitespace().map(str::to_owned));
    }

    /// The trash of the server has dropped this note. That ends only the words which a remover has seen.
    pub(super) fn on_emptied(&mut self, note: &OldNote) {
        let words = note.body.split_whitespace().filter(|word| self.removed.contains(*word));
        self.excused.extend(words.map(str::to_owned));
    }

    pub(super) fn check(&self, notes: &[OldNote]) -> Checked {
        let mut found = BTreeMap::new();
        for note in notes {
            for line in note.body.lines() {
                self.check_line(line).map_err(|fault| format!("{fault} in {:?}", note.body))?;
            }
            for word in note.body.split_whitespace().filter(|word| word.ends_with([';', ':'])) {
                if found.insert(word, note.id).is_some() {
                    return Err(format!("{word} is doubled in {note:?}").into());
                }
            }
        }

        for (word, note) in self.saved.iter().filter(|(word, _)| !self.excused.contains(*word)) {
            if found.get(word.as_str()) != Some(note).filter(|_| !self.deleted.contains(word)) {
                let shown = notes.iter().find(|it| it.id == *note);
                return Err(format!("{word} is lost, or has returned after its deletion, in {shown:?}").into());
            }
        }
        Ok(())
    }

    fn check_line(&self, line: &str) -> Checked {
        let name = line_at(line, 0).unwrap_or_default();
        let own_end = format!("@{};", name.trim_matches(['L', ':']));
        if let Some(word) = line.split(' ').find(|word| word.ends_with(';') && !word.ends_with(&own_end)) {
            return Err(format!("{word} has moved to another line").into());
        }
        if line.contains('x') != self.ticked_lines.contains(name) && !self.excused.contains(name) {
            return Err(format!("the box of {name} is wrong").into());
        }
        Ok(())
    }
}
