//! Records as JSON, for programs and people without the Rust types. Needs only the descriptor of the schema.
//!
//! | Rust | JSON |
//! |---|---|
//! | structs, maps with text or integer keys | objects |
//! | tuples, sequences, other maps (as pairs) | arrays |
//! | enums | `"Name"`, or `{"Name": …}` with the fields |
//! | `Option` | `null` or the value; `{"some": …}` if the value itself can be `null` |
//! | integers beyond 2^53, which JavaScript cannot represent | strings |
//! | bytes | strings in hex |
//! | `Counter`, `Set`, `Text` | a number, an array, a string |
//!
//! That is for bincode. A version that is stored as JSON appears as serde_json writes it (`text`). `build` decides all of this once.
//!
//! Invariants:
//! - The JSON of a value leads back to the same value.
//! - Any bytes, any JSON and any descriptor give a result or an error, in time and memory proportional to the input.

mod address;
mod build;
mod declared;
mod digits;
mod json_schema;
mod key;
mod losses;
mod omissions;
mod operations;
mod parse;
mod patch;
mod place;
mod read;
mod shape;
#[cfg(test)]
mod tests;
mod text;
mod typescript;
mod unfold;
mod value_type;
mod write;

use std::borrow::Cow;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde_json::{Map, Value};

pub use self::json_schema::{Components, RecordSchemas};
pub use self::key::{instant_from_text, key_from_json, key_from_text, key_to_json, text_prefix};
pub use self::losses::AbsentMember;
use self::omissions::Omissions;
use self::read::Reader;
pub(super) use self::shape::JsonShapeCell;
use self::shape::MergedKind;
pub use self::typescript::typescript;
pub use self::value_type::{ValueType, ValueTypeInternal};
use self::write::Writer;
use super::codec::Encoding;
use super::descriptor::{Descriptor, RecordDescriptor, VersionDescriptor};
use super::merge;
use super::value::{computed, draft, json as stored};
use crate::schema::ValueVersion;

impl Descriptor {
    /// Returns the descriptor whose versions in bincode show UUIDs and network addresses as text, also in their keys.
    #[must_use]
    pub fn readable(&self) -> Descriptor {
        let mut records = self.records().to_vec();
        for version in records.iter_mut().flat_map(|record| &mut record.versions) {
            let readable_keys = std::mem::take(&mut version.for_tools.readable_keys);
            version.key_forms().zip(readable_keys).for_each(|(form, readable)| *form = readable);
            version.json = JsonShapeCell::readable();
        }
        Descriptor::new(records)
    }
}

impl RecordDescriptor {
    /// Returns a stored value as JSON. If that is impossible, returns an object with the reason and the bytes.
    pub fn to_json(&self, value: &[u8]) -> Value {
        let version = self.versions.iter().find(|known| ValueVersion::of(value) == known.version);
        let json = match version {
            Some(version) => version.to_json(value),
            None => Err("it was written in a version that this program does not know".to_owned()),
        };
        json.unwrap_or_else(|reason| {
            let entries = [("unreadable", reason), ("bytes", HEXLOWER.encode(value))];
            entries.into_iter().map(|(name, text)| (name.to_owned(), Value::String(text))).collect::<Map<_, _>>().into()
        })
    }
}

/// Returns the stored value in the object that [`RecordDescriptor::to_json`] returns for an unreadable one.
pub fn unreadable_value(json: &Value) -> Option<Vec<u8>> {
    let object = json.as_object().filter(|object| object.len() == 2 && object.contains_key("unreadable"))?;
    parse::from_hex(object.get("bytes")?).ok()
}

/// Returns the message for a field whose value the Rust type has refused.
pub fn refused_field(name: &str, value: &Value, example: &Value, reason: &str) -> String {
    format!("{} ({reason})", parse::expected(&format!("a value such as {example}"), value).within(name))
}

impl VersionDescriptor {
    fn to_json(&self, value: &[u8]) -> Result<Value, String> {
        if !self.has_merged_fields() {
            return self.plain_to_json(value);
        }

        let shape = self.json_shape();
        let (plain, encoded) = merge::split_fields(value).ok_or("it is damaged")?;
        let mut json = self.plain_to_json(plain)?;
        if let Value::Object(object) = &mut json {
            for ((name, merged), bytes) in shape.merged_fields().zip(&encoded) {
                object.insert(name.to_owned(), Reader::new(shape, bytes).read_all(&merged.value, &merged.changes)?);
            }
        }
        Ok(json)
    }

    /// Returns the JSON of a stored value that lacks its merged fields. They are empty.
    pub fn plain_to_json(&self, plain: &[u8]) -> Result<Value, String> {
        let shape = self.json_shape();
        let plain = if self.for_tools.has_computed_keys { computed::split(plain)?.0 } else { plain };
        match self.encoding {
            Encoding::Bincode => Reader::new(shape, plain.get(1..).unwrap_or_default()).read_all(&shape.root, &[]),
            Encoding::Json => text::read(shape, stored::split(plain)?.1),
        }
    }

