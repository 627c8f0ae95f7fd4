//! The last edits of a text in memory, one by one. So the next save of a kept text has the keys as they were typed: a comparison of
//! "milk" and "milk milk" does not show which word is new.

use std::collections::VecDeque;
use std::ops::Range;

use super::edit::Edit;

/// A save with more edits or more removed text is found by comparison.
const EDITS_MAX: usize = 256;
const REMOVED_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Default)]
pub(super) struct Journal {
    /// The edit that reverts each one, the oldest one first.
    undos: VecDeque<Edit>,
    removed_bytes: usize,
}

impl Journal {
    pub(super) fn len(&self) -> usize {
        self.undos.len()
    }

    pub(super) fn push(&mut self, removed: &str, inserted: Range<usize>) {
        self.removed_bytes += removed.len();
        self.undos.push_back(Edit { range: inserted, text: removed.to_owned() });
        while self.undos.len() > EDITS_MAX || self.removed_bytes > REMOVED_BYTES_MAX {
            self.removed_bytes -= self.undos.pop_front().map_or(0, |oldest| oldest.text.len());
        }
    }

    /// Returns the edits since the text was `earlier`. Each one applies to the result of the one before it.
    pub(super) fn edits_since(&self, earlier: &str, current: &str) -> Option<Vec<Edit>> {
        let mut text = current.to_owned();
        let mut undos = self.undos.iter();
        let mut edits = Vec::new();
        while text != earlier {
            let Edit { range, text: removed } = undos.next_back()?;
            edits.push(Edit { range: range.start..range.start + removed.len(), text: text[range.clone()].to_owned() });
            text.replace_range(range.clone(), removed);
        }

        edits.reverse();
        Some(edits)
    }
}
