//! Scopes: a *device* is a client whose copy has only some values of the first key field. The members do not trust it.
//!
//! ```text
//! device (`follow`)                                   member (`serve`)
//! Compare: a hash of the vector of each scope ─────▶  answers when a hash differs, or the rights have changed
//! Fetch: the vectors of some scopes ───────────────▶  a page of the missing rows of each
//! Upload: its unsent rows, by scope and record ────▶  checks each record, and stores it as a write of its own
//! Names, if it has missed dropped tombstones ──────▶  the numbers of all rows of the scope
//! ```
//! Rows, vectors, patches and the merge are those of the exchange between nodes. But the requests use the channel of clients,
//! which has their logins, and only the device sends them. So a member keeps no session and no queue for a device.
//!
//! Invariants:
//! - A member asks the rules for each request. No answer has a row, a writer or a number of a scope that they deny.
//! - A device removes a scope only after a member has confirmed the denial with a majority.
//! - Each request can be repeated, also at another member.

mod comparisons;
mod contact;
mod device;
mod downloads;
mod earlier_forms;
mod follow;
mod goal;
mod lists;
mod member;
mod message;
mod packed_rows;
mod progress;
mod serve;
mod short_vectors;
mod uploads;
mod waiters;

use serde::{Deserialize, Serialize};

pub use self::device::ScopeState;
pub use self::device::{Device, Refused};
pub(super) use self::device::{States, report};
pub(super) use self::earlier_forms::{earlier_forms, gap_in, is_whole};
pub(super) use self::follow::follow;
pub(super) use self::goal::DeviceGoal;
pub use self::member::MemberLink;
pub(super) use self::message::{AHEAD_MS_MAX, Decided, EarlierForms, FORM_ROWS_MAX, ScopeNames, ScopePage};
pub use self::message::{Answer, Decision, Known, ListChanges, Request, Slot, Standing, Upload, Wanted};
pub use self::serve::ScopeAccess;
pub(super) use self::serve::Served;
pub use self::serve::{DeviceUser, serve_device};
pub(super) use self::waiters::Waiters;
use super::row::WriterId;
use crate::entropy;

/// A hash of the encoded value of a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScopeId(pub(super) [u8; 16]);

impl ScopeId {
    pub fn of(scope: &[u8]) -> Self {
        ScopeId(hash(b"scope", scope))
    }
}

/// Proves that a writer belongs to a device. Only the device and the members see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterSecret([u8; 16]);

impl WriterSecret {
    #[expect(clippy::new_without_default, reason = "each secret is random")]
    pub fn new() -> Self {
        WriterSecret(entropy::bytes())
    }

    /// Returns the secret that all copies use for a base with this content.
    pub(super) fn of_base(content: &[u8]) -> Self {
        WriterSecret(hash(b"base", content))
    }

    pub fn writer(self, scope: ScopeId) -> WriterId {
        WriterId(u64::from_be_bytes(hash(b"writer", &[self.0, scope.0].concat())))
    }
}

pub(super) fn hash<const N: usize>(purpose: &[u8], bytes: &[u8]) -> [u8; N] {
    let mut hash = [0; N];
    blake3::Hasher::new().update(purpose).update(bytes).finalize_xof().fill(&mut hash);
    hash
}
