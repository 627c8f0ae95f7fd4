//! The changes to a set that an undo can withdraw.
//!
//! A writer keeps its last undoable writes apart from the rest of its contribution. No writer drops an insertion for such a removal. So after
//! the undo, the insertion is still there, and so is each other removal of it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::joined::SetContribution;

/// Earlier writes become a part of the contribution, and can no longer be withdrawn.
const WRITES_MAX: usize = 64;

/// A writer, and the sequence of one of its writes.
pub(super) type WriteNumber = (u64, u64);

/// It follows the encoding of the rest of a contribution, unless it is empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "T: Ord + Deserialize<'de>"))]
pub(super) struct Undoable<T> {
    /// By their sequence. Unlike the rest of the contribution, each can also remove insertions of its own writer.
    pub(super) writes: BTreeMap<u64, SetContribution<T>>,
    /// The undone writes that this copy has made as another writer.
    pub(super) withdrawn: BTreeSet<WriteNumber>,
}

impl<T> Default for Undoable<T> {
    fn default() -> Self {
        Undoable { writes: BTreeMap::new(), withdrawn: BTreeSet::new() }
    }
}

impl<T> Undoable<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.withdrawn.is_empty()
    }
}

impl<T: Ord> SetContribution<T> {
    /// Returns whether a removal of this element up to this sequence has anything left to remove.
    pub(super) fn has_insertion(&self, element: &T, last: u64) -> bool {
        let mut parts = self.undoable.writes.values().chain([self]);
        parts.any(|part| part.inserted.get(element).is_some_and(|sequence| *sequence <= last))
    }
}

impl<T: Ord + Clone> SetContribution<T> {
    pub(super) fn add_undoable(&mut self, (writer, sequence): WriteNumber, changes: SetContribution<T>) {
        self.undoable.writes.insert(sequence, changes);
        if self.undoable.writes.len() > WRITES_MAX
            && let Some((_, oldest)) = self.undoable.writes.pop_first()
        {
            self.include(&oldest);
            for (element, removed) in self.removed.remove(&writer).unwrap_or_default() {
                if self.inserted.get(&element).is_some_and(|inserted| *inserted <= removed) {
                    self.inserted.remove(&element);
                }
            }
        }
    }

    fn include(&mut self, changes: &SetContribution<T>) {
        raise(&mut self.inserted, &changes.inserted);
        for (writer, removed) in &changes.removed {
            raise(self.removed.entry(*writer).or_default(), removed);
        }
    }
}

fn raise<T: Ord + Clone>(sequences: &mut BTreeMap<T, u64>, later: &BTreeMap<T, u64>) {
    for (element, sequence) in later {
        let known = sequences.entry(element.clone()).or_default();
        *known = (*known).max(*sequence);
    }
}

/// Returns each contribution together with those of its undoable writes that count.
pub(super) fn settled<T: Ord + Clone>(
    contributions: &BTreeMap<u64, SetContribution<T>>,
) -> BTreeMap<u64, SetContribution<T>> {
    let withdrawn = BTreeSet::from_iter(contributions.values().flat_map(|it| &it.undoable.withdrawn));

    let mut all = BTreeMap::<u64, SetContribution<T>>::new();
    for (writer, contribution) in contributions {
        let settled = all.entry(*writer).or_default();
        settled.include(contribution);
        for (sequence, changes) in &contribution.undoable.writes {
            if !withdrawn.contains(&(*writer, *sequence)) {
                settled.include(changes);
            }
        }
    }
    all
}
