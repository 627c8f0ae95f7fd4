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
mod as_written;
pub mod backup_file;
mod branch;
mod catch_panic;
mod change;
mod change_ages;
mod changes;
mod compact;
mod conversion_pass;
mod copy;
mod corrections;
mod counts;
mod cursor;
mod disk_full;
mod draft;
mod engine;
mod file_lock;
#[cfg(feature = "fjall")]
mod fjall;
mod flush;
mod gaps;
mod inline_key;
#[cfg(any(feature = "native", feature = "browser"))]
pub mod journal;
#[cfg(any(feature = "native", feature = "browser"))]
mod journaled;
mod kept_rows;
mod kind;
pub mod layout;
mod lifetimes;
mod marks;
mod memory;
mod named;
mod numbers;
mod observer;
#[cfg(target_family = "wasm")]
pub mod opfs;
mod overlay;
mod pacer;
mod patch;
mod patched;
mod preparation;
mod pruning;
mod read_only;
mod redb;
mod scan;
mod scratch;
mod scrub;
mod sealed;
mod select;
#[cfg(feature = "sled")]
mod sled;
mod spill;
mod store;
#[cfg(any(feature = "fjall", feature = "sled"))]
mod store_directory;
mod store_memory;
mod sum;
mod transaction_view;
mod type_floors;
mod version_gap;
mod view;

#[cfg(test)]
mod conformance;

pub use self::as_written::{EarlierReader, as_written};
pub use self::branch::{BranchEngine, BranchSize};
pub use self::catch_panic::{catch_panic, panic_message};
pub use self::change::{Change, ChangePosition};
pub use self::changes::{Changes, HISTORY_STEP_BYTES, Surroundings, history, history_start};
pub use self::compact::own_file::open_own_file;
pub use self::compact::{CompactingEngine, CompactionFiles, CurrentEngine, Limits as CompactLimits};
pub use self::cursor::{BoxedCursor, cursor_of};
pub use self::disk_full::{DiskFullPolicy, OverflowFile};
pub use self::draft::{Draft, ROW_OVERHEAD_BYTES, Unflushed, WriteSet};
pub use self::engine::{Engine, Snapshot, StoreError, Urgency, Usage};
pub use self::file_lock::{FileLock, retry_while_locked};
#[cfg(feature = "fjall")]
pub use self::fjall::FjallEngine;
pub use self::flush::{Flush, FlushDone, RetiredRows, Spill, SpillDone};
pub use self::inline_key::InlineKey;
#[cfg(any(feature = "native", feature = "browser"))]
pub use self::journaled::JournaledEngine;
pub use self::kind::{StoreKind, StoreKindInternal};
pub use self::layout::ROUND_MAX;
pub use self::marks::{Mark, PendingRemoval, RemovalPhase, Ticket};
pub use self::memory::MemoryEngine;
pub use self::named::NamedFile;
pub use self::numbers::{KEPT_NUMBER_MAX, as_number};
pub use self::observer::{ObservedRound, RowObserver};
pub use self::patch::{Base, Patch};
pub use self::patched::PatchedEngine;
pub use self::preparation::{Preparation, StepFailure};
pub use self::pruning::{Demand, LOW_WATER_BYTES, PruningRule, SharedRoom};
pub use self::read_only::ReadOnlyFile;
#[cfg(feature = "native")]
pub use self::read_only::{check_small_file, read_file};
pub use self::redb::{RedbEngine, SharedFile, UncheckedDatabase, file_backend, open_database, prefer_newest_commit};
pub use self::scan::Scan;
pub use self::scratch::{ScratchFolder, free_bytes_in};
pub use self::scrub::{Scrubbed, ScrubbedEngine};
pub use self::sealed::{Contents, Conversion, Converted, change_key, changed_part, is_empty_file, read_start};
pub use self::select::{
    Explained, Group, MayRead, MixedIndex, PAGE_BYTES, PAGE_ROWS, Pages, Row, RowsExt, Select, count, groups,
    groups_of_values, not_in_index, not_ready, records_to_total, totals, totals_of_values,
};
#[cfg(feature = "sled")]
pub use self::sled::SledEngine;
pub use self::spill::{SpillFile, SpillingEngine};
pub use self::store::Store;
pub use self::sum::Sum;
pub(crate) use self::type_floors::TypeFloors;
pub use self::version_gap::{version_gap, version_gap_name};
pub use self::view::{Rows, View, Views};

pub(crate) use self::conversion_pass::{ConversionPass, ProposedPass, StuckRow};
pub(crate) use self::disk_full::OpenFileGuard;
pub(crate) use self::file_lock::lock_file;
pub(crate) use self::lifetimes::{DueRecord, Lifetimes};
pub(crate) use self::marks::Doomed;
pub(crate) use self::numbers::raise_counter;
pub(crate) use self::preparation::{
    Cause, Constraint, RisingType, UpgradePhase, UpgradePlan, Violations, decode_claims,
};
pub(crate) use self::redb::open_or_make;
#[cfg(test)]
pub(crate) use self::select::PAGE_SKIPPED_MAX;
pub(crate) use self::select::{Followed, ReadRange, RowsRead, as_slice, own_range};
pub(crate) use self::transaction_view::TransactionView;
