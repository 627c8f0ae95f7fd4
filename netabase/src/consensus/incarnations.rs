//! The incarnations by which other nodes know the directory of this node.
//!
//! A directory has one incarnation, except for one of metadata format 5. That one has a second, with which members can
//! recall it (see `node::format_5`). Both stand for the same consensus log, so the node keeps its vote when a seal
//! replaces one by the other.
//!
//! Invariant: a voter uses one incarnation for a whole epoch.

use libp2p::PeerId;

use super::addresses::{member_id, peer_of};
use super::id::Incarnation;
use crate::collections::HashMap;
use crate::command::VoteLogId;
use crate::machine::{Roster, Voter};

/// The incarnations of this node's directory. They are equal unless it was created with metadata format 5.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnIncarnations {
    /// The one in the metadata file and in the consensus log.
    pub(crate) stored: Incarnation,
    /// The one that the node announces, so that the next seal names it.
    pub(crate) announced: Incarnation,
}

impl OwnIncarnations {
    pub(crate) fn contains(self, incarnation: Incarnation) -> bool {
        incarnation == self.stored || incarnation == self.announced
    }

    /// Returns the incarnation that the node uses in the epoch of this roster. If the roster names a voter without a vote
    /// log, its peers expect the one that they met first.
    pub(crate) fn in_epoch(self, roster: &Roster, me: PeerId) -> Incarnation {
        let expects_stored = |voter: &Voter| voter.vote_log.is_none_or(|named| named.incarnation == self.stored.0);
        if roster.voter(&member_id(&me)).is_some_and(expects_stored) { self.stored } else { self.announced }
    }

    /// Returns whether the node votes in the epoch of this roster. `resets` is that of its current vote log.
    pub(crate) fn votes(self, roster: &Roster, me: PeerId, resets: u32) -> bool {
        roster.votes(&member_id(&me), VoteLogId { incarnation: self.in_epoch(roster, me).0, resets })
    }
}

/// The incarnation of each voter's directory, as the last seal names it.
pub(crate) fn incarnations_in(roster: &Roster) -> HashMap<PeerId, Incarnation> {
    let incarnations = |voter: &Voter| Some((peer_of(&voter.id)?, Incarnation(voter.vote_log?.incarnation)));
    roster.voters.iter().filter_map(incarnations).collect()
}
