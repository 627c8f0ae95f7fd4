//! The addresses of the members, and which peers may connect to this node.
//!
//! Invariant: a peer that the roster does not name is a stranger. The exception is the bootstrap list, which counts as
//! long as the log of this node does not reach the entry that admitted it. A recall adds the members that it names.

use std::collections::BTreeMap;

use libp2p::{Multiaddr, PeerId};

use super::id::Voters;
use crate::command::{InviteHash, MemberId};
use crate::machine::Roster;
use crate::network::{Access, Channel, ClusterId, Network, Reach, RestrictedPeers};

/// The addresses and identities that this node was started with, and those that a recall named.
#[derive(Clone, Debug, Default)]
pub(crate) struct Addresses {
    pub(crate) told: BTreeMap<PeerId, Vec<Multiaddr>>,
    /// The voters that the operator listed. They are admitted when they ask.
    pub(crate) listed: Vec<PeerId>,
    /// The addresses at which others reach this node. If empty, its listen addresses.
    pub(crate) announced: Vec<Multiaddr>,
    /// The identity with which members call this node back (see `node::recall`).
    pub(crate) recallers: Vec<PeerId>,
    /// The members that the last recall named.
    pub(crate) recalled_by: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The clusters that the operator has declared lost.
    pub(crate) left_clusters: Vec<ClusterId>,
}

impl Addresses {
    /// Returns whether the other listed founders could be a cluster of at least the same size, as after a restore.
    pub(crate) fn lacks_most_founders(&self, roster: &Roster) -> bool {
        let founders = Vec::from_iter(self.listed.iter().map(member_id).filter(|founder| !roster.has_left(founder)));
        let members = founders.iter().filter(|founder| roster.member(founder).is_some()).count();
        !founders.is_empty() && 2 * members <= founders.len()
    }

    /// Returns the addresses at which others reach this node, the best one first.
    pub(crate) fn of_this_node(&self, network: &Network) -> Vec<Multiaddr> {
        if !self.announced.is_empty() {
            return self.announced.clone();
        }
        let listening = network.listen_addresses();
        if listening.is_empty() {
            return listening;
        }

        // The list of founders can have a name or a public address for this node, which none of its interfaces shows.
        let told = self.told.get(&network.peer_id()).into_iter().flatten();
        let mut addresses: Vec<_> = told.filter(|address| Reach::of(address) <= Reach::Internet).cloned().collect();
        add_missing(&mut addresses, listening.into_iter());
        names_first(addresses)
    }

    /// Returns the peers that this node was started with, and those that the last recall named.
    pub(crate) fn bootstrap(&self) -> impl Iterator<Item = PeerId> {
        self.told.keys().copied().chain(self.recalled_by.iter().map(|(peer, _)| *peer))
    }

