//! Lets a message carry the difference between a contribution and an earlier one of its author. Otherwise each keystroke would
//! send everything that its author has typed. Pushes, uploads and the pages of devices use this.
//!
//! Invariants:
//! - Only the message is shorter. The receiver restores the rows before it stores anything.
//! - A receiver that cannot restore a row stores none of them, and gets them whole.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::layout;
use super::row::{Content, Row, WritePosition};
use crate::memory::{Memory, Part, Share};
use crate::schema::merge::value_hash;
use crate::storage::{Base, Patch, Rows};

/// A smaller contribution is sent whole.
const PATCHED_BYTES_MIN: usize = 64;
/// The maximum size of the restored contributions of a message: a full one, and then the largest contribution.
pub(super) const RESTORED_BYTES_MAX: usize = 5 << 20;

/// Makes the changes of a contribution from earlier ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowPatch {
    /// A hash of the result, since two contributions can have one sequence: a node drops deleted text from one, and a device may
    /// give two members different ones.
    check: u64,
    patch: Patch,
}

/// Patches, each with the position of its row in a message.
pub(super) type RowPatches = Vec<(u32, RowPatch)>;

/// The last contributions that were sent or received, by the keys of their rows.
#[derive(Debug)]
pub(super) struct RecentContributions {
    /// The newest version comes first.
    versions: BTreeMap<Bytes, VecDeque<Version>>,
    versions_max: usize,
    /// Above it, all are dropped.
    share: Share,
}

#[derive(Debug)]
struct Version {
    position: WritePosition,
    /// The sequence of its author.
    sequence: u64,
    changes: Bytes,
}

impl RecentContributions {
    /// Keeps this many versions of each contribution, for receivers that have different ones.
    pub(super) fn new(versions_max: usize, memory: &Memory) -> Self {
        RecentContributions { versions: BTreeMap::new(), versions_max, share: memory.share(Part::Sync) }
    }

    pub(super) fn clear(&mut self) {
        self.versions.clear();
        self.share.set_used_bytes(0);
    }

    /// Shortens the rows of a message, for a receiver that `has` some writes.
    pub(super) fn shorten_all<'r>(
        &mut self,
        rows: impl IntoIterator<Item = &'r mut Row>,
        has: impl Fn(WritePosition) -> bool,
    ) -> RowPatches {
        (0..).zip(rows).filter_map(|(index, row)| Some((index, self.shorten(row, &has)?))).collect()
    }

    /// Removes the changes from a contribution if a patch is much shorter, and returns that patch.
    fn shorten(&mut self, row: &mut Row, has: impl Fn(WritePosition) -> bool) -> Option<RowPatch> {
        let Content::Contribution(contribution) = &row.content else { return None };
        let mut earlier = self.versions.get(&row_key(row)).into_iter().flatten();
        let base = earlier.find(|version| version.position != row.position() && has(version.position));
        let patch = base.and_then(|base| {
            let changes = &contribution.changes;
            let patch = Base::new(base.changes.clone()).patch_to(changes, changes.len() / 2)?;
            Some(RowPatch { check: hash(row, changes), patch })
        });

        self.keep(row);
        if let (Content::Contribution(contribution), Some(_)) = (&mut row.content, &patch) {
            contribution.changes = Bytes::new();
        }
        patch
    }

    /// Returns the whole rows of a push. `None` if a patch does not fit: the receiver then drops the push, and fetches.
    pub(super) fn restore_all(
        &mut self,
        mut rows: Vec<Row>,
        patches: &RowPatches,
        stored: &dyn Rows,
    ) -> Option<Vec<Row>> {
        let mut patches = patches.iter().peekable();
        let mut bytes_left = RESTORED_BYTES_MAX;
        for (position, row) in (0..).zip(&mut rows) {
            if let Some((_, patch)) = patches.next_if(|(patched, _)| *patched == position) {
                // The previous push may not be stored yet.
                let kept = self.versions.get(&row_key(row)).and_then(VecDeque::front);
                let from_kept = kept.and_then(|kept| patch.apply(row, kept.sequence, &kept.changes, bytes_left));
                // After a read error, the fetch fails and reports it.
                let bytes = from_kept.or_else(|| patch.restore(row, stored, bytes_left))?;
                bytes_left -= bytes;
            }
            self.keep(row);
        }
        if patches.next().is_some() { None } else { Some(rows) }
    }

    /// Keeps the contribution in a row.
    fn keep(&mut self, row: &Row) {
        let Content::Contribution(contribution) = &row.content else { return };
        if contribution.changes.len() < PATCHED_BYTES_MIN {
            return;
        }

        let row_key = row_key(row);
        let key_bytes = row_key.len();
        if !self.share.has_room_for(key_bytes + contribution.changes.len()) {
            self.clear();
        }

        let versions = self.versions.entry(row_key).or_default();
        if versions.iter().any(|version| version.position == row.position()) {
            return;
        }
        if versions.len() == self.versions_max {
            self.share.subtract(versions.pop_back().map_or(0, |oldest| key_bytes + oldest.changes.len()));
        }
        let changes = contribution.changes.clone();
        self.share.add(key_bytes + changes.len());
        versions.push_front(Version { position: row.position(), sequence: row.author().1, changes });
    }
}

