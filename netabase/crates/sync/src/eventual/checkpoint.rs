//! Stores how far an interrupted fetch has got, so that a later one continues there, also after a restart.
//!
//! The receiver cannot adopt a part of the sender's vector: a write before the position may have been replaced by a row after
//! it, which has not arrived. But it has every row that the sender *had* before the position. Another view whose vector covers
//! the first one has no further rows there that the first vector covers, so its pages skip these.
//!
//! Invariants:
//! - A checkpoint is stored in the same batch as the page that reaches it, and never after a refused row.
//! - A checkpoint changes only which rows are sent. A complete session still names all rows.
//! - If the sender had rows that its vector did not cover, the checkpoint counts only at that sender. Such a row may have
//!   replaced a covered write that another node still has.

use bytes::Bytes;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use super::message::{Checkpoint, WritePosition};
use super::row::Vector;
use crate::error::Result;
use crate::schema::codec;
use crate::storage::{Rows as _, View, layout::meta_key};

/// The name of the meta row with [`Checkpoints`].
pub(super) const META_CHECKPOINTS: &str = "checkpoints";
/// These two bound the size of a request.
const CHECKPOINTS_MAX: usize = 4;
const WRITERS_MAX: usize = 1 << 16;

impl Checkpoint {
    /// Raises a vector to the writes that this checkpoint lets a sender skip.
    pub(super) fn raise(&self, skipped: &mut Vector) {
        let (last_writer, next) = self.next;
        for (writer, sequence) in self.vector.iter().take_while(|(writer, _)| *writer <= last_writer) {
            skipped.raise(writer, if writer == last_writer { sequence.min(next.saturating_sub(1)) } else { sequence });
        }
    }
}

/// Returns the writes that a sender with the vector `own` does not send to a node with the vector `above`.
pub(super) fn skipped(above: &Vector, checkpoints: &[Checkpoint], own_vector: &Vector) -> Vector {
    let mut skipped = above.clone();
    let usable =
        checkpoints.iter().take(CHECKPOINTS_MAX).filter(|checkpoint| own_vector.covers_all(&checkpoint.vector));
    usable.for_each(|checkpoint| checkpoint.raise(&mut skipped));
    skipped
}

/// A checkpoint of this node, and the sender of its pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reached {
    pub(super) sender: PeerId,
    /// Whether the sender had rows that its vector did not cover.
    pub(super) has_rest: bool,
    pub(super) checkpoint: Checkpoint,
}

impl Reached {
    pub(super) fn new(sender: PeerId, vector: Vector, has_rest: bool, next: WritePosition) -> Self {
        Reached { sender, has_rest, checkpoint: Checkpoint { vector, next } }
    }

    fn counts_at(&self, peer: PeerId) -> bool {
        !self.has_rest || self.sender == peer
    }

    fn replaces(&self, other: &Reached) -> bool {
        let (new, old) = (&self.checkpoint, &other.checkpoint);
        self.counts_at(other.sender) && new.next >= old.next && new.vector.covers_all(&old.vector)
    }
}

/// The checkpoints of this node, oldest first.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoints(Vec<Reached>);

impl Checkpoints {
    /// Returns the checkpoints that skip more than the vector `own` does. A damaged row only costs a longer fetch.
    pub(super) fn load(view: &View, own_vector: &Vector) -> Result<Self> {
        let row = view.get(&meta_key(META_CHECKPOINTS))?;
        let Checkpoints(mut all) = row.and_then(|row| codec::decode(&row).ok()).unwrap_or_default();
        all.retain(|reached| {
            let mut skipped = Vector::default();
            reached.checkpoint.raise(&mut skipped);
            !own_vector.covers_all(&skipped)
        });
        Ok(Checkpoints(all))
    }

    /// Returns those for a request to this peer.
    pub(super) fn for_peer(&self, peer: PeerId) -> Vec<Checkpoint> {
        self.0.iter().filter(|reached| reached.counts_at(peer)).map(|reached| reached.checkpoint.clone()).collect()
    }

    /// Adds a checkpoint, and returns the row to store. `None` if the checkpoint is too large.
    pub(super) fn add(&mut self, new: &Reached) -> Option<Bytes> {
        if new.checkpoint.vector.iter().count() > WRITERS_MAX {
            return None;
        }
        self.0.retain(|old| !new.replaces(old));
        self.0.push(new.clone());
        self.0.drain(..self.0.len().saturating_sub(CHECKPOINTS_MAX));
        codec::encode(self).ok().map(Bytes::from)
    }
}