    /// Returns the members that hold a full copy, with their addresses. Each client asks for them twice a second, so this must not
    /// do any work for the other clients.
    pub(crate) fn nodes(&self, roster: &Roster) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let nodes = roster.nodes().filter_map(|(member, membership)| {
            let peer = peer_of(member)?;
            // Invites have room only for the first ones, and those in the log are the newest.
            let mut addresses: Vec<_> =
                membership.addresses.iter().filter_map(|address| address.parse().ok()).collect();
            add_missing(&mut addresses, self.told.get(&peer).into_iter().flatten().cloned());
            let recalled = self.recalled_by.iter().filter(|(named, _)| *named == peer);
            add_missing(&mut addresses, recalled.flat_map(|(_, addresses)| addresses.iter().cloned()));
            Some((peer, names_first(addresses)))
        });
        nodes.collect::<BTreeMap<_, _>>().into_iter().collect()
    }

    /// Returns the same list, with the current addresses of this node.
    pub(crate) fn nodes_from(&self, network: &Network, roster: &Roster) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let mut nodes = self.nodes(roster);
        if let Some((_, addresses)) = nodes.iter_mut().find(|(peer, _)| *peer == network.peer_id()) {
            *addresses = self.of_this_node(network);
        }
        nodes
    }

    /// Returns the nodes that others cannot dial, because they have no address. A simulated network needs no addresses:
    /// the list is empty if no node has one.
    pub(crate) fn unreachable(&self, network: &Network, roster: &Roster) -> Vec<MemberId> {
        let (without, with): (Vec<_>, Vec<_>) =
            self.nodes_from(network, roster).into_iter().partition(|(_, addresses)| addresses.is_empty());
        if with.is_empty() { Vec::new() } else { without.iter().map(|(peer, _)| member_id(peer)).collect() }
    }

    /// Returns every peer that may connect. Only those that this node dials have addresses.
    pub(crate) fn members(&self, roster: &Roster) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let mut peers = self.told.clone();
        peers.extend(self.recallers.iter().map(|&recaller| (recaller, Vec::new())));
        for (peer, addresses) in &self.recalled_by {
            add_missing(peers.entry(*peer).or_default(), addresses.iter().cloned());
        }
        peers.extend(self.nodes(roster));
        let silent = roster.members().map(|(member, _)| member).chain(roster.voters.iter().map(|voter| &voter.id));
        for peer in silent.filter_map(peer_of).chain(roster.invites().filter_map(invite_holder)) {
            peers.entry(peer).or_default();
        }
        for gone in roster.departed().filter_map(peer_of) {
            // A removed member may connect to learn that it was removed, but this node does not dial it.
            peers.insert(gone, Vec::new());
        }
        peers.into_iter().collect()
    }

    /// Returns the peers of [`Addresses::members`] that are not nodes, with the channels that each may use. Removed
    /// members may only learn that they were removed.
    pub(crate) fn restricted_peers(&self, roster: &Roster) -> RestrictedPeers {
        let peers = self.members(roster).into_iter().filter_map(|(peer, _)| Some((peer, self.access(roster, peer)?)));
        peers.filter(|(_, access)| *access != Access::Node).collect()
    }

    /// Returns what a peer may do. `None` unless it is among [`Addresses::members`].
    pub(crate) fn access(&self, roster: &Roster, peer: PeerId) -> Option<Access> {
        let id = member_id(&peer);
        if roster.is_voter(&id) {
            Some(Access::Node)
        } else if self.recallers.contains(&peer) {
            Some(Access::Only(JOIN_CHANNELS))
        } else if roster.has_left(&id) {
            Some(Access::Former)
        } else if let Some(invite) = invite_of(&peer)
            && let Some(expires_at_ms) = roster.expires_at_ms(&invite)
        {
            let is_shared = roster.shared_invite(&invite).is_some();
            Some(if is_shared { Access::Shared { expires_at_ms } } else { Access::Only(JOIN_CHANNELS) })
        } else if let Some(member) = roster.member(&id) {
            Some(if member.role.is_node() { Access::Node } else { Access::Only(CLIENT_CHANNELS) })
        } else if self.recalled_by.iter().any(|(named, _)| *named == peer) {
            // A former member could have sent the recall, so the limits hold until the log names this peer.
            Some(Access::Former)
        } else {
            self.told.contains_key(&peer).then_some(Access::Node)
        }
    }
}

/// The second one is for clients with a copy of the eventually consistent records.
const CLIENT_CHANNELS: &[Channel] = &[Channel::Client, Channel::Records];
/// Invite holders send their join request on this channel.
const JOIN_CHANNELS: &[Channel] = &[Channel::Heartbeat];

/// Returns whether one more of the `unreachable` nodes may become a voter. Two of them cannot connect to each other, so
/// every majority must contain a voter with an address.
pub(crate) fn has_room_for_unreachable_voter(roster: &Roster, unreachable: &[MemberId]) -> bool {
    let without_address = roster.voters.iter().filter(|voter| unreachable.contains(&voter.id)).count();
    2 * without_address < roster.voters.len()
}

/// Moves names and public addresses to the front. The others keep their order: only their own machine can tell a bridge.
fn names_first(mut addresses: Vec<Multiaddr>) -> Vec<Multiaddr> {
    addresses.sort_by_key(|address| Reach::of(address).min(Reach::LocalNetwork));
    addresses
}

/// Adds the addresses that are not in the list yet.
pub(crate) fn add_missing(known: &mut Vec<Multiaddr>, addresses: impl Iterator<Item = Multiaddr>) {
    for address in addresses {
        if !known.contains(&address) {
            known.push(address);
        }
    }
}

/// The start of a peer id: an identity multihash of 36 bytes, with the protobuf of an Ed25519 key of 32 bytes.
const BEFORE_KEY: [u8; 6] = [0, 36, 8, 1, 18, 32];

/// Returns the peer id of the invite's holder. The log only stores the public key of the invite's secret. This decodes no key,
/// since it runs for all invites after each change of the nodes.
pub(crate) fn invite_holder(invite: &InviteHash) -> Option<PeerId> {
    PeerId::from_bytes(&[&BEFORE_KEY[..], invite].concat()).ok()
}

/// The reverse of [`invite_holder`].
pub(crate) fn invite_of(holder: &PeerId) -> Option<InviteHash> {
    holder.to_bytes().strip_prefix(&BEFORE_KEY)?.try_into().ok()
}

/// Returns the id under which the log stores a peer.
pub(crate) fn member_id(peer: &PeerId) -> MemberId {
    MemberId::new(peer.to_bytes())
}

/// Converts a member id to a peer id; `None` if it is invalid.
pub(crate) fn peer_of(member: &MemberId) -> Option<PeerId> {
    PeerId::from_bytes(member.as_bytes()).ok()
}

/// The voters of the roster's epoch.
pub(crate) fn voters_of(roster: &Roster) -> Voters {
    Voters::new(roster.voters.iter().filter_map(|voter| peer_of(&voter.id)).collect())
}
