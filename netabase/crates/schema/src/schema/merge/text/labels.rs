//! Lets an editor without a copy cancel keys that only an unreachable member may have. So it can send them again, and they count once.
//!
//! ```text
//! Ada sends "lk" to member 1, as her keys 2..4      its contribution notes their characters, and it crashes
//! she sends "lk" to member 2, and cancels 2..4      its contribution removes 2..4 of the author that stands for her
//! member 1 returns                                  "milk", not "milklk"
//! ```
//! A contribution has only the hash of an editor's secret. So nobody else can cancel its keys, and least of all its next ones.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::contribution::Author;
use super::ranges::Ranges;

/// How many editors one contribution notes. More than can type into one text through one member at a time.
const EDITORS_MAX: usize = 64;

/// Names the keys of one save.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    pub(super) secret: u64,
    /// The number of its first key among those of the editor.
    pub(super) first_key: u64,
    /// The secret of an earlier attempt with the same edits. A member that has those stores nothing.
    pub(super) repeats: Option<u64>,
    /// Keys by their secret.
    pub(super) cancels: Vec<(u64, Range<u64>)>,
}

/// Returns the author that stands for an editor. It has no contribution, and no device can refer to it.
pub(super) fn editor_of(secret: u64) -> Author {
    Author { writer: hash(&[secret]), first: u64::MAX }
}

pub(super) fn hash(numbers: &[u64]) -> u64 {
    let bytes = Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let hash = blake3::hash(&bytes);
    u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
}

/// Consecutive keys of an editor, which are consecutive characters of one author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyRun {
    pub(super) first_key: u64,
    pub(super) numbers: Range<u64>,
}

impl KeyRun {
    pub(super) fn keys(&self) -> Range<u64> {
        self.first_key..self.first_key.saturating_add(self.numbers.end.saturating_sub(self.numbers.start))
    }

    /// Adds the next run to this one, and returns whether that is possible.
    pub(super) fn absorb(&mut self, next: &KeyRun) -> bool {
        let is_next = self.keys().end == next.first_key && self.numbers.end == next.numbers.start;
        if is_next {
            self.numbers.end = next.numbers.end;
        }
        is_next
    }

    fn number_of(&self, key: u64) -> u64 {
        self.numbers.start + (key - self.first_key)
    }
}

/// The keys of each editor among the characters of a contribution. The editor that has begun last comes last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Labels(Vec<(Author, Vec<KeyRun>)>);

impl Labels {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, editor: Author, run: KeyRun) {
        if let Some((_, runs)) = self.0.iter_mut().find(|(noted, _)| *noted == editor) {
            if !runs.last_mut().is_some_and(|last| last.absorb(&run)) {
                runs.push(run);
            }
            return;
        }

        self.0.push((editor, vec![run]));
        let last_use = |index: &usize| self.0[*index].1.last().map(|run| run.numbers.end);
        if let Some(least_recent) = (0..self.0.len()).min_by_key(last_use).filter(|_| self.0.len() > EDITORS_MAX) {
            self.0.remove(least_recent);
        }
    }

    /// Returns the number of the character that has this key.
    pub(super) fn find(&self, editor: Author, key: u64) -> Option<u64> {
        let (_, runs) = self.0.iter().find(|(noted, _)| *noted == editor)?;
        runs.iter().rfind(|run| run.keys().contains(&key)).map(|run| run.number_of(key))
    }

    /// Returns the numbers of the characters whose keys are cancelled.
    pub(super) fn cancelled(&self, keys_of: impl Fn(Author) -> Ranges) -> Vec<Range<u64>> {
        let mut numbers = Vec::new();
        for (editor, runs) in &self.0 {
            let cancelled = keys_of(*editor);
            for run in runs {
                let keys = run.keys();
                numbers.extend(cancelled.within(&keys).map(|it| run.number_of(it.start)..run.number_of(it.end)));
            }
        }
        numbers
    }

    /// Returns whether the two differ in the keys of an editor that `is_selected`.
    pub(super) fn differ_in(&self, other: &Labels, is_selected: impl Fn(&Author) -> bool) -> bool {
        let selected = |noted: &&(Author, Vec<KeyRun>)| is_selected(&noted.0);
        !self.0.iter().filter(selected).eq(other.0.iter().filter(selected))
    }
}
