//! The names of the merged types in the shape of a record. Each is the serde name of the type's stored form.

pub(in crate::schema) const COUNTER: &str = "netabase::Counter";
pub(in crate::schema) const TEXT: &str = "netabase::Text";
pub(in crate::schema) const TYPE_NAMES: [&str; 3] = [COUNTER, "netabase::Set", TEXT];
