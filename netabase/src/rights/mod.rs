//! The rights of users: the one way from the client server and from HTTP to rows.
//!
//! ```text
//! token ─▶ Rules ─▶ Access ─┬─ + view ─────────▶ Reader               gets, pages, counts
//!                           ├─ + transaction ──▶ GuardedTransaction   reads and checked writes
//!                           ├─ + changes ──────▶ Filtered             watches
//!                           └─ + roots ────────▶ LargeRemovals
//! ```
//! These types keep their views private, and the client server has its stores only inside a [`Gate`]. So a request that forgets a check
//! does not compile.
//!
//! Invariants:
//! - What no rule allows is denied, also if the rule panics.
//! - In a cluster that has had rules, a node without them serves only admins, unless its program says otherwise.
//! - The user is at least as new as the rows that the rules filter (`login.rs`).
//! - Only the key of an eventually consistent record decides who reads it, since concurrent creations merge.
//! - No answer contains the key of a record that the user may not read. So the position after a page is that of a readable
//!   record, and each page, count and watch reads on until it has found enough of them.
//! - A write to an agreed record is applied only if all records that the rule has seen are unchanged. For an eventually
//!   consistent one, the rule runs inside the commit.
//! - No rule gets a record that a migration step may still fill, or a change from before that. The default of a new
//!   `is_private` would allow too much. For the same reason, a client from before that step creates no record.

mod access;
mod first_sync;
mod gate;
mod login;
mod missing_rules;
mod reader;
mod removal;
mod removal_order;
mod row_versions;
mod scope_limits;
mod scope_rule;
mod transaction;
mod turns;
mod watch_filter;
mod watch_rights;
mod write_rule;
mod writes;

pub(crate) use self::access::{Access, Rules, User};
pub(crate) use self::first_sync::FirstSync;
pub(crate) use self::gate::Gate;
pub(crate) use self::login::{LoginError, LoginRule};
pub(crate) use self::missing_rules::MissingRules;
pub(crate) use self::reader::{Reader, ValueForm};
pub(crate) use self::removal::LargeRemovals;
pub(crate) use self::row_versions::RowVersions;
pub use self::scope_limits::ScopeLimits;
pub(crate) use self::scope_limits::ScopeUsage;
pub(crate) use self::scope_rule::ScopeRule;
pub(crate) use self::transaction::{Completion, GuardedTransaction};
pub(crate) use self::turns::Turns;
pub(crate) use self::watch_filter::{Filtered, GuardedWatcher};
pub(crate) use self::watch_rights::{Selection, WatchRights};
pub(crate) use self::write_rule::{RuleRecords, WriteRule};
