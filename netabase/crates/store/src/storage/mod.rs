//! The store: ordered rows in an engine, with the applied rounds that are not flushed yet in overlays on top.
//!
//! It works on rows of bytes, below the nodes and the module `store`, the public, typed interface for one process.
//!
//! ```text
//! machine --draft, install--> [ active overlay ] --begin_flush--> [ flushing overlay ] --Flush::run--> engine
//! readers <------- View ----- [ active | flushing | base snapshot ]            (one immutable value, shared)
//! ```
//! Readers take the newest [`View`] from [`Views`], on any thread; reading a view takes no lock.
//!
//! Invariants:
//! - The machine is the only writer.
//! - A view never changes, and shows only whole rounds.

#[cfg(feature = "client")]
pub(crate) mod archive;
pub(crate) mod backup_file;
mod catch_panic;
mod change;
mod changes;
#[cfg(feature = "handle")]
mod compact;
mod conversion_pass;
mod corrections;
mod disk_full;
mod draft;
mod engine;
mod file_lock;
#[cfg(feature = "fjall")]
mod fjall;
mod flush;
mod kind;
pub(crate) mod layout;
mod marks;
mod memory;
#[cfg(feature = "tools")]
mod named;
mod numbers;
#[cfg(target_family = "wasm")]
pub(crate) mod opfs;
mod pacer;
mod patch;
mod patched;
mod preparation;
mod read_only;
mod redb;
mod scan;
mod scrub;
mod select;
#[cfg(feature = "sled")]
mod sled;
#[cfg(feature = "paxos")]
mod spill;
mod store;
#[cfg(any(feature = "fjall", feature = "sled"))]
mod store_directory;
mod sum;
#[cfg(feature = "client")]
mod transaction_view;
mod view;

#[cfg(test)]
mod conformance;

#[cfg(all(feature = "paxos", any(test, feature = "testing")))]
pub(crate) use catch_panic::panic_message;
pub(crate) use change::{Change, ChangePosition};
pub(crate) use changes::Changes;
#[cfg(feature = "handle")]
pub(crate) use compact::{CompactingEngine, CompactionFiles, CurrentEngine, Limits as CompactLimits};
pub(crate) use conversion_pass::{ConversionPass, ProposedPass, StuckRow};
pub(crate) use disk_full::{DiskFullPolicy, OpenFileGuard, OverflowFile};
#[cfg(feature = "paxos")]
pub(crate) use draft::Unflushed;
pub(crate) use draft::{Draft, WriteSet};
pub(crate) use engine::{Engine, StoreError};
#[cfg(test)]
pub(crate) use engine::{Rows as EngineRows, Snapshot};
pub(crate) use file_lock::{FileLock, lock_file};
#[cfg(feature = "fjall")]
pub(crate) use fjall::FjallEngine;
pub(crate) use flush::{Flush, FlushDone, RetiredRows};
#[cfg(feature = "paxos")]
pub(crate) use flush::{Spill, SpillDone};
pub use kind::StoreKind;
pub(crate) use layout::ROUND_MAX;
pub(crate) use marks::{Doomed, Mark, PendingRemoval, RemovalPhase, Ticket};
pub(crate) use memory::MemoryEngine;
#[cfg(feature = "tools")]
pub(crate) use named::NamedFile;
pub(crate) use numbers::{KEPT_NUMBER_MAX, as_number, raise_counter};
pub(crate) use patch::{Base, Patch};
pub(crate) use patched::PatchedEngine;
pub(crate) use preparation::{Cause, Constraint, Preparation, RisingType, UpgradePhase, UpgradePlan, Violations};
#[cfg(feature = "native")]
pub(crate) use read_only::{check_small_file, read_file};
pub(crate) use redb::{CACHE_BYTES, RedbEngine, file_backend, open_database, prefer_newest_commit};
pub(crate) use scan::Scan;
pub(crate) use scrub::{Scrubbed, ScrubbedEngine};
#[cfg(test)]
pub(crate) use select::PAGE_SKIPPED_MAX;
pub(crate) use select::{
    Group, MixedIndex, PAGE_BYTES, PAGE_ROWS, PageKeys, Pages, Row, RowsExt, as_slice, groups, groups_of_values,
    not_in_index, not_ready,
};
#[cfg(feature = "sled")]
pub(crate) use sled::SledEngine;
#[cfg(feature = "paxos")]
pub(crate) use spill::{SpillFile, SpillingEngine};
pub(crate) use store::Store;
pub(crate) use sum::Sum;
#[cfg(feature = "client")]
pub(crate) use transaction_view::TransactionView;
pub(crate) use view::{Rows, View, Views};
#[cfg(feature = "paxos")]
pub(crate) use {catch_panic::catch_panic, read_only::ReadOnlyFile, redb::UncheckedDatabase};