    /// Returns the stored value of a record in JSON. The merged fields change from `before` to the new ones: an added element of
    /// a `Set`, for example, is an insertion. This may be only a draft: see [`writes_drafts`](Self::writes_drafts).
    ///
    /// # Errors
    /// The path of the wrong field, and what is expected there.
    pub fn to_value(&self, json: &Value, before: Option<&Value>) -> Result<Vec<u8>, String> {
        self.write(json, before, None)
    }

    /// Like [`to_value`](Self::to_value), but leaves missing fields to the Rust type. If that has refused the draft because such a
    /// field has no default, pass its `refusal`: the error then has the path of the field.
    pub fn to_draft(&self, json: &Value, before: Option<&Value>, refusal: Option<&str>) -> Result<Vec<u8>, String> {
        self.write(json, before, Some(Omissions::new(refusal)))
    }

    /// Returns a draft that the Rust type reads with serde_json, for a version in bincode. It completes to the plain fields alone.
    pub fn to_text_draft(&self, json: &Value) -> Result<Vec<u8>, String> {
        Ok(draft::of_text(self.version, &text::write(self.json_shape(), &self.plain(json))?))
    }

    /// Returns a draft that completes to made-up plain fields, of which those with `since` have their defaults.
    pub fn draft_of_defaults(&self) -> Vec<u8> {
        draft::of_text(self.version, "")
    }

    fn write<'s>(
        &'s self,
        json: &Value,
        before: Option<&Value>,
        omissions: Option<Omissions<'s>>,
    ) -> Result<Vec<u8>, String> {
        let shape = self.json_shape();
        let mut plain = match self.encoding {
            Encoding::Bincode => {
                let mut writer = Writer::new(shape, vec![self.version]).with_omissions(omissions);
                writer.write(&shape.root, json)?;
                writer.finish()
            }
            Encoding::Json => stored::join(self.version, None, text::write(shape, &self.plain(json))?.as_bytes()),
        };
        if self.for_tools.has_computed_keys {
            computed::append(&mut plain, None);
        }
        if !self.has_merged_fields() {
            return Ok(plain);
        }

        let encoded = shape.merged_fields().map(|(name, merged)| {
            let mut writer = Writer::new(shape, Vec::new());
            let before = before.and_then(|before| before.get(name));
            writer.write_merged(merged, json.get(name), before).map_err(|error| error.within(name))?;
            Ok(Bytes::from(writer.finish()))
        });
        merge::join_fields(&plain, &encoded.collect::<Result<Vec<Bytes>, String>>()?)
    }

    /// Whether the result of `to_value` lacks keys, so that the Rust type must complete it (`Question::Complete`).
    pub fn writes_drafts(&self) -> bool {
        self.encoding == Encoding::Json || self.for_tools.has_computed_keys
    }

    /// Returns a record with the default values in its merged fields.
    fn plain<'j>(&self, json: &'j Value) -> Cow<'j, Value> {
        let mut plain = Cow::Borrowed(json);
        for (name, merged) in self.json_shape().merged_fields().filter(|_| json.is_object()) {
            plain.to_mut()[name] = match merged.kind {
                MergedKind::Counter => 0.into(),
                MergedKind::Text => "".into(),
                MergedKind::Set => Value::Array(Vec::new()),
            };
        }
        plain
    }

    /// Gives the record that was read from a [text draft](Self::to_text_draft) the merged fields of the original one.
    pub fn take_merged_fields(&self, read: &mut Value, original: &Value) {
        let Value::Object(members) = read else { return };
        for name in self.merged_names() {
            members.remove(name);
            members.extend(original.get(name).map(|value| (name.to_owned(), value.clone())));
        }
    }

    pub fn has_merged_fields(&self) -> bool {
        self.merged_names().next().is_some()
    }

    /// Returns the names of the fields with `merge`.
    pub fn merged_names(&self) -> impl Iterator<Item = &str> {
        self.json_shape().merged_fields().map(|(name, _)| name)
    }

    /// Returns the names of the fields of the type `Text`.
    pub fn text_names(&self) -> impl Iterator<Item = &str> {
        self.json_shape().merged_fields().filter(|(_, merged)| merged.kind == MergedKind::Text).map(|(name, _)| name)
    }

    /// Returns the names of the fields in their order. Empty if the record is no object in JSON.
    pub fn field_names(&self) -> Vec<String> {
        let members = self.json_shape().record().into_iter().flat_map(|record| &record.members);
        members.map(|member| member.name.clone()).collect()
    }
}
