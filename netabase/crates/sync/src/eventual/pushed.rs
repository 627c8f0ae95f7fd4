//! Turns pushes into pushes with patches, and back. A receiver that lacks an earlier contribution drops the push, and fetches.

use super::message::Request;
use super::patches::{RESTORED_BYTES_MAX, RecentContributions, RowPatches};
use super::row::Row;
use crate::memory::Memory;
use crate::storage::Rows;

/// The last contributions that were pushed, or the last ones that were received. A receiver needs them because the previous push
/// may not be stored yet.
#[derive(Debug)]
pub(super) struct Pushed(RecentContributions);

impl Pushed {
    pub(super) fn new(memory: &Memory) -> Self {
        Pushed(RecentContributions::new(1, memory))
    }

    /// Returns the push of these rows, with a patch for each contribution that gets much shorter.
    pub(super) fn shorten(&mut self, mut rows: Vec<Row>) -> Request {
        let patches = self.0.shorten_all(&mut rows, |_| true);
        Request::Push { rows, patches }
    }

    /// Returns the whole rows of a push. `None` if a patch does not fit.
    pub(super) fn restore(&mut self, mut rows: Vec<Row>, patches: &RowPatches, stored: &dyn Rows) -> Option<Vec<Row>> {
        let mut patches = patches.iter().peekable();
        let mut bytes_left = RESTORED_BYTES_MAX;
        for (position, row) in (0..).zip(&mut rows) {
            if let Some((_, patch)) = patches.next_if(|(patched, _)| *patched == position) {
                // After a read error, the fetch fails and reports it.
                bytes_left -= self.0.restore(row, patch, stored, bytes_left)?;
            }
            self.0.keep(row);
        }
        if patches.next().is_some() { None } else { Some(rows) }
    }
}
