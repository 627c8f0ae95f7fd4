//! Which records belong to a schema, the type parameter of the handle.

use std::any::Any;

use super::ids::RecordId;
use super::record::{Record, RecordVtable};

/// A set of record types that are stored and replicated together: an enum of records, or a single record type.
///
/// Implemented by `#[derive(NetabaseSchema)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a schema",
    label = "expected a type with `#[derive(NetabaseSchema)]`",
    note = "add `#[derive(NetabaseSchema)]` to a struct with a `#[netabase(key)]` field, or to an enum of such structs"
)]
pub trait Schema: Send + Sync + Sized + 'static {
    /// The key of any record of the schema.
    type Key;

    #[doc(hidden)]
    const __RECORDS: &'static [RecordVtable];

    /// Returns the key of the record type at this position as a key of the schema.
    #[doc(hidden)]
    fn __key(position: usize, key: &dyn Any) -> Self::Key;
}

/// Returns a copy of the key, for the generated `__key`, which knows its type.
#[doc(hidden)]
pub fn cast<K: Clone + 'static>(key: &dyn Any) -> K {
    key.downcast_ref::<K>().expect("each record type has its own position in the schema").clone()
}

/// A record type that is part of the schema `S`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a record of the schema `{S}`",
    label = "not in `{S}`",
    note = "pass the record by value, without `&`, and add its type to the schema: `enum {S} {{ …, {Self}({Self}) }}`; \
            both need `#[derive(NetabaseSchema)]`"
)]
pub trait RecordOf<S: Schema>: Record {
    /// The position in `Schema::__RECORDS`.
    #[doc(hidden)]
    const __POSITION: usize;

    /// The stored name in this schema: that of the variant if it has one, otherwise that of the record.
    #[doc(hidden)]
    const __NAME: &'static str = S::__RECORDS[Self::__POSITION].name;
}

/// A record type whose writes go through consensus: every type without `consistency = "eventual"`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is eventually consistent, but this call needs consensus",
    label = "declared `consistency = \"eventual\"`",
    note = "transactions, `request_id`, `linearizable()` and `from_round` do not support eventually consistent \
            records: remove `consistency = \"eventual\"` from `{Self}`, or use other calls"
)]
pub trait Agreed: Record {}

/// A record type with `consistency = "eventual"`, which each copy writes by itself.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is an agreed record type, but this call needs an eventually consistent one",
    label = "declared without `consistency = \"eventual\"`",
    note = "`save_changes`, `open_text`, `take_record`, `restore_record` and `refused_writes` support only eventually \
            consistent records: add `#[netabase(consistency = \"eventual\")]` to `{Self}`, or use `update_record` or a transaction"
)]
pub trait Eventual: Record {}

/// Rejects a schema with merged fields when the user's crate is compiled.
pub const fn assert_no_merged_fields<S: Schema>() {
    let mut index = 0;
    while index < S::__RECORDS.len() {
        assert!(
            S::__RECORDS[index].merged.is_none(),
            "a record of this schema has a field with `merge`, which only nodes support: use `Netabase::start`, or \
             leave the record out of the schema of the store",
        );
        index += 1;
    }
}

impl RecordId {
    /// Returns the id of `R` in the schema `S`, whose variant may store it under another name.
    pub fn of_member<S: Schema, R: RecordOf<S>>() -> RecordId {
        RecordId::named(R::__NAME)
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::assert_no_merged_fields;
    use crate::{NetabaseSchema, schema::Counter};

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate", consistency = "linearizable")]
    struct Sensor {
        #[netabase(key)]
        id: u64,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate", consistency = "eventual")]
    struct Reading {
        #[netabase(key)]
        id: u64,
    }

    #[derive(NetabaseSchema)]
    #[netabase(crate = "crate")]
    enum House {
        Sensor(Sensor),
        Reading(Reading),
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(crate = "crate", consistency = "eventual")]
    struct Visits {
        #[netabase(key)]
        id: u64,
        #[netabase(merge)]
        visits: Counter,
    }

    #[test]
    fn a_store_without_a_node_accepts_eventual_records() {
        assert_no_merged_fields::<House>();
    }

    #[test]
    #[should_panic(expected = "which only nodes support")]
    fn a_store_without_a_node_rejects_merged_fields() {
        assert_no_merged_fields::<Visits>();
    }
}
