//! The steps of a large removal (`machine::removal`). From protocol level 3 on.

use serde::{Deserialize, Serialize};

use super::RecordKey;
use super::write::Write;
use crate::storage::{Mark, Ticket};

/// One step of the removal with this ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalCommand {
    pub ticket: Ticket,
    pub step: RemovalStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalStep {
    Begin,
    /// The record that is marked last is handled first. Without records, this shows that the member still works on the removal.
    Mark(Mark, Vec<RecordKey>),
    Unmark(Mark, Vec<RecordKey>),
    /// Ends a removal that is not decided.
    GiveUp,
    /// Handles the next marks after the decision, or after `GiveUp`. It carries the new values of the next cleared records.
    Continue(Vec<Write>),
}
