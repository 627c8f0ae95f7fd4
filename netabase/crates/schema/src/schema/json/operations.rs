//! The operations with which a patch changes merged fields. A plain value would undo what others have changed since it was read.
//!
//! | Type | Operation |
//! | --- | --- |
//! | `Counter` | `{"add": 1}` |
//! | `Set` | `{"insert": […], "remove": […]}`, or one of both |
//! | `Text` | `{"append": "…"}`, or `{"replace": "…", "with": "…"}` for a passage that occurs once |

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::parse::{WrongValue, integer};
use super::shape::{JsonShape, Merged, MergedKind};
use super::write::Writer;
use crate::schema::codec;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::merge::{self, Counter, Text};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Addition {
    add: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetChange {
    insert: Option<Value>,
    remove: Option<Value>,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum TextChange {
    Append { append: String },
    Replace { replace: String, with: String },
}

impl VersionDescriptor {
    /// Takes the members for merged fields out of a patch.
    pub fn take_operations(&self, patch: &mut Value) -> Map<String, Value> {
        let Value::Object(members) = patch else { return Map::new() };
        self.merged_names().filter_map(|name| members.remove_entry(name)).collect()
    }

    /// Returns a value whose merged fields have these changes. They must have none so far.
    ///
    /// # Errors
    /// The name of the field, and the operations that it takes.
    pub fn with_operations(&self, value: &[u8], operations: &Map<String, Value>) -> Result<Vec<u8>, String> {
        let shape = self.json_shape();
        let (plain, mut parts) = merge::split_fields(value).ok_or("the value has no merged fields")?;
        for ((name, merged), part) in shape.merged_fields().zip(&mut parts) {
            if let Some(operation) = operations.get(name) {
                *part = changed(shape, merged, part, operation).map_err(|error| error.within(name))?;
            }
        }
        merge::join_fields(plain, &parts)
    }
}

fn changed(shape: &JsonShape, merged: &Merged, part: &[u8], operation: &Value) -> Result<Bytes, WrongValue> {
    let codec_error = |error: codec::CodecError| WrongValue::new(error.to_string());
    let encoded = match merged.kind {
        MergedKind::Counter => {
            let Addition { add } = parse(operation, r#"a `Counter` takes no value: write `{"add": 1}`"#)?;
            let mut counter: Counter = codec::decode(part).map_err(codec_error)?;
            counter.add(integer(&add)?);
            codec::encode(&counter)
        }
        MergedKind::Set => {
            let advice = r#"a `Set` takes no value: write `{"insert": […], "remove": […]}`"#;
            let SetChange { insert, remove } = parse(operation, advice)?;
            // A copy reads only the changes of a set.
            let mut writer = Writer::new(shape, Vec::new());
            writer.write_merged(merged, Some(&insert.unwrap_or_default()), remove.as_ref())?;
            Ok(writer.finish())
        }
        MergedKind::Text => {
            let advice = r#"a `Text` takes no value: edit it in an editor, or write `{"append": "…"}` or `{"replace": "…", "with": "…"}`"#;
            let mut text: Text = codec::decode(part).map_err(codec_error)?;
            match parse(operation, advice)? {
                TextChange::Append { append } => text.push_str(&append),
                TextChange::Replace { replace, with } => {
                    let start = only_place(&text, &replace)?;
                    text.replace_range(start..start + replace.len(), &with);
                }
            }
            codec::encode(&text)
        }
    };
    encoded.map(Bytes::from).map_err(codec_error)
}

/// serde would also read a struct from an array.
fn parse<'o, T: Deserialize<'o>>(operation: &'o Value, advice: &str) -> Result<T, WrongValue> {
    T::deserialize(operation).ok().filter(|_| operation.is_object()).ok_or_else(|| WrongValue::new(advice))
}

fn only_place(text: &str, passage: &str) -> Result<usize, WrongValue> {
    match (text.find(passage), text.rfind(passage)) {
        (Some(first), Some(last)) if first == last => Ok(first),
        (Some(_), Some(_)) => Err(WrongValue::new("the passage to replace occurs several times: give a longer one")),
        _ => Err(WrongValue::new("the stored text does not have the passage to replace: read it again")),
    }
}
