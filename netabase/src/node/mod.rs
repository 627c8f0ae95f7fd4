//! The node: its files, its identity, its threads, and the order in which they start and stop.
//!
//! ```text
//! options ─▶ find or found a cluster if the directory has none (`bootstrap`) ─▶ node metadata file, log, store
//!         ─▶ replay the log ─▶ network ─▶ member ─▶ ready
//! ```
//!
//! Invariants:
//! - A node sends nothing to a member before its metadata file is durable and the chosen rounds are replayed.
//! - A node that fails returns the reason to every waiting caller, and its records stay readable.

mod consistency;
mod damage;
#[cfg(feature = "paxos")]
mod empty_types;
#[cfg(feature = "paxos")]
mod eraser;
mod node_events;
mod options;
mod private_node;
mod space;
mod twin;
#[cfg(feature = "paxos")]
mod upgrade;
#[cfg(feature = "paxos")]
mod upgrader;
#[cfg(feature = "paxos")]
mod upkeep;

#[cfg(feature = "paxos")]
mod assemble;
#[cfg(feature = "paxos")]
mod backed_up;
#[cfg(feature = "paxos")]
mod bootstrap;
#[cfg(feature = "paxos")]
mod bootstrap_options;
#[cfg(feature = "paxos")]
mod cluster_options;
#[cfg(feature = "paxos")]
mod eventual_starts;
#[cfg(feature = "paxos")]
mod first_sync;
#[cfg(feature = "paxos")]
mod format_5;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzz;
#[cfg(feature = "paxos")]
mod join;
#[cfg(feature = "paxos")]
mod leaving;
#[cfg(feature = "paxos")]
mod lost_votes;
#[cfg(feature = "paxos")]
mod manage;
#[cfg(feature = "paxos")]
mod membership;
#[cfg(feature = "paxos")]
mod metadata;
#[cfg(feature = "paxos")]
mod ready;
#[cfg(feature = "paxos")]
mod recall;
#[cfg(feature = "paxos")]
mod recover_alone;
#[cfg(feature = "paxos")]
mod rehearsal;
#[cfg(feature = "paxos")]
mod replay;
#[cfg(feature = "paxos")]
mod require_rules;
#[cfg(feature = "paxos")]
mod restore;
#[cfg(feature = "paxos")]
mod retire;
#[cfg(feature = "paxos")]
mod running;
#[cfg(feature = "paxos")]
mod snapshot_files;
#[cfg(feature = "tools")]
mod stopped;
#[cfg(feature = "paxos")]
mod stores;
#[cfg(feature = "paxos")]
mod thread;
#[cfg(feature = "paxos")]
mod volume;

pub(crate) use self::consistency::check_private_node;
#[cfg(feature = "paxos")]
pub use self::metadata::Recovery;
pub(crate) use self::options::Options;
pub use self::options::{Limits, Tuning};
pub(crate) use self::private_node::{PrivateNode, PrivateNodeParts};
#[cfg(feature = "paxos")]
pub(crate) use self::{
    assemble::NodeParts,
    join::apply_invite,
    recover_alone::{leave_cluster, read_used_metadata},
    restore::{check_restored, restore, restore_if_empty},
    running::Node,
    volume::Volume,
};
#[cfg(any(all(test, feature = "paxos"), feature = "testing"))]
pub(crate) use self::{
    bootstrap_options::BootstrapOptions,
    cluster_options::RECALL_WAIT,
    metadata::{NodeMetadata, StoredMetadata, intact_metadata},
    volume::{
        JOURNAL_DAMAGED, LOG_DAMAGED, MARKER, METADATA_COPY, METADATA_FILE, ReplacedStore, SnapshotFile, load_snapshot,
    },
};
#[cfg(feature = "tools")]
pub(crate) use self::{
    damage::SAVE_RECORDS,
    eventual_starts::{EVENTUAL_IS_OLDER, REFETCH_EVENTUAL},
    stopped::{LockedDirectory, StoppedNode},
};
