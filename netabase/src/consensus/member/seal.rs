//! Seals: the leader ends the epoch when the roster demands other voters than the current ones, and those are ready.
//!
//! Invariants:
//! - A seal is proposed only if a majority of the new voters is connected and lags by at most [`LAG_ROUNDS_MAX`]
//!   rounds.
//! - The same holds for every node that gains a vote.
//! - Nodes without an address become voters one at a time, and only while they stay less than a majority.
//! - After the seal was proposed, no command is accepted in this epoch.

use libp2p::PeerId;

use super::peers::Peers;
use crate::command::{MemberId, Seal};
use crate::consensus::addresses::{Addresses, has_room_for_unreachable_voter, peer_of};
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::machine::Voter;
use crate::tasks::time::Instant;

/// Maximum lag of a node that counts as up to date, in rounds.
const LAG_ROUNDS_MAX: Round = 256;

/// Returns the seal to propose if the voters have to change and the new ones are ready.
pub(super) fn due_seal(now: Instant, context: &EpochContext, peers: &Peers, addresses: &Addresses) -> Option<Seal> {
    let roster = context.replica.roster();
    let mut wanted = roster.next_voters()?;
    let is_ready = |member: &MemberId| peer_of(member).is_some_and(|peer| is_up_to_date(now, context, peers, peer));
    // A node that gains a vote must be up to date, and the log must name its vote log: otherwise, another copy of
    // its directory could vote, too. A current voter may be down.
    let may_gain_vote = |voter: &Voter| voter.vote_log.is_some() && is_ready(&voter.id);
    let unreachable = addresses.unreachable(&context.network, &roster);
    let mut may_add_unreachable = has_room_for_unreachable_voter(&roster, &unreachable);
    wanted.retain(|voter| {
        let is_new_and_unreachable =
            unreachable.contains(&voter.id) && !roster.is_voter(&voter.id) && may_gain_vote(voter);
        !is_new_and_unreachable || std::mem::take(&mut may_add_unreachable)
    });
    let gains = wanted.iter().any(|voter| roster.gains_vote(voter) && may_gain_vote(voter));
    let stays = |voter: &Voter| roster.is_voter(&voter.id) || may_gain_vote(voter);
    let voters: Vec<MemberId> = wanted.into_iter().filter(stays).map(|voter| voter.id).collect();
    let leaves = roster.voters.iter().any(|voter| !voters.contains(&voter.id));
    let changes = gains || leaves;
    if !changes || !is_majority(&voters, is_ready) {
        return None;
    }
    let first = select_first_candidate(context, peers, &voters)?;
    let peers: Vec<PeerId> = voters.iter().filter_map(peer_of).collect();
    tracing::info!(epoch = roster.epoch, voters = ?peers, first = ?peer_of(&first), "sealing the epoch");
    Some(Seal { epoch: roster.epoch, voters, first })
}

/// Returns the reason why the cluster cannot do without this voter; `None` if it can.
pub(super) fn objection_to_removing(
    now: Instant,
    context: &EpochContext,
    peers: &Peers,
    leaving: PeerId,
) -> Option<String> {
    let leaving = MemberId::new(leaving.to_bytes());
    let roster = context.replica.roster();
    if !roster.is_voter(&leaving) {
        return None;
    }
    let rest: Vec<MemberId> =
        roster.voters.iter().map(|voter| voter.id.clone()).filter(|voter| *voter != leaving).collect();
    let is_ready = |member: &MemberId| peer_of(member).is_some_and(|peer| is_up_to_date(now, context, peers, peer));
    // The state machine refuses to remove the only voter.
    if rest.is_empty() || is_majority(&rest, is_ready) {
        return None;
    }
    let missing: Vec<String> =
        rest.iter().filter(|voter| !is_ready(voter)).filter_map(peer_of).map(|peer| peer.to_string()).collect();
    Some(format!(
        "without it, the remaining voters have no working majority: start {} first, or invite another voter",
        missing.join(" and ")
    ))
}

/// Whether a node is connected, answers heartbeats, and lags by at most [`LAG_ROUNDS_MAX`] rounds.
pub(super) fn is_up_to_date(now: Instant, context: &EpochContext, peers: &Peers, peer: PeerId) -> bool {
    if peer == context.config.me {
        return true;
    }
    let applied = context.replica.applied();
    context.network.is_connected(peer)
        && peers.progress(&peer).is_some_and(|progress| {
            progress.applied.saturating_add(LAG_ROUNDS_MAX) >= applied
                && (now.saturating_duration_since(progress.at) < peers.liveness_timeout()
                    || context.network.has_moved_within(peer, peers.liveness_timeout()))
        })
}

/// Selects the node that campaigns first in the next epoch: this leader, or else the most advanced new voter.
fn select_first_candidate(context: &EpochContext, peers: &Peers, voters: &[MemberId]) -> Option<MemberId> {
    let me = MemberId::new(context.config.me.to_bytes());
    if voters.contains(&me) {
        return Some(me);
    }
    let applied = |voter: &&MemberId| {
        peer_of(voter).and_then(|peer| peers.progress(&peer)).map(|progress| (progress.at, progress.applied))
    };
    voters.iter().max_by_key(applied).cloned()
}

fn is_majority(voters: &[MemberId], is_ready: impl Fn(&MemberId) -> bool) -> bool {
    voters.iter().filter(|voter| is_ready(voter)).count() > voters.len() / 2
}
