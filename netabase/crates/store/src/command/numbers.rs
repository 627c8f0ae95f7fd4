//! Commands for several generated numbers at once (`machine::numbers`). From protocol level 3 on.

use serde::{Deserialize, Serialize};

use crate::schema::RecordId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumbersCommand {
    pub record: RecordId,
    pub step: NumbersStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumbersStep {
    /// Takes the next number, and reserves those after it. The outcome has the first one. `block` is random.
    Reserve { block: u64, more: u16 },
    /// Returns the numbers of a block after `last_used`. Has no effect if a later number was taken.
    GiveBack { block: u64, last_used: u64 },
    /// Uses up all numbers up to this one.
    Skip { last: u64 },
}
