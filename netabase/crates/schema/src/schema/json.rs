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
//! That is for bincode. A version that is stored as JSON appears as serde_json writes it (`text`).
//!
//! Invariants:
//! - The JSON of a value leads back to the same value.
//! - Any bytes, any JSON and any descriptor give a result or an error, in time and memory proportional to the input.

mod declared;
mod json_schema;
mod key;
pub(super) mod layout;
mod omissions;
mod read;
#[cfg(test)]
mod tests;
mod text;
mod typescript;
mod value_type;
mod write;

use std::borrow::Cow;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde_json::{Map, Value};

pub use self::json_schema::{Components, RecordSchemas};
pub use self::key::{key_from_json, key_from_text, key_to_json, text_prefix};
use self::layout::{Layout, merged_type};
use self::omissions::Omissions;
use self::read::Reader;
pub use self::typescript::typescript;
pub use self::value_type::{ValueType, ValueTypeInternal};
use self::write::Writer;
use super::codec::Encoding;
use super::descriptor::{RecordDescriptor, VersionDescriptor};
use super::merge;
use super::shape::{Field, Form, Kind};
use super::value::{computed, json as stored};

impl RecordDescriptor {
    /// Returns a stored value as JSON. If that is impossible, returns an object with the reason and the bytes.
    pub fn to_json(&self, value: &[u8]) -> Value {
        let version = value.first().and_then(|version| self.versions.iter().find(|known| known.version == *version));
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
    write::from_hex(object.get("bytes")?).ok()
}

/// Returns the message for a field whose value the Rust type has refused.
pub fn refused_field(name: &str, value: &Value, example: &Value, reason: &str) -> String {
    format!("{} ({reason})", write::expected(&format!("a value such as {example}"), value).within(name))
}

impl VersionDescriptor {
    fn to_json(&self, value: &[u8]) -> Result<Value, String> {
        let merged = self.merged_fields();
        let (plain, encoded) =
            if merged.is_empty() { (value, Vec::new()) } else { merge::split_fields(value).ok_or("it is damaged")? };
        let mut json = self.plain_to_json(plain)?;
        if let Value::Object(object) = &mut json {
            for (field, bytes) in merged.into_iter().zip(&encoded) {
                object.insert(field.name.clone(), Reader::new(&self.shape.types, bytes).read_all(&field.form)?);
            }
        }
        Ok(json)
    }

    /// Returns the JSON of a stored value that lacks its merged fields. They are empty.
    pub fn plain_to_json(&self, plain: &[u8]) -> Result<Value, String> {
        let plain = if self.for_tools.has_computed_keys { computed::split(plain)?.0 } else { plain };
        match self.encoding {
            Encoding::Bincode => {
                Reader::new(&self.shape.types, plain.get(1..).unwrap_or_default()).read_all(&self.shape.root)
            }
            Encoding::Json => text::read(&self.shape, stored::split(plain)?.1),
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

    fn write<'s>(
        &'s self,
        json: &Value,
        before: Option<&Value>,
        omissions: Option<Omissions<'s>>,
    ) -> Result<Vec<u8>, String> {
        let merged = self.merged_fields();
        let mut plain = match self.encoding {
            Encoding::Bincode => {
                let mut writer = Writer::new(&self.shape.types, vec![self.version]).with_omissions(omissions);
                writer.write(&self.shape.root, json)?;
                writer.finish()
            }
            Encoding::Json => stored::join(self.version, None, text::write(&self.shape, &self.plain(json))?.as_bytes()),
        };
        if self.for_tools.has_computed_keys {
            computed::append(&mut plain, None);
        }
        if merged.is_empty() {
            return Ok(plain);
        }
        let encoded = merged.into_iter().map(|field| {
            let mut writer = Writer::new(&self.shape.types, Vec::new());
            let before = before.and_then(|before| before.get(&field.name));
            writer
                .write_merged(&field.form, json.get(&field.name), before)
                .map_err(|error| error.within(&field.name))?;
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
        for field in self.merged_fields().into_iter().filter(|_| json.is_object()) {
            plain.to_mut()[&field.name] = match merged_type(&self.shape.types, &field.form) {
                Some((merge::COUNTER, _)) => 0.into(),
                Some((merge::TEXT, _)) => "".into(),
                _ => Value::Array(Vec::new()),
            };
        }
        plain
    }

    /// Returns the fields with `merge`. Their values are not stored with the others.
    fn merged_fields(&self) -> Vec<&Field> {
        self.fields().iter().filter(|field| merged_type(&self.shape.types, &field.form).is_some()).collect()
    }

    pub fn has_merged_fields(&self) -> bool {
        !self.merged_fields().is_empty()
    }

    /// Returns the names of the fields in their order. Empty if the record is no object in JSON.
    pub fn field_names(&self) -> Vec<String> {
        let is_object = matches!(Layout::of(self.fields()), Layout::Object);
        self.fields().iter().filter(|_| is_object).map(|field| field.name.clone()).collect()
    }

    fn fields(&self) -> &[Field] {
        let Form::Type(root) = self.shape.root else { return &[] };
        match self.shape.types.get(root as usize).map(|root| &root.kind) {
            Some(Kind::Struct(fields)) => fields,
            _ => &[],
        }
    }
}
