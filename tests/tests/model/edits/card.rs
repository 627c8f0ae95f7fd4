//! The record, in which each edit leaves a trace of its own.

use netabase::{Counter, NetabaseSchema, Set, Text};
use serde::{Deserialize, Serialize};

pub(super) const TEAM: u64 = 1;
/// The text of the template.
pub(super) const HEADING: &str = "Agenda ";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
pub(super) struct Card {
    #[netabase(key, scope)]
    pub(super) team: u64,
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) title: u64,
    #[netabase(merge)]
    pub(super) body: Text,
    #[netabase(merge)]
    pub(super) bits: Counter,
    #[netabase(merge)]
    pub(super) edits: Set<u64>,
}

fn word(edit: u64) -> String {
    format!("w{edit} ")
}

impl Card {
    pub(super) fn new(id: u64) -> Card {
        Card { team: TEAM, id, ..Card::default() }
    }

    /// Makes the edit with this number, which must be below 63. `gap` chooses its place between the words.
    pub(super) fn edit(&mut self, edit: u64, gap: usize) {
        let gaps: Vec<usize> = self.body.match_indices(' ').map(|(at, _)| at + 1).chain([0]).collect();
        self.body.insert(gaps[gap % gaps.len()], &word(edit));
        self.bits.add(1 << edit);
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
        let rest =
            self.edits.iter().fold(self.body.replace(HEADING, ""), |rest, edit| rest.replacen(&word(*edit), "", 1));
        rest.is_empty() && self.bits.value() == self.edits.iter().map(|edit| 1 << edit).sum::<i64>()
    }
}
