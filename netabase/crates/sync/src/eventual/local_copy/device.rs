//! The copy of a device: its subscriptions, and the changes that the answers of members cause.
//!
//! Invariants:
//! - The vector of a scope grows with each page. It may cover a write that a row of a later page has replaced. That is safe,
//!   because a device sends the writes of others to nobody.
//! - A write of the device stays unsent until a member has decided about it, or a later write has replaced it.
//! - No unsent write is removed for another reason without a *refused* row, in the same batch.

pub(super) mod corrected_forms;
pub(super) mod decisions;
pub(super) mod doubts;
pub(super) mod download;
pub(super) mod edited;
pub(super) mod kept;
pub(super) mod kept_times;
pub(super) mod later_writes;
pub(super) mod recovery;
pub(super) mod refused;
pub(super) mod subscriber;
pub(super) mod subscription;
mod unsent;
pub(super) mod uploaded;