impl RowPatch {
    /// Gives a row its changes back, from the stored contribution of its author. Returns their size. `None` if that is another
    /// version, or cannot be read.
    pub(super) fn restore(&self, row: &mut Row, stored: &dyn Rows, bytes_max: usize) -> Option<usize> {
        let row_key = row_key(row);
        let (_, sequence, base) = layout::split_contribution_row(&row_key, &stored.get(&row_key).ok()??)?;
        self.apply(row, sequence, &base.changes, bytes_max)
    }

    fn apply(&self, row: &mut Row, base_sequence: u64, base: &Bytes, bytes_max: usize) -> Option<usize> {
        let changes = match row.author {
            // The receiver may have the result already, from its own upload or from another member.
            Some((_, sequence)) if sequence == base_sequence => Some(base.clone()),
            _ => self.patch.apply(base, bytes_max),
        }?;
        if changes.len() > bytes_max || hash(row, &changes) != self.check {
            return None;
        }

        let Content::Contribution(contribution) = &mut row.content else { return None };
        contribution.changes = changes;
        Some(contribution.changes.len())
    }
}

fn row_key(row: &Row) -> Bytes {
    layout::contribution_key(row.record, &row.key, row.author().0)
}

fn hash(row: &Row, changes: &[u8]) -> u64 {
    // An author cannot gain anything by a collision in its own row.
    if row.author.is_none() {
        return value_hash(changes);
    }

    let mut hash = [0; 8];
    blake3::Hasher::new().update(changes).finalize_xof().fill(&mut hash);
    u64::from_be_bytes(hash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::{Contribution, Generation, Timestamp};
    use crate::schema::RecordId;

    fn row(sequence: u64, changes: &str) -> Row {
        let contribution = Contribution { generation: Generation::default(), changes: changes.to_owned().into() };
        Row::new(RecordId(1), Bytes::new(), Timestamp::default(), sequence, Content::Contribution(contribution))
    }

    /// Regression: a node had dropped deleted text from the base, and the next key of its author garbled a letter.
    #[test]
    fn a_patch_fits_no_other_contribution_with_the_same_sequence() {
        let base = "The quick brown fox jumps over the lazy dog, and the password is tulip-4711.";
        let whole = row(2, &format!("{base}!"));
        let mut sent = RecentContributions::new(1, &Memory::default());
        sent.keep(&row(1, base));
        let mut short = whole.clone();
        let patch = sent.shorten(&mut short, |_| true).expect("only one letter is new");

        assert_eq!(patch.apply(&mut short, 1, &base.replace("tulip", "daisy").into(), usize::MAX), None);
        assert!(patch.apply(&mut short, 1, &base.into(), usize::MAX).is_some());
        assert_eq!(short, whole);
    }
}
