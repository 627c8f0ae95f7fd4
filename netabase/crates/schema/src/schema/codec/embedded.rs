//! JSON inside of bincode, for a type that asks the format what it contains, such as a `Decimal` or a `serde_json::Value`.
//!
//! A record with such a type is usually stored as JSON. But a `NaiveDateTime` hides the later fields from that choice, and the
//! choice cannot change: records with a `None` or an empty list in that place are already stored in bincode.
//!
//! ```text
//! [ff][the text of serde_json, as a string]
//! ```

/// No string or number of bincode begins with this byte. So a value that was written as plain bincode is never read as JSON.
pub(in crate::schema) const MARK: u8 = 0xff;

/// Returns whether this text may be embedded. Only a `serde_json::Value` may have parts: a changed enum could drop one, and the
/// start detects that only in a record that is stored as JSON.
pub(in crate::schema) fn is_allowed(text: &str, is_json_value: bool) -> bool {
    is_json_value || !text.trim_start().starts_with(['{', '['])
}
