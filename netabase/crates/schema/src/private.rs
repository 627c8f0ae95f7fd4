//! Re-exports for the code that the derives generate, which calls this module `__netabase`. Not part of the public API.
//!
//! It also has the names of the standard library, because the user's crate may use them for other things.

#![allow(missing_docs)]

pub use ::core::any::Any;
pub use ::core::clone::Clone;
pub use ::core::cmp::{Eq, Ord, Ordering, PartialEq, PartialOrd};
pub use ::core::convert::{From, TryFrom};
pub use ::core::default::Default;
pub use ::core::fmt::{self, Debug, Display, Formatter};
pub use ::core::hash::{Hash, Hasher};
pub use ::core::iter::IntoIterator;
pub use ::core::marker::{Send, Sync, Unpin};
pub use ::core::mem::swap;
pub use ::core::option::Option::{self, None, Some};
pub use ::core::primitive::{bool, i128, str, u8, u16, u64, usize};
pub use ::core::result::Result::{self, Err, Ok};
pub use ::core::{assert, matches, unreachable};
pub use ::serde::de::DeserializeOwned;
pub use ::serde::{self, Deserialize, Deserializer, Serialize, Serializer};
pub use ::std::string::String;
pub use ::std::vec::Vec;

pub use crate::__word_keys as word_keys;
pub use crate::error::Error;
pub use crate::schema::{
    Agreed, AnyKey, CheckFunction, ClearElements, ComputedKeys, DebugPart, Declared, DeclaredIn, DowngradeTo, EXPIRY,
    Encoding, Eventual, Expiry, FieldForm, Formats, Generated, Generator, IndexKeys, IndexVtable, IntoField,
    IntoSelection, IsMerged, Joined, Key, KeyError, KeyForm, KeyParts, KeySendSyncFor, KeyValue, KeyVariants, LogEntry,
    Lowercase, MarkedField, Merge, MergedField, Mirror, NotMerged, OnRemoval, PartReader, PartWriter, Query, Reader,
    Record, RecordClone, RecordDeserialize, RecordFor, RecordOf, RecordSendSync, RecordSendSyncFor, RecordSerialize,
    RecordVtable, RefersTo, RetiredFields, RetypedFrom, SameKeyAs, Schema, SchemaKey, Text, TextFor, Texts,
    UpgradeFrom, ValueFormat, VecKey, Words, Writer, cast, change_value, checked, combinations, decode, decode_merged,
    describe, deserialize_variant, encode, encode_merged, encode_with_loss, encode_without_loss, eventual, expiry_form,
    fields_form, filters, generated, is_unused_name, is_version, merged, named, old_value, published, retired, scoped,
    separate, serialize_variant, through_json, visit_texts, vtable, with_field_names, with_marked_fields,
    with_merged_fields, with_moved_records, with_retyped_fields, with_same_key,
};
