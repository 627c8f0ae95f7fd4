//! The connection of a client, which works through one node of the cluster at a time. It stores no records, unless it keeps a
//! copy of the eventually consistent ones, or of some of their scopes.
//!
//! ```text
//! handle ─▶ Shared ─┬─ reads, watches, transactions ─▶ member, as single requests with an answer
//!                   ├─ gets of single records ─▶ get sender ─▶ member, many in one request
//!                   ├─ Submitter ─▶ command sender ──▶ member ─▶ its relay ─▶ leader ─▶ log
//!                   └─ writes to eventually consistent records ─▶ member ─▶ its own copy
//!
//! member selector (own thread): finds a member, checks it regularly, replaces it when it fails
//! ```
//!
//! Invariants:
//! - A handle never reads older records than it has already seen, at any member (`seen`).
//! - A write keeps its number when the client changes the member, so it is applied once.
//! - A watch continues exactly where it was.
//! - The three rules above need a log that all members share. For eventually consistent records, see `write.rs` and
//!   `watch.rs`.
//! - A member may lose everything that it keeps for this client. Then reads start over and transactions run again.

mod ask;
mod closed_connections;
mod command_sender;
mod connection;
mod copy;
mod device_link;
mod ended_leases;
mod erase;
mod failure;
mod farewell;
mod full_members;
mod get_sender;
mod key_check;
mod link;
#[cfg(feature = "tools")]
mod manage;
mod member_selector;
pub(crate) mod nesting;
mod older_member;
mod permits;
mod read;
mod removal;
mod rest;
mod run;
mod shared;
mod stranger;
mod sync_status;
mod thread;
mod token;
#[cfg(feature = "json")]
mod tools;
mod watch;
mod write;
mod write_slots;

use libp2p::{Multiaddr, PeerId};

pub(crate) use self::copy::{CopyFiles, TOKEN_NEEDS_USER};
pub(crate) use self::erase::erase_copy;
#[cfg(feature = "tools")]
pub(crate) use self::manage::ask_health;
pub(crate) use self::read::MemberReader;
pub(crate) use self::run::{EarlierRuns, Run, RunResult, used_after_return};
pub(crate) use self::shared::Shared;
pub use self::sync_status::SyncStatus;
pub(crate) use self::thread::{Client, ClientParts};
pub(crate) use self::watch::Watch;
use crate::cluster::Invite;
use crate::network::ClusterId;

/// The cluster to connect to.
#[derive(Clone, Debug)]
pub(crate) struct ClientTarget {
    pub(crate) cluster: ClusterId,
    pub(crate) members: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The addresses that the program has added. They stay in use when the members report others, since they may be tunnels.
    pub(crate) peers: Vec<(PeerId, Multiaddr)>,
    /// When the invite expires, if it is shared. Another one is needed only for the first start.
    pub(crate) shared_until_ms: Option<u64>,
}

impl ClientTarget {
    /// Combines the addresses that a member has told this client with those in the invite.
    pub(crate) fn of(cluster: ClusterId, known_members: &[(PeerId, Vec<Multiaddr>)], invite: &Invite) -> Self {
        ClientTarget {
            cluster,
            members: invite.members_with(known_members),
            peers: invite.peers().to_vec(),
            shared_until_ms: invite.is_shared().then(|| invite.expires_at_ms()),
        }
    }
}
