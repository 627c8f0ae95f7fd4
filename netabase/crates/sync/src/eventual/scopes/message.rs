//! The messages between a device and a member.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::short_vectors::Base;
use super::{WriterSecret, packed_rows};
use crate::eventual::WriteRefusal;
use crate::eventual::message::WriteRange;
use crate::eventual::patches::RowPatches;
use crate::eventual::row::{Row, Vector, WritePosition};

/// How far the time of an uploaded row may be ahead of the member's clock.
pub(in crate::eventual) const AHEAD_MS_MAX: u64 = 60_000;
/// The maximum number of records in the uploads of a request, and of the rows of one record.
pub(super) const UPLOAD_ROWS_MAX: usize = 8_192;
/// The maximum number of rows in a request for forms.
pub(in crate::eventual) const FORM_ROWS_MAX: usize = 1_024;
/// The maximum number of scopes in a request for pages, or with uploads.
pub(super) const REQUEST_SCOPES_MAX: usize = 1_024;

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the numbers of the rows of a scope, from this one on.
    Names { scope: Bytes, from: WritePosition, bytes_max: u32 },
    /// Asks which scopes have another standing, with the changes to the scopes of the last such request. Waits this long for one at most.
    Compare { changes: ListChanges, wait_ms: u32 },
    /// Asks for a page of each scope. The answer is a list of `Answer`s, which ends when the pages have reached `bytes_max` together.
    Fetch { scopes: Vec<Wanted>, bytes_max: u32, takes_patches: bool },
    /// Sends unsent writes. The answer is such a list, too. The positions of the patches count through the rows of all records in their upload.
    Upload(Vec<(Upload, RowPatches)>),
    /// An encoded `Fetch` or `Upload` with the changes to its vectors (`short_vectors.rs`). The list in the answer is empty if
    /// the member lacks a base.
    Short { bases: Vec<Base>, request: Bytes },
    /// Asks for the `EarlierForms` of rows that the device has.
    Forms(Vec<Row>),
}

/// Asks for the first rows of a scope that the vector `above` does not cover.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wanted {
    pub scope: Bytes,
    pub above: Vector,
}

/// Turns one list of scopes into the next one. Both have the order of their ids.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListChanges {
    /// Whether the first list is empty.
    pub(super) is_whole: bool,
    pub(super) changed: Vec<Known>,
    pub(super) removed: Vec<Bytes>,
    /// The hash of the result. Requests can be lost or reordered, so the member may have another first list.
    pub(super) hash: [u8; 8],
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The positions of the scopes in the request that have another standing, and the clock of the member.
    Compared {
        changed: Vec<(u32, Standing)>,
        now_ms: u64,
    },
    Page {
        page: Box<ScopePage>,
        patches: RowPatches,
        forms: EarlierForms,
        /// The vector of the scope, if further pages follow.
        goal: Vector,
    },
    Names(ScopeNames),
    Decided(Decided, EarlierForms),
    /// Nothing of the upload was stored: repeat it after this time.
    Later {
        reason: String,
        wait_ms: u32,
    },
    /// The user may not read the scope now: compare it again.
    Unavailable,
    /// The member lacks the list or the contribution from which the request has the difference: send it whole.
    UnknownBase,
}

/// The plain fields of the writes that a device cannot read, in its own version. `None` if they have no form there.
/// `earlier_forms.rs` adds an entry for each of their record types.
pub(in crate::eventual) type EarlierForms = BTreeMap<WritePosition, Option<Bytes>>;

/// What a device assumes about a scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    pub scope: Bytes,
    /// Whether it has removed the scope.
    pub is_denied: bool,
    pub standing: Standing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The user may read the scope, whose vector has this hash.
    Allowed([u8; 8]),
    Denied,
    /// The member cannot serve the scope for this reason. The device keeps it.
    Blocked(String),
}

impl Standing {
    pub(super) fn of(vector: &Vector) -> Self {
        Standing::Allowed(super::hash(b"vector", &vector.hash()))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ScopePage {
    #[serde(with = "packed_rows")]
    pub(in crate::eventual) rows: Vec<Row>,
    /// What the device covers with these rows. In the last page, this is the vector of the scope.
    pub covered: Vector,
    pub(in crate::eventual) is_last: bool,
    /// The dropped tombstones of the scope, if the device has missed one.
    pub(in crate::eventual) dropped: Vector,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ScopeNames {
    /// In ascending order.
    pub(in crate::eventual) ranges: Vec<WriteRange>,
    /// The first write that they leave out.
    pub(in crate::eventual) next: Option<WritePosition>,
    pub(in crate::eventual) vector: Vector,
}

/// Unsent writes of a device.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub scope: Bytes,
    /// Those of all writers in `records`.
    pub secrets: Vec<WriterSecret>,
    /// The vector of the scope on the device. A member that lacks some of it leaves doubtful records undecided.
    pub above: Vector,
    /// The rows of each record. One without a time gets that of the member.
    pub records: Vec<Vec<Row>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Decided {
    /// For the first records of the upload. `None` if the member lacks writes, or if a row is from the future, or it or its record has a later version.
    pub decisions: Vec<Option<Decision>>,
    /// The vector of the scope afterwards.
    pub(in crate::eventual) vector: Vector,
    pub(in crate::eventual) now_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Decision {
    pub refusal: Option<WriteRefusal>,
    /// One for each row of the record.
    pub slots: Vec<Slot>,
    /// Whether the member has stored a removal that has missed a change. The record then stays.
    pub is_removal_void: bool,
}

/// What the member has in the place of an uploaded row.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Slot {
    /// That row, as this write.
    Sent(WritePosition),
    Other(Row),
    Empty,
}

impl Slot {
    /// The approximate size of its row.
    pub(in crate::eventual) fn bytes(&self) -> usize {
        if let Slot::Other(row) = self { row.bytes() } else { 0 }
    }
}
