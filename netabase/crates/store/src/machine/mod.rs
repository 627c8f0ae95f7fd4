//! The replicated state machine: the same entries in the same order produce the same state on every node.
//!
//! ```text
//! Entry --decode--> Command --sessions: new?--> write rules: rows + write -> write set + outcome --> draft --> view
//! ```
//! Invariants:
//! - `apply` is total: a refused write is an outcome, not an error. It returns an error only if this node cannot read
//!   its engine, or cannot apply the round at all.
//! - One task owns the machine and calls it. Readers use `Views`.

mod adopt;
mod claims;
mod client_rules;
mod convert;
mod empty_types;
mod erasure;
mod expire;
mod identity;
mod local_upgrade;
mod migration;
mod numbers;
mod prepare;
mod recheck;
mod rehearsal;
mod schema;
mod upgrade;
mod verify;
mod versions;
mod write_rules;

mod actions;
mod fair_queue;
mod hash;
mod level;
#[expect(clippy::module_inception, reason = "the module of the state machine itself")]
mod machine;
mod open_transaction;
mod quiet;
mod read_set;
mod removal;
mod requests;
mod roster;
mod sessions;
mod undo;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod owners;
#[cfg(test)]
mod replay;

pub use adopt::adopt_standalone;
pub use empty_types::{EmptyTypes, bind_standalone};
pub use erasure::Erasure;
pub use expire::{CLOCK_AHEAD_MS, EXPIRY_REMOVAL_TIMEOUT, RemovalLimits, expire};
pub use identity::{
    Consistencies, consistencies, has_records, other_consistency, stored_consistencies, with_other_consistency,
};
pub use local_upgrade::{LocalUpgrade, Progress, is_upgrade_pending};
pub use migration::{
    Migration, Migrator, Settled, Stage, Step, StepBatch, StepClosure, StepRecord, StepRelease, StepRun,
    filled_version, pending_steps,
};
pub use numbers::{last_number, skip_numbers, take_number};
pub use prepare::{
    DifferentPrograms, Next, PlannedChange, Preparer, Rehearsals, VIOLATIONS_MAX, awaits_unchecked, conversion_growth,
    planned_changes, upgrade_plan,
};
pub use rehearsal::{Branch, Rehearsal, Room, Verdict};
pub use schema::{bind_schema, stored_descriptor};
pub use verify::{Verified, verify, verify_while};
pub use versions::{RoundSource, Versions};
pub use write_rules::{Affected, Cascade, CascadeBudget, Effect, FoundRecords, WriteRules};

pub use self::{
    hash::StateHash,
    level::with_level,
    machine::{Attempt, CommandAnswer, DueUpgrade, Flush, Locks, Machine},
    open_transaction::{OpenTransaction, RefusedWrite},
    read_set::{Extent, are_unchanged, explain_changed_index},
    requests::{Recorded, recorded, requests_with_values},
    roster::{Roster, Voter},
    sessions::WriteReply,
    undo::{RemovalRounds, Removals, Undo, UndoBatch, UndoGroup, UndoOutcome, UndoReport},
};

/// How a state is copied to and from other nodes: see `storage::archive`.
pub use crate::storage::{
    Demand, FlushDone, PruningRule, ROUND_MAX, RetiredRows, Spill, SpillDone, Sum, Surroundings, Unflushed,
    archive::{ArchiveId as SnapshotId, ArchiveSource, CHUNK_BYTES, RandomAccessFile},
};
