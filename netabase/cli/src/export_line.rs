//! The lines of an export in JSON, which `export.rs` writes and an import reads.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The last line of an export.
pub(crate) const END: &str = r#"{"end":true}"#;

#[derive(Serialize, Deserialize)]
pub(crate) struct Line {
    #[serde(rename = "type")]
    pub(crate) record_type: String,
    /// `None` stands for the version that the cluster writes.
    pub(crate) version: Option<u8>,
    pub(crate) record: Value,
}
