//! Counts the answers to one pre-vote.

use libp2p::PeerId;

#[derive(Debug, Default)]
pub(super) struct PreVote {
    /// The other voters that have no leader either.
    granted: Vec<PeerId>,
    /// The voters whose own pre-votes have crossed this one. Each may have begun its campaign already.
    rivals: Vec<PeerId>,
}

impl PreVote {
    pub(super) fn on_granted(&mut self, voter: PeerId) {
        self.granted.push(voter);
    }

    pub(super) fn on_crossed(&mut self, rival: PeerId) {
        if !self.is_rival(rival) {
            self.rivals.push(rival);
        }
    }

    pub(super) fn is_rival(&self, voter: PeerId) -> bool {
        self.rivals.contains(&voter)
    }

    /// Returns whether a majority agrees, including this node and all rivals.
    pub(super) fn is_won(&self, majority: usize) -> bool {
        self.granted.len() + 1 >= majority && self.rivals.iter().all(|rival| self.granted.contains(rival))
    }
}
