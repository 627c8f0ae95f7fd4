//! Maps the user's types to the records, ordered key bytes, indexes and stored values that the other modules use.
//!
//! ```text
//! #[derive(NetabaseSchema)] -> Record / Schema / RecordOf -> RecordVtable (bytes) -> Catalog -> all code below the
//! handle
//! Account::by_city("Paris") -> Query<Account>           -> Plan (byte bounds) -> the store
//! ```
//!
//! Code below the handle does not use the user's types. It works on bytes and calls the functions in [`RecordVtable`].

mod bounds;
mod catalog;
mod check;
pub mod codec;
mod compared;
mod condition;
mod descriptor;
pub mod evolution;
mod expiry;
mod fingerprint;
mod generated;
mod group_order;
mod ids;
mod index;
#[cfg(feature = "json")]
mod json;
mod key;
mod lineage;
mod log_entry;
mod lookup;
pub mod merge;
mod migration;
mod moved;
mod normal_form;
mod outline;
mod plain_field;
mod plan;
mod position;
mod query;
mod question;
mod ranges;
mod recheck;
mod record;
mod record_traits;
mod reference;
mod returned;
mod retyped;
mod schema_type;
mod scope;
mod search;
mod selection;
mod selector;
mod shape;
pub mod sort_key;
mod summary;
mod totals;
mod value;
mod version_traits;

pub use self::bounds::{Bounds, lower_rank, successor, upper_rank};
pub use self::catalog::{Catalog, RECORD_TYPES_MAX};
pub use self::check::{Check, Follow, Indexed, LinkCheck};
pub use self::codec::Encoding;
pub use self::condition::{Condition, ReferrerType, Target};
pub use self::descriptor::{Descriptor, Effects, RecordDescriptor, describe, missing_version_remedy};
#[cfg(any(test, feature = "json", feature = "testing"))]
pub use self::descriptor::{IndexDescriptor, VersionDescriptor};
pub use self::evolution::{ValueVersion, VersionGap, encode_without_loss, invisible_in};
pub use self::expiry::{EXPIRY, Expiry, expiry_form, expiry_key, expiry_of_key};
pub use self::fingerprint::Fingerprint;
pub use self::generated::{
    Generated, Generator, OnePlaceholder, insert_would_merge, is_placeholder, placeholder_of, put_would_create,
    with_key,
};
pub use self::group_order::{GroupOrder, order_is_for_records};
pub use self::ids::{IndexId, RecordId};
pub use self::index::{ComputedKeys, IndexKeys, IndexVtable, VecKey, combinations};
#[cfg(feature = "json")]
pub use self::json::{
    AbsentMember, Components, RecordSchemas, ValueType, ValueTypeInternal, instant_from_text, key_from_json,
    key_from_text, key_to_json, refused_field, text_prefix, typescript, unreadable_value,
};
#[cfg(feature = "search")]
pub use self::key::words::Searched;
pub use self::key::{
    DebugPart, FieldForm, IntoField, Key, KeyError, KeyForm, KeyParts, KeySendSyncFor, KeyValue, KeyVariants,
    Lowercase, PartReader, PartWriter, Text, TextFor, Texts, Words, bytes_of_plain_key, decode_all,
    deserialize_variant, fields_form, folded::lowercase, serialize_variant, shown, spelling::is_same_word,
};
pub use self::lineage::{KeyChange, with_field_names};
pub use self::log_entry::{AnyKey, LogEntry, SchemaKey};
pub use self::lookup::{LazyKeys, Lookup};
pub use self::merge::{
    Counter, IsMerged, Joined, Merge, MergedField, NotMerged, Set, decode_merged, encode_merged, separate,
    with_merged_fields,
};
pub use self::migration::{
    DeclaredIn, FormerSteps, RetiredFields, StepDeclaration, retired_values, with_retired_values,
};
pub use self::moved::{MarkedField, check_moved_fields, with_marked_fields, with_moved_records};
pub use self::plan::{After, Plan, Totalled};
pub use self::position::{Placement, Position};
pub use self::query::{EncodedGroups, Query, QueryInternal, TotalsPlan};
pub use self::question::Question;
pub use self::ranges::Ranges;
pub use self::record::{
    CheckFunction, Record, RecordFor, RecordVtable, apply_change, checked, eventual, filters, generated,
    is_unused_name, is_version, merged, named, published, retired, visit_texts, vtable,
};
pub use self::record_traits::{RecordClone, RecordSendSync, RecordSendSyncFor};
pub use self::reference::{ClearElements, Link, OnRemoval, RefersTo, change_value};
pub use self::retyped::{RetypedFrom, old_value, through_json, with_retyped_fields};
pub use self::schema_type::{Agreed, Eventual, RecordOf, Schema, assert_no_merged_fields, cast};
pub use self::scope::{IntoScope, ScopeVtable, scoped};
pub use self::search::{Modifiers, Search};
pub use self::selection::{
    AnyOf, Between, IntoKey, IntoPrefix, IntoRange, IntoSelection, Leading, Matching, Selection, StartsWith, Then,
    any_of, between, leading, matching, starts_with,
};
pub use self::selector::Selector;
#[cfg(any(test, feature = "testing"))]
pub use self::shape::{Form, Shape};
pub use self::sort_key::{SortDirection, SortField, ThenBy};
pub use self::summary::Summary;
pub use self::totals::{EncodedTotals, Sum, Summable, Summand, Totals};
pub use self::value::{
    Declared, Formats, Mirror, Reader, RecordDeserialize, RecordRows, RecordSerialize, ValueFormat, Writer,
    comparable_bytes, decode, encode, encode_with_loss,
};
pub use self::version_traits::{DowngradeTo, SameKeyAs, UpgradeFrom, with_same_key};

#[cfg(test)]
mod tests;
