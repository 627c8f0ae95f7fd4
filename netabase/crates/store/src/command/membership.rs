//! Membership changes, and the seal that ends an epoch.
//!
//! A member proposes a membership change as an action of its session, like a write. The leader proposes a seal, which
//! is the only command of its entry and names the voters of the next epoch. Both are rare and small, so the codec
//! encodes them. All sizes are bounded, since the bytes come from peers.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::owner::UserTag;
use super::wire::{Undecodable, from_codec};
use crate::schema::{RECORD_TYPES_MAX, RecordId};

/// The most bytes of a peer id.
const MEMBER_ID_BYTES_MAX: usize = 64;
/// The most addresses of one member.
pub const ADDRESSES_MAX: usize = 8;
/// The most bytes of an address as text.
pub const ADDRESS_BYTES_MAX: usize = 256;
/// The most voters of an epoch. More voters would make elections and commits more expensive without a benefit.
pub const VOTERS_MAX: usize = 31;
/// The most clients in one report.
pub const KEPT_CLIENTS_MAX: usize = 1_024;

/// The id of a node or client: the bytes of its peer id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId(Vec<u8>);

impl MemberId {
    pub fn new(peer_id: Vec<u8>) -> Self {
        MemberId(peer_id)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().rev().take(4).rev().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberRole {
    /// Stores all records, and votes from the next seal on.
    Voter,
    /// Stores all records, but does not vote.
    Learner,
    /// Stores nothing; reads and writes.
    Client,
    /// Stores nothing; only reads.
    Reader,
    /// Stores nothing; reads, writes and manages the cluster.
    Admin,
}

impl MemberRole {
    /// Returns whether a member with this role stores all records.
    pub fn is_node(self) -> bool {
        matches!(self, MemberRole::Voter | MemberRole::Learner)
    }
}

/// The part of an invite that the log stores: the public key that belongs to its secret.
pub type InviteHash = [u8; 32];

/// A change of the roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Issues an invite: the first member that presents its secret may join in this role. The member that accepts the
    /// invite compares the expiry (Unix milliseconds) with its clock; `apply` does not.
    Invite { hash: InviteHash, role: MemberRole, expires_at_ms: u64 },
    /// Revokes an invite. A member that has joined with it remains.
    Revoke { hash: InviteHash },
    /// Admits a member with an invite. Repeating this for the same member changes nothing.
    Admit { hash: InviteHash, member: MemberId },
    /// Removes a member: a voter with the next seal, any other member at once.
    Remove { member: MemberId },
    /// A member announces its vote log, its addresses, and the newest version that it can read of each record type. It
    /// votes with this vote log from the next seal on.
    Announce { member: MemberId, vote_log: VoteLogId, addresses: Vec<String>, reads: BTreeMap<RecordId, u8> },
    /// Admits a voter because a member was started with a list of founders that names it. Has no effect on a voter, and
    /// is refused if the node was removed before.
    AdmitFounder { member: MemberId },
    /// Issues an invite with which any number of clients connect, without becoming members.
    SharedInvite { hash: InviteHash, role: MemberRole, expires_at_ms: u64 },
    /// A node reports clients that are in use, so that new ones do not replace them. From protocol level 4 on.
    Keep(Vec<KeptClient>),
    /// A node announces the secret with which the others recall it. From protocol level 4 on.
    RecallSecret { member: MemberId, secret: [u8; 32] },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptClient {
    pub member: MemberId,
    pub user: Option<UserTag>,
    /// Whether it has stored its key, and so may return after any time.
    pub is_lasting: bool,
}

/// Identifies the vote log in which a node records its votes (D9, D14).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VoteLogId {
    /// Random bytes, drawn when the data directory was created.
    pub incarnation: [u8; 16],
    /// Changes each time the vote log in this directory was lost. 0 until then.
    pub resets: u32,
}

impl VoteLogId {
    /// Returns the id to use after the vote log was lost. `drawn` is random, so that two copies of a directory get
    /// different ids.
    pub fn next(self, drawn: [u8; 2]) -> Self {
        VoteLogId { resets: self.resets.saturating_add(1 + u32::from(u16::from_be_bytes(drawn))), ..self }
    }
}

impl fmt::Debug for VoteLogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.incarnation[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        write!(f, "+{}", self.resets)
    }
}

/// The end of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The epoch that ends. The seal is void in any other epoch.
    pub epoch: u64,
    /// The voters of the next epoch.
    pub voters: Vec<MemberId>,
    /// The voter that campaigns first.
    pub first: MemberId,
}

