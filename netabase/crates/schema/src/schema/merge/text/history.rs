//! Which characters the last versions of a text had, and which ones the last save of each editor has shown. So edits reach the
//! characters that their writer saw, even if others have typed equal ones since then.
//!
//! An editor that keeps its record shows its own edits, but not those of others. That text was never stored, so it is no version.
//! The editor's next save takes its entry out. So two editors that show equal texts each continue with other characters.

use std::collections::VecDeque;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use super::contribution::Author;
use super::edit::Edit;
use super::order::Order;
use super::toggles::Toggles;

/// The maximum number of bounds in all versions, and in all saves. A keystroke has two.
const BOUNDS_MAX: usize = 20_000;
const SAVES_MAX: usize = 256;

#[derive(Clone, Default)]
pub(super) struct History {
    /// The oldest one first.
    versions: VecDeque<Version>,
    /// The number of the oldest version.
    first: u64,
    bounds: usize,
    /// The oldest one first.
    saves: VecDeque<Save>,
}

#[derive(Clone)]
struct Version {
    hash: u64,
    /// The difference to the next version.
    toggles: Toggles,
    /// Whether this node has stored edits of this version with a put.
    was_put: bool,
}

#[derive(Clone)]
struct Save {
    hash: u64,
    /// The number of the version to which `shown` refers.
    version: u64,
    shown: Shown,
}

/// The characters of a writer's text.
#[derive(Clone)]
pub(super) struct Shown {
    /// The difference to the stored text.
    pub(super) toggles: Toggles,
    /// Removes the parts of the text that have no characters. `None` if only another comparison can find them.
    pub(super) missing: Option<Vec<Edit>>,
}

impl Shown {
    fn bounds(&self) -> usize {
        self.toggles.bounds() + 2 * self.missing.as_ref().map_or(0, Vec::len)
    }
}

impl History {
    /// Records that a reader can get this text.
    pub(super) fn show(&mut self, text: &str) {
        if let Some(last) = self.versions.back_mut() {
            last.toggles.compact();
            if last.toggles.bounds() == 0 {
                return;
            }
            self.bounds += last.toggles.bounds();
        }
        let hash = hash(text);
        self.versions.push_back(Version { hash, toggles: Toggles::default(), was_put: false });

        // The previous version stays, however large the change was.
        while self.bounds > BOUNDS_MAX && self.versions.len() > 2 {
            self.bounds -= self.versions.pop_front().map_or(0, |oldest| oldest.toggles.bounds());
            self.first += 1;
        }
        self.saves.retain(|save| save.version >= self.first && save.hash != hash);
    }

    /// Records that these characters have appeared or disappeared.
    pub(super) fn toggle(&mut self, author: Author, numbers: Range<u64>) {
        if let Some(last) = self.versions.back_mut() {
            last.toggles.toggle(author, numbers);
        }
    }

    /// Records that a whole text has appeared or disappeared.
    pub(super) fn toggle_all(&mut self, order: &Order) {
        for (run, _) in order.runs().filter(|(run, _)| run.bytes > 0) {
            self.toggle(run.author, run.numbers.clone());
        }
    }

    /// Records a put with edits of the last version with this text. Returns whether there was an earlier one.
    pub(super) fn record_put(&mut self, text: &str) -> bool {
        let hash = hash(text);
        let last = self.versions.iter_mut().rfind(|version| version.hash == hash);
        last.is_some_and(|version| std::mem::replace(&mut version.was_put, true))
    }

    /// Records what a writer shows after its save. The last version must be the one before that save.
    pub(super) fn record_save(&mut self, text: &str, mut shown: Shown) {
        shown.toggles.compact();
        let version = self.first + self.versions.len().saturating_sub(1) as u64;
        self.saves.push_back(Save { hash: hash(text), version, shown });

        let mut bounds: usize = self.saves.iter().map(|save| save.shown.bounds()).sum();
        while self.saves.len() > SAVES_MAX || (bounds > BOUNDS_MAX && self.saves.len() > 2) {
            bounds -= self.saves.pop_front().map_or(0, |oldest| oldest.shown.bounds());
        }
    }

    /// Removes the last save that has shown this text, and returns its characters.
    pub(super) fn take_save(&mut self, text: &str) -> Option<Shown> {
        let hash = hash(text);
        let index = self.saves.iter().rposition(|save| save.hash == hash)?;
        let Save { version, mut shown, .. } = self.saves.remove(index)?;
        shown.toggles.add(&self.toggles_since((version - self.first) as usize));
        Some(shown)
    }

    /// Returns the characters of the last version with this text.
    pub(super) fn version(&self, text: &str) -> Option<Shown> {
        let hash = hash(text);
        let index = self.versions.iter().rposition(|version| version.hash == hash)?;
        Some(Shown { toggles: self.toggles_since(index), missing: Some(Vec::new()) })
    }

    fn toggles_since(&self, index: usize) -> Toggles {
        let mut toggles = Toggles::default();
        self.versions.range(index..).for_each(|version| toggles.add(&version.toggles));
        toggles
    }
}

fn hash(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}
