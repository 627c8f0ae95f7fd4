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

pub mod archive;
pub mod backup_file;
mod catch_panic;
mod change;
mod changes;
#[cfg(feature = "tasks")]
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
pub mod layout;
mod marks;
mod memory;
mod named;
mod numbers;
#[cfg(target_family = "wasm")]
pub mod opfs;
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
mod spill;
mod store;
#[cfg(any(feature = "fjall", feature = "sled"))]
mod store_directory;
mod sum;
mod transaction_view;
mod view;

#[cfg(test)]
mod conformance;

pub use catch_panic::panic_message;
pub use change::{Change, ChangePosition};
pub use changes::Changes;
#[cfg(feature = "tasks")]
pub use compact::{CompactingEngine, CompactionFiles, CurrentEngine, Limits as CompactLimits};
pub(crate) use conversion_pass::{ConversionPass, ProposedPass, StuckRow};
pub(crate) use disk_full::OpenFileGuard;
pub use disk_full::{DiskFullPolicy, OverflowFile};
pub use draft::Unflushed;
pub use draft::{Draft, WriteSet};
pub use engine::{Engine, StoreError};
pub use engine::{Rows as EngineRows, Snapshot};
pub use file_lock::FileLock;
pub(crate) use file_lock::lock_file;
#[cfg(feature = "fjall")]
pub use fjall::FjallEngine;
pub(crate) use flush::Spill;
pub use flush::SpillDone;
pub use flush::{Flush, FlushDone, RetiredRows};
pub use kind::StoreKind;
pub use layout::ROUND_MAX;
pub(crate) use marks::Doomed;
pub use marks::{Mark, PendingRemoval, RemovalPhase, Ticket};
pub use memory::MemoryEngine;
pub use named::NamedFile;
pub use numbers::KEPT_NUMBER_MAX;
pub(crate) use numbers::{as_number, raise_counter};
pub use patch::{Base, Patch};
pub use patched::PatchedEngine;
pub use preparation::Preparation;
pub(crate) use preparation::{Cause, Constraint, RisingType, UpgradePhase, UpgradePlan, Violations};
#[cfg(feature = "native")]
pub use read_only::{check_small_file, read_file};
pub use redb::{CACHE_BYTES, RedbEngine, file_backend, open_database, prefer_newest_commit};
pub use scan::Scan;
pub use scrub::{Scrubbed, ScrubbedEngine};
#[cfg(test)]
pub(crate) use select::PAGE_SKIPPED_MAX;
pub(crate) use select::as_slice;
pub use select::{
    Group, MixedIndex, PAGE_BYTES, PAGE_ROWS, PageKeys, Pages, Row, RowsExt, groups, groups_of_values, not_in_index,
    not_ready,
};
#[cfg(feature = "sled")]
pub use sled::SledEngine;
pub use spill::{SpillFile, SpillingEngine};
pub use store::Store;
pub use sum::Sum;
pub(crate) use transaction_view::TransactionView;
pub use view::{Rows, View, Views};
pub use {catch_panic::catch_panic, read_only::ReadOnlyFile, redb::UncheckedDatabase};
