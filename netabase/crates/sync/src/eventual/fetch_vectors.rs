//! Lets a fetch carry only the changes to its vectors. A cluster with many scopes has hundreds of thousands of writers, and
//! under load it fetches every second: a comparison also fails for a push that is on its way.
//!
//! ```text
//! request: the changes since the last request to this peer, and a hash of the result
//! answer:  if it has one page, how the vectors of the peer differ from those in the request
//! ```
//! Invariant: only the messages are shorter. Both sides work with whole vectors.

use std::collections::BTreeMap;

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use super::message::{Answer, Page, Then};
use super::row::{Vector, VectorHash, WriterId};
use crate::network::Network;

/// For how many peers a node keeps the vectors of the last fetch. Those of others are sent whole.
const PEERS_MAX: usize = 16;

/// The vectors in the request for a fetch.
#[derive(Clone, Debug, Default)]
pub(super) struct FetchVectors {
    pub(super) above: Vector,
    pub(super) dropped: Vector,
}

/// The writers with other sequences. Those that a vector lacks have 0.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VectorChanges {
    above: Vec<(WriterId, u64)>,
    dropped: Vec<(WriterId, u64)>,
}

impl FetchVectors {
    pub(super) fn changes_to(&self, other: &FetchVectors) -> VectorChanges {
        let changes = |from: &Vector, to: &Vector| {
            let changed = to.iter().filter(|(writer, sequence)| from.get(*writer) != *sequence);
            changed.chain(from.without(to).iter().map(|(writer, _)| (writer, 0))).collect()
        };
        VectorChanges { above: changes(&self.above, &other.above), dropped: changes(&self.dropped, &other.dropped) }
    }

    pub(super) fn with(mut self, changes: &VectorChanges) -> FetchVectors {
        changes.above.iter().for_each(|(writer, sequence)| self.above.set(*writer, *sequence));
        changes.dropped.iter().for_each(|(writer, sequence)| self.dropped.set(*writer, *sequence));
        self
    }

    pub(super) fn hash(&self) -> VectorHash {
        *blake3::Hasher::new().update(&self.above.hash()).update(&self.dropped.hash()).finalize().as_bytes()
    }

    /// Shortens the answer to a request with these vectors.
    pub(super) fn shorten(&self, answer: Answer, is_kept: bool) -> Answer {
        let Answer::Page(Page { start: Some(mut start), rows, known_ranges, then: Then::Adopt(above) }) = answer else {
            return answer;
        };

        let changes = self.changes_to(&FetchVectors { above, dropped: std::mem::take(&mut start.dropped.writes) });
        Answer::OnlyPage {
            page: Page { start: Some(start), rows, known_ranges, then: Then::default() },
            changes,
            is_kept,
        }
    }

    /// Gives the page of a shortened answer its vectors back.
    pub(super) fn restore(&self, mut page: Page, changes: &VectorChanges) -> Page {
        let FetchVectors { above, dropped } = self.clone().with(changes);
        if let Some(start) = &mut page.start {
            start.dropped.writes = dropped;
        }
        Page { then: Then::Adopt(above), ..page }
    }
}

/// The vectors of the last fetch from each peer, or of the last one by each peer.
#[derive(Debug, Default)]
pub(super) struct LastVectors(BTreeMap<PeerId, FetchVectors>);

impl LastVectors {
    pub(super) fn take(&mut self, peer: PeerId) -> Option<FetchVectors> {
        self.0.remove(&peer)
    }

    /// Returns whether there is room for them.
    pub(super) fn keep(&mut self, network: &Network, peer: PeerId, vectors: &FetchVectors) -> bool {
        self.0.retain(|peer, _| network.is_connected(*peer));
        let has_room = self.0.len() < PEERS_MAX;
        if has_room {
            self.0.insert(peer, vectors.clone());
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(sequences: &[(u64, u64)]) -> Vector {
        let mut vector = Vector::default();
        sequences.iter().for_each(|(writer, sequence)| vector.set(WriterId(*writer), *sequence));
        vector
    }

    #[test]
    fn changes_name_only_the_writers_that_differ_in_either_direction() {
        let from = FetchVectors { above: vector(&[(1, 5), (2, 5), (3, 5), (4, 5)]), dropped: vector(&[(1, 2)]) };
        let to = FetchVectors { above: vector(&[(1, 5), (2, 6), (3, 4), (5, 1)]), dropped: vector(&[(2, 1)]) };
        let changes = from.changes_to(&to);
        assert_eq!((changes.above.len(), changes.dropped.len()), (4, 2));

        let restored = from.with(&changes);
        assert_eq!((restored.above, restored.dropped), (to.above, to.dropped));
    }
}