/// A value in a command whose size must be checked.
pub(super) trait Bounded: Serialize + DeserializeOwned {
    fn is_within_bounds(&self) -> bool;
}

impl Bounded for MembershipChange {
    fn is_within_bounds(&self) -> bool {
        match self {
            MembershipChange::Invite { .. } | MembershipChange::Revoke { .. } => true,
            MembershipChange::SharedInvite { role, .. } => !role.is_node(),
            MembershipChange::Keep(clients) => {
                clients.len() <= KEPT_CLIENTS_MAX && clients.iter().all(|client| is_valid_id(&client.member))
            }
            MembershipChange::Remove { member }
            | MembershipChange::RecallSecret { member, .. }
            | MembershipChange::Admit { member, .. }
            | MembershipChange::AdmitFounder { member } => is_valid_id(member),
            MembershipChange::Announce { member, addresses, reads, .. } => {
                let fits = |address: &String| address.len() <= ADDRESS_BYTES_MAX;
                let record_types = reads.len() - usize::from(reads.contains_key(&RecordId::LEVEL));
                let are_bounded = addresses.len() <= ADDRESSES_MAX && record_types <= RECORD_TYPES_MAX;
                // Version 0 does not exist. If it were the lowest readable version, no node could upgrade to it.
                let are_versions = !reads.values().any(|version| *version == 0);
                is_valid_id(member) && are_bounded && are_versions && addresses.iter().all(fits)
            }
        }
    }
}

impl Bounded for Seal {
    fn is_within_bounds(&self) -> bool {
        (1..=VOTERS_MAX).contains(&self.voters.len())
            && self.voters.iter().all(is_valid_id)
            && self.voters.is_sorted_by(|one, next| one < next)
            && self.voters.contains(&self.first)
    }
}

fn is_valid_id(member: &MemberId) -> bool {
    (1..=MEMBER_ID_BYTES_MAX).contains(&member.0.len())
}

/// Strict: each value has exactly one encoding.
pub(super) fn decode<T: Bounded>(bytes: &Bytes) -> Result<T, Undecodable> {
    let body: T = from_codec(bytes)?;
    if body.is_within_bounds() { Ok(body) } else { Err(Undecodable("a membership change exceeds its limits")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::wire::to_codec;

    fn id(byte: u8) -> MemberId {
        MemberId::new(vec![byte; 38])
    }

    fn sealed(voters: Vec<MemberId>, first: MemberId) -> Result<Seal, Undecodable> {
        decode(&Bytes::from(to_codec(&Seal { epoch: 3, voters, first })))
    }

    #[test]
    fn a_seal_needs_sorted_voters_and_a_first_candidate_among_them() {
        assert!(sealed(vec![id(1), id(2), id(3)], id(2)).is_ok());
        assert!(sealed(vec![], id(2)).is_err());
        assert!(sealed(vec![id(2), id(1)], id(2)).is_err());
        assert!(sealed(vec![id(1), id(1)], id(1)).is_err());
        assert!(sealed(vec![id(1)], id(2)).is_err());
        assert!(sealed((0..32).map(id).collect(), id(2)).is_err());
        assert!(sealed(vec![MemberId::new(vec![])], MemberId::new(vec![])).is_err());
        assert!(sealed(vec![MemberId::new(vec![1; 65])], MemberId::new(vec![1; 65])).is_err());
    }

    #[test]
    fn addresses_are_bounded() {
        let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
        let present = |addresses: Vec<String>| {
            let membership = MembershipChange::Announce { member: id(1), vote_log, addresses, reads: BTreeMap::new() };
            decode::<MembershipChange>(&Bytes::from(to_codec(&membership)))
        };
        assert!(present(vec!["/ip4/127.0.0.1/tcp/1".into(); ADDRESSES_MAX]).is_ok());
        assert!(present(vec![String::new(); ADDRESSES_MAX + 1]).is_err());
        assert!(present(vec!["a".repeat(ADDRESS_BYTES_MAX + 1)]).is_err());
    }

    /// One such announcement would stop every node as soon as the record type is upgraded.
    #[test]
    fn version_zero_is_refused() {
        let vote_log = VoteLogId { incarnation: [1; 16], resets: 0 };
        let present = |version: u8| {
            let reads = BTreeMap::from([(RecordId(7), version)]);
            let membership = MembershipChange::Announce { member: id(1), vote_log, addresses: Vec::new(), reads };
            decode::<MembershipChange>(&Bytes::from(to_codec(&membership)))
        };
        assert!(present(1).is_ok());
        assert!(present(0).is_err());
    }
}
