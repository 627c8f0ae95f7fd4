//! The replicated state machine: the same entries in the same order produce the same state on every node.
//!
//! ```text
//! Entry --decode--> Command --sessions: new?--> write rules: rows + write -> write set + outcome --> draft --> view
//! ```
//! Invariants:
//! - `apply` is total: a refused write is an outcome, not an error. It returns an error only if this node cannot read
//!   its engine, or cannot apply the round at all.
//! - One task owns the machine and calls it. Readers use `Views`.

mod claims;
mod convert;
mod expire;
mod identity;
mod numbers;
mod prepare;
mod recheck;
mod schema;
mod upgrade;
mod verify;
mod versions;
mod write_rules;

#[cfg(feature = "client")]
mod actions;
#[cfg(feature = "client")]
mod hash;
#[cfg(feature = "client")]
mod level;
#[cfg(feature = "client")]
#[expect(clippy::module_inception, reason = "the module of the state machine itself")]
mod machine;
#[cfg(feature = "client")]
mod open_transaction;
#[cfg(feature = "client")]
mod quiet;
#[cfg(feature = "client")]
mod read_set;
#[cfg(feature = "client")]
mod removal;
#[cfg(feature = "client")]
mod requests;
#[cfg(feature = "client")]
mod roster;
#[cfg(feature = "client")]
mod sessions;

#[cfg(all(test, feature = "client"))]
mod fixture;
#[cfg(all(test, feature = "client"))]
mod replay;

pub(crate) use expire::{CLOCK_AHEAD_MS, EXPIRY_REMOVAL_TIMEOUT, RemovalLimits, expire};
pub(crate) use identity::{
    Consistencies, consistencies, has_records, other_consistency, stored_consistencies, with_other_consistency,
};
pub(crate) use numbers::{last_number, take_number};
pub(crate) use prepare::{Preparer, awaits_unchecked, execute as prepare, upgrade_plan};
pub(crate) use schema::bind_schema;
pub(crate) use upgrade::{clean_up_standalone, next_standalone_clean_up};
pub use verify::Verified;
pub(crate) use verify::{verify, verify_while};
pub(crate) use versions::{RoundSource, Versions};
pub(crate) use write_rules::{Affected, Cascade, CascadeBudget, Effect, FoundRecords, WriteRules};

#[cfg(all(test, feature = "client"))]
pub(crate) use self::hash::StateHash;
#[cfg(feature = "fuzzing")]
pub(crate) use self::machine::Flush;
#[cfg(feature = "client")]
pub(crate) use self::{
    level::announcement,
    machine::{Attempt, CommandAnswer, DueUpgrade, Machine},
    open_transaction::{OpenTransaction, RefusedWrite},
    read_set::{are_unchanged, explain_changed_index},
    requests::{Recorded, recorded},
    roster::{Roster, Voter},
    sessions::WriteReply,
};

/// How a state is copied to and from other nodes: see `storage::archive`.
#[cfg(feature = "client")]
pub(crate) use crate::storage::{
    FlushDone, ROUND_MAX, RetiredRows, Sum,
    archive::{ArchiveId as SnapshotId, CHUNK_BYTES, DurableState},
};
#[cfg(feature = "paxos")]
pub(crate) use crate::storage::{SpillDone, Unflushed, archive::RandomAccessFile};
