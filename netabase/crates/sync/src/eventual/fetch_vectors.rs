//! Lets a fetch carry only the differences between the vectors of two nodes. A cluster with many scopes has hundreds of thousands
//! of writers, and under load it fetches every second: a comparison also fails for a push that is on its way.
//!
//! ```text
//! request: a sketch of the vectors, and their hash. If the peer cannot read it, a larger one, and at last the whole vectors
//! answer:  how the vectors of the peer differ from these
//! ```
//! Invariants:
//! - Only the messages are shorter. Both sides work with whole vectors.
//! - Neither side keeps anything between two fetches, so the first one after a restart is short, too.

use serde::{Deserialize, Serialize};

use super::local_copy::{load_dropped, load_vector};
use super::row::{Vector, VectorHash, WriterId};
use super::sketch::{Entry, Sketch};
use crate::batch_size::batch_size;
use crate::entropy;
use crate::error::Result;
use crate::storage::View;

/// The first sketch has less than 1 KB, and shows about 15 writers with other sequences.
const FIRST_CELLS: usize = 48;
/// Each further sketch has this many times the cells.
const GROWTH: usize = 8;
/// A cell takes about as many bytes as this many writers of a whole vector.
const WRITERS_PER_CELL: usize = 2;

/// The first word of an entry says to which vector it belongs.
const ABOVE: u64 = 0;
const DROPPED: u64 = 1;

/// The vectors in the request for a fetch, or the changes to them in its answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FetchVectors {
    pub(super) above: Vector,
    pub(super) dropped: Vector,
}

/// The short form of [`FetchVectors`], for a peer whose own ones are similar.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SketchedVectors {
    sketch: Sketch,
    hash: VectorHash,
}

impl FetchVectors {
    /// Returns ever larger sketches, as long as they are shorter than the vectors.
    pub(super) fn sketches(&self) -> impl Iterator<Item = SketchedVectors> {
        let cells_max = self.entries().count() / WRITERS_PER_CELL;
        let sizes = std::iter::successors(Some(batch_size(FIRST_CELLS)), |cells| cells.checked_mul(GROWTH));
        sizes.take_while(move |cells| *cells <= cells_max).map(|cells| {
            let seed = u64::from_be_bytes(entropy::bytes());
            SketchedVectors { sketch: Sketch::new(seed, cells, self.entries()), hash: self.hash() }
        })
    }

    fn entries(&self) -> impl Iterator<Item = Entry> {
        let above = self.above.iter().map(|(writer, sequence)| [ABOVE, writer.0, sequence]);
        above.chain(self.dropped.iter().map(|(writer, sequence)| [DROPPED, writer.0, sequence]))
    }

    /// Returns the writers with other sequences. Those that `other` lacks have 0.
    pub(super) fn changes_to(&self, other: &FetchVectors) -> FetchVectors {
        FetchVectors { above: self.above.changes_to(&other.above), dropped: self.dropped.changes_to(&other.dropped) }
    }

    pub(super) fn with_changes(&self, FetchVectors { above, dropped }: &FetchVectors) -> FetchVectors {
        FetchVectors { above: self.above.with_changes(above), dropped: self.dropped.with_changes(dropped) }
    }

    fn vector_of(&mut self, kind: u64) -> &mut Vector {
        if kind == ABOVE { &mut self.above } else { &mut self.dropped }
    }

    fn hash(&self) -> VectorHash {
        *blake3::Hasher::new().update(&self.above.hash()).update(&self.dropped.hash()).finalize().as_bytes()
    }
}

impl SketchedVectors {
    /// Returns the vectors of the peer. `None` if they differ too much from those in the view.
    pub(super) fn read(self, view: &View) -> Result<Option<FetchVectors>> {
        Ok(self.read_with(FetchVectors { above: load_vector(view)?, dropped: load_dropped(view)?.writes }))
    }

    fn read_with(self, mut vectors: FetchVectors) -> Option<FetchVectors> {
        // A writer with another sequence has two entries: that of this node, and that of the peer.
        let differing = self.sketch.difference(vectors.entries())?;
        let is_own = |[kind, writer, sequence]: &Entry| vectors.vector_of(*kind).get(WriterId(*writer)) == *sequence;
        let (own, theirs): (Vec<Entry>, Vec<Entry>) = differing.into_iter().partition(is_own);

        own.into_iter().for_each(|[kind, writer, _]| vectors.vector_of(kind).set(WriterId(writer), 0));
        theirs.into_iter().for_each(|[kind, writer, sequence]| vectors.vector_of(kind).set(WriterId(writer), sequence));
        (vectors.hash() == self.hash).then_some(vectors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a vector with these writers, next to a thousand others.
    fn vector(sequences: &[(u64, u64)]) -> Vector {
        let mut vector = Vector::default();
        (100..1_100).for_each(|writer| vector.set(WriterId(writer), 9));
        sequences.iter().for_each(|(writer, sequence)| vector.set(WriterId(*writer), *sequence));
        vector
    }

    fn similar_vectors() -> [FetchVectors; 2] {
        [
            FetchVectors { above: vector(&[(1, 5), (2, 5), (3, 5), (4, 5)]), dropped: vector(&[(1, 2)]) },
            FetchVectors { above: vector(&[(1, 5), (2, 6), (3, 4), (5, 1)]), dropped: vector(&[(2, 1)]) },
        ]
    }

    #[test]
    fn changes_name_only_the_writers_that_differ_in_either_direction() {
        let [from, to] = similar_vectors();
        let changes = from.changes_to(&to);
        assert_eq!((changes.above.iter().count(), changes.dropped.iter().count()), (4, 2));
        assert_eq!(from.with_changes(&changes), to);
    }

    #[test]
    fn a_peer_with_similar_vectors_reads_a_sketch_and_an_empty_one_does_not() {
        let [ours, theirs] = similar_vectors();
        for seed in 0..20 {
            let sketched = || SketchedVectors { sketch: Sketch::new(seed, 384, ours.entries()), hash: ours.hash() };
            assert_eq!(sketched().read_with(theirs.clone()).as_ref(), Some(&ours), "seed {seed}");
            assert_eq!(sketched().read_with(FetchVectors::default()), None);
        }
    }
}
