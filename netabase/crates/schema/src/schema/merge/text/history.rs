//! Which characters the last versions of a text had. So the edits of an earlier version reach the characters that their writer
//! saw, even if others have typed equal ones since then.

use std::collections::VecDeque;
use std::ops::Range;

use siphasher::sip::SipHasher13;

use super::characters::take;
use super::contribution::{Author, Character};
use super::edit::Edit;
use super::order::Order;

/// The maximum number of bounds in all versions. A keystroke has two.
const BOUNDS_MAX: usize = 20_000;

#[derive(Clone, Default)]
pub(super) struct History {
    /// The oldest one first.
    versions: VecDeque<Version>,
    bounds: usize,
}

#[derive(Clone)]
struct Version {
    hash: u64,
    /// The ranges of the characters that only one of this version and the next one shows: the start and the end of each.
    bounds: Vec<Character>,
    /// Whether this node has stored edits of this version with a put.
    was_put: bool,
}

impl History {
    /// Records that a reader can get this text.
    pub(super) fn show(&mut self, text: &str) {
        if let Some(last) = self.versions.back_mut() {
            last.bounds = without_pairs(std::mem::take(&mut last.bounds));
            if last.bounds.is_empty() {
                return;
            }
            last.bounds.shrink_to_fit();
            self.bounds += last.bounds.len();
        }
        self.versions.push_back(Version { hash: hash(text), bounds: Vec::new(), was_put: false });
        // The previous version stays, however large the change was.
        while self.bounds > BOUNDS_MAX && self.versions.len() > 2 {
            self.bounds -= self.versions.pop_front().map_or(0, |oldest| oldest.bounds.len());
        }
    }

    /// Records that these characters have appeared or disappeared.
    pub(super) fn toggle(&mut self, author: Author, numbers: Range<u64>) {
        if let Some(last) = self.versions.back_mut() {
            last.bounds.extend([numbers.start, numbers.end].map(|number| Character { author, number }));
        }
    }

    /// Records a put with edits of this text. Returns whether there was an earlier one.
    pub(super) fn record_put(&mut self, text: &str) -> bool {
        let hash = hash(text);
        let equal = self.versions.iter_mut().filter(|version| version.hash == hash);
        equal.fold(false, |was_put, version| was_put | std::mem::replace(&mut version.was_put, true))
    }

    /// Returns the edits that have turned the last version with this text into `order`. `None` if there is no such version.
    pub(super) fn edits_since(&self, before: &str, order: &Order) -> Option<Vec<Edit>> {
        let hash = hash(before);
        let since = self.versions.range(self.versions.iter().rposition(|version| version.hash == hash)?..);
        let bounds = without_pairs(since.flat_map(|version| &version.bounds).copied().collect());
        let (mut edits, mut rest) = (Vec::<Edit>::new(), before);
        for (run, mut text) in order.runs() {
            let mut start = run.numbers.start;
            let mut next = bounds.partition_point(|bound| *bound <= run.character(start));
            while start < run.numbers.end {
                let bound = bounds.get(next).filter(|bound| bound.author == run.author);
                let end = bound.map_or(run.numbers.end, |bound| bound.number.min(run.numbers.end));
                let (at, was_shown) = (before.len() - rest.len(), (run.bytes > 0) != (next % 2 == 1));
                let (old, new) =
                    (take(&mut rest, if was_shown { end - start } else { 0 }), take(&mut text, end - start));
                (start, next) = (end, next + 1);
                if old == new {
                    continue;
                }
                match edits.last_mut().filter(|last| last.range.end == at) {
                    Some(last) => {
                        last.range.end += old.len();
                        last.text.push_str(new);
                    }
                    None => edits.push(Edit { range: at..at + old.len(), text: new.to_owned() }),
                }
            }
        }
        rest.is_empty().then_some(edits)
    }
}

/// Sorts bounds, and removes equal ones in pairs: a character that was toggled twice has not changed.
fn without_pairs(mut bounds: Vec<Character>) -> Vec<Character> {
    bounds.sort_unstable();
    bounds.chunk_by(Character::eq).filter(|equal| equal.len() % 2 == 1).map(|equal| equal[0]).collect()
}

fn hash(text: &str) -> u64 {
    SipHasher13::new().hash(text.as_bytes())
}
