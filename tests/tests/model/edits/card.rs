//! The record, in which each edit leaves a trace of its own.

use std::collections::BTreeSet;

use netabase::{Counter, NetabaseSchema, Set, Text};
use serde::{Deserialize, Serialize};

pub(super) const TEAM: u64 = 1;
pub(super) const TEMPLATE: u64 = 99;
/// The text of the template.
pub(super) const HEADING: &str = "Agenda ";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Card {
    #[netabase(key, scope)]
    pub(super) team: u64,
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) title: u64,
    pub(super) changed_at: u64,
    #[netabase(merge)]
    pub(super) body: Text,
    #[netabase(merge)]
    pub(super) sum: Counter,
    #[netabase(merge)]
    pub(super) edits: Set<u64>,
}

/// Returns the word of an edit, with the space or line break after it.
pub(super) fn word(edit: u64) -> String {
    let stem = ["milk", "mill", "mü"][edit as usize % 3];
    let end = ["\n", " "][edit as usize % 2];
    format!("{stem}{edit}{end}")
}

/// The amounts are far apart, so a doubled one hardly makes up for a lost one.
fn amount(edit: u64) -> i64 {
    (edit as i64 + 1).pow(5)
}

impl Card {
    pub(super) fn new(id: u64) -> Card {
        Card { team: TEAM, id, ..Card::default() }
    }

    /// Makes the edit with this number.
    pub(super) fn edit(&mut self, edit: u64, gap: usize) {
        self.body.insert(self.position(gap), &word(edit));
        self.count(edit);
    }

    /// Chooses a place between the words. The gap 0 is the end of the text.
    pub(super) fn position(&self, gap: usize) -> usize {
        let gaps: Vec<usize> = self.body.rmatch_indices([' ', '\n']).map(|(at, _)| at + 1).chain([0]).collect();
        gaps[gap % gaps.len()]
    }

    /// Makes an edit in the counter and the set.
    pub(super) fn count(&mut self, edit: u64) {
        self.sum.add(amount(edit));
        self.edits.insert(edit);
    }

    /// Removes an edit from the text alone.
    pub(super) fn erase(&mut self, edit: u64) {
        if let Some(at) = self.body.find(&word(edit)) {
            self.body.remove(at..at + word(edit).len());
        }
    }

    pub(super) fn has_word(&self, edit: u64) -> bool {
        self.body.contains(&word(edit))
    }

    /// Returns whether the text has only whole words of its edits, and whether no field counts one twice.
    pub(super) fn counts_each_edit_once(&self) -> bool {
        let mut words: BTreeSet<String> = self.edits.iter().copied().map(word).collect();
        self.body.split_inclusive([' ', '\n']).all(|word| word == HEADING || words.remove(word))
            && self.sum.value() == self.edits.iter().copied().map(amount).sum::<i64>()
    }
}
