//! What the caller of a large removal and its member tell each other.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::Refusal;
use crate::schema::{Plan, RecordId};
use crate::storage::Ticket;

/// The records that a removal names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Roots {
    Key(RecordId, Bytes),
    Query(Plan),
    /// Those of these records that exist. A client has selected them, because its member lacks the version of its query.
    Selected(RecordId, Vec<Bytes>),
}

impl Roots {
    pub(crate) fn record(&self) -> RecordId {
        match self {
            Roots::Key(record, _) | Roots::Selected(record, _) => *record,
            Roots::Query(plan) => plan.record,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MarkedRemoval {
    /// The removal of this many roots only awaits its decision.
    Marked {
        ticket: Ticket,
        roots: u64,
    },
    /// No root exists.
    Empty,
    Refused(Refusal),
}
