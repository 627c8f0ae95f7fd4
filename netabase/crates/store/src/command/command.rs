//! The commands: open and close a session, execute an action in a session, and end an epoch.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::conversion::Conversion;
use super::membership::{MembershipChange, Seal};
use super::migration::MigrationCommand;
use super::numbers::NumbersCommand;
use super::owner::UserTag;
use super::prepare::PrepareCommand;
use super::removal::RemovalCommand;
use super::request::RequestsStep;
use super::transaction::Transaction;
use super::write::Write;
use crate::schema::RecordId;

/// A node numbers its own commands from here, and takes only lower numbers from clients. So their commands are below the floor of its
/// session, at every protocol level.
pub const NODE_NUMBER_MIN: u64 = 1 << 63;

/// One command in an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Opens a session. The answer contains the nonce and the id of the session. If the command is applied twice, the
    /// second session remains unused and is closed eventually as the least recently used one.
    Open { nonce: [u8; 16] },
    /// Opens a session for a client, with an id that nobody can guess without the nonce. From protocol level 4 on.
    OpenSecret { nonce: [u8; 16], user: Option<UserTag> },
    /// Closes a session and discards its outcomes.
    Close { session: SessionId },
    /// Executes an action, unless the session has an outcome for this number.
    Execute {
        session: SessionId,
        number: u64,
        /// The lowest number whose outcome the client still awaits. It is at most `number`.
        floor: u64,
        action: Action,
    },
    /// Ends the epoch. Everything after it is void, in its entry and in later rounds of the epoch.
    Seal(Arc<Seal>),
}

impl Command {
    /// Returns the writes to records.
    pub fn writes(&self) -> &[Write] {
        match self {
            Command::Execute { action, .. } => action.writes(),
            _ => &[],
        }
    }
}

/// An action of a session. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Write(Write),
    Transact(Arc<Transaction>),
    MembershipChange(Arc<MembershipChange>),
    /// Upgrades a record type: activates the newest version that every member can read, or removes rows of a retired
    /// type. At protocol level 1, it also converts more rows to the active version.
    Upgrade(RecordId),
    /// The same for a record type that expires. Records that have expired by `now_ms` are removed and not converted,
    /// since they may not expire in the new version. Only the logs of 0.1 have it.
    UpgradeAt {
        record: RecordId,
        now_ms: u64,
    },
    /// Replaces the next rows by the values that the leader has converted. From protocol level 2 on.
    Convert(Arc<Conversion>),
    /// Removes records that have expired by `now_ms`, in milliseconds since 1970. One command removes a limited number.
    Expire {
        now_ms: u64,
    },
    /// Takes the next number for a generated key. From protocol level 2 on.
    TakeNumber(RecordId),
    Prepare(Arc<PrepareCommand>),
    Numbers(NumbersCommand),
    Removal(Arc<RemovalCommand>),
    Erasure(Arc<ErasureStep>),
    Migrate(Arc<MigrationCommand>),
    /// Stores that the cluster has rules for clients. From protocol level 7 on.
    RequireRules,
    Requests(Arc<RequestsStep>),
}

/// A step of `machine::erasure`. From protocol level 4 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErasureStep {
    Begin,
    /// The files of this node have no history before this round.
    Done {
        node: super::MemberId,
        round: u64,
    },
    /// This node has done what it can, but its engine leaves earlier values in its files. From protocol level 5 on.
    Incomplete {
        node: super::MemberId,
        round: u64,
    },
}

impl Action {
    /// Returns the writes to records.
    pub fn writes(&self) -> &[Write] {
        match self {
            Action::Write(write) => std::slice::from_ref(write),
            Action::Transact(transaction) => &transaction.writes,
            _ => &[],
        }
    }

    /// Whether it makes the records grow. A nearly full disk refuses only such actions.
    pub fn stores_records(&self) -> bool {
        let stores = |write: &Write| matches!(write, Write::Put { .. } | Write::Insert { .. });
        match self {
            Action::Write(write) => stores(write),
            Action::Transact(transaction) => transaction.writes.iter().any(stores),
            other => matches!(other, Action::Convert(_) | Action::Migrate(_) | Action::TakeNumber(_)),
        }
    }
}

impl From<Write> for Action {
    fn from(write: Write) -> Self {
        Action::Write(write)
    }
}

impl From<MembershipChange> for Action {
    fn from(membership: MembershipChange) -> Self {
        Action::MembershipChange(Arc::new(membership))
    }
}

/// Identifies a session by the round of its `Open` and the position of that command in the entry.
///
/// A secret id has a set bit and 63 bits of a hash as its round, and the tag of its user or 0 as its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId {
    pub round: u64,
    pub position: u32,
}

impl SessionId {
    const SECRET: u64 = 1 << 63;

    pub(crate) fn into_secret(self, nonce: [u8; 16], user: Option<UserTag>) -> SessionId {
        let mut hasher = blake3::Hasher::new_derive_key("netabase session v1");
        let hash =
            hasher.update(&nonce).update(&self.round.to_be_bytes()).update(&self.position.to_be_bytes()).finalize();
        let bits = u64::from_be_bytes(std::array::from_fn(|at| hash.as_bytes()[at]));
        SessionId { round: SessionId::SECRET | bits, position: user.map_or(0, UserTag::get) }
    }

    pub fn user(self) -> Option<UserTag> {
        UserTag::new(self.position).filter(|_| self.round >= SessionId::SECRET)
    }
}
