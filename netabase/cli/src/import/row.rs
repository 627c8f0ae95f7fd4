//! The rows of an input, and the record types that they can have.

use std::fmt;

use netabase::tools::ValueType;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Where a row begins.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) line: u64,
    /// Its number in the array around all records, which can have a single line.
    pub(super) element: Option<u64>,
    /// The number of bytes before it, which tells the rows of one line apart.
    pub(super) offset: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.element.map_or(Ok(()), |element| write!(f, ", record {element} of the array"))
    }
}

pub(super) struct Row {
    pub(super) place: Place,
    /// As it is written in the input.
    pub(super) text: String,
    /// The record, or why the row is refused.
    pub(super) record: Result<Value, String>,
}

/// Consecutive rows of one record type.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) record_type: String,
    pub(super) rows: Vec<Row>,
    pub(super) bytes: usize,
}

/// A record type of the cluster.
pub(super) struct Known {
    pub(super) version: u8,
    pub(super) value_type: ValueType,
    /// The type of a line of an export with such a record.
    pub(super) line_type: ValueType,
    pub(super) key: Vec<String>,
    /// The key field, if it is generated.
    pub(super) generated: Option<String>,
}
