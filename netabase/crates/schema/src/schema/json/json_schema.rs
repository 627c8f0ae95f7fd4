//! JSON Schemas of the records, as they appear in JSON, for an OpenAPI document.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::declared::{Declared, unique_name};
use super::layout::{Layout, is_name, is_nullable, merged_type};
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::key::KeyForm;
use crate::schema::merge;
use crate::schema::shape::{Field, Form, Kind, Variant};

/// The schemas that have a name: `components.schemas` of the document.
pub struct Components {
    pub schemas: Map<String, Value>,
    names: BTreeSet<String>,
}

pub struct RecordSchemas {
    pub record: Value,
    /// The record without a generated key.
    pub new_record: Value,
    pub key: Value,
}

impl Components {
    /// No type of a record gets the name of one of these schemas.
    pub fn new(schemas: Map<String, Value>) -> Components {
        Components { names: schemas.keys().cloned().collect(), schemas }
    }

    /// Adds the types of a record.
    pub fn add(&mut self, version: &VersionDescriptor) -> RecordSchemas {
        let declared = Declared::new(version, &mut self.names);
        for (id, name) in &declared.names {
            let schema = match &declared.types[*id as usize].kind {
                Kind::Struct(fields) => declared.fields_schema(fields),
                Kind::Enum(variants) => declared.enum_schema(variants),
            };
            self.schemas.insert(name.clone(), schema);
        }
        let record = declared.schema(&version.shape.root);
        let new_record = match (&version.for_tools.generated, &version.shape.root) {
            (Some(key), Form::Type(root)) => {
                let others: Vec<Field> = version.fields().iter().filter(|field| field.name != *key).cloned().collect();
                self.named(&format!("New{}", declared.names[root]), declared.fields_schema(&others))
            }
            _ => record.clone(),
        };
        RecordSchemas { record, new_record, key: key_schema(&version.key) }
    }

    /// Adds a schema under this name or a similar one, and returns a reference to it.
    fn named(&mut self, name: &str, schema: Value) -> Value {
        let name = unique_name(name, &mut self.names);
        self.schemas.insert(name.clone(), schema);
        Self::reference(&name)
    }

    pub fn reference(name: &str) -> Value {
        json!({"$ref": format!("#/components/schemas/{name}")})
    }

    /// Returns the schema of an object that has all of these properties, and no others.
    pub fn object<'n>(properties: impl IntoIterator<Item = (&'n str, Value)>) -> Value {
        let (required, schemas): (Vec<_>, Vec<_>) = properties.into_iter().unzip();
        let properties: Map<_, _> = required.iter().map(|name| (*name).to_owned()).zip(schemas).collect();
        json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false})
    }
}

impl Declared<'_> {
    fn schema(&self, form: &Form) -> Value {
        let or_null = |schema: Value| json!({"anyOf": [schema, {"type": "null"}]});
        match form {
            form if form.is_self_describing() => json!({}),
            Form::Leaf(name) if name == "bytes" => self.schema(&Form::Seq(Box::new(Form::Leaf("u8".to_owned())))),
            Form::Leaf(name) => self.leaf_schema(name),
            Form::Option(inner) if !self.is_json && is_nullable(self.types, inner) => {
                or_null(Components::object([("some", self.schema(inner))]))
            }
            Form::Option(inner) => or_null(self.schema(inner)),
            Form::Seq(inner) if self.is_hex(inner) => json!({"type": "string", "pattern": "^([0-9a-fA-F]{2})*$"}),
            Form::Array(length, inner) if self.is_hex(inner) => {
                json!({"type": "string", "pattern": format!("^[0-9a-fA-F]{{{}}}$", 2 * length)})
            }
            Form::Seq(inner) => json!({"type": "array", "items": self.schema(inner)}),
            Form::Array(length, inner) => {
                json!({"type": "array", "items": self.schema(inner), "minItems": length, "maxItems": length})
            }
            Form::Tuple(forms) => tuple(forms.iter().map(|form| self.schema(form)).collect()),
            Form::Map(key, value) if self.is_json || is_name(self.types, key) => {
                json!({"type": "object", "additionalProperties": self.schema(value)})
            }
            Form::Map(key, value) => {
                json!({"type": "array", "items": tuple(vec![self.schema(key), self.schema(value)])})
            }
            Form::Type(id) => match merged_type(self.types, form) {
                Some((merge::COUNTER, _)) => integer(true, 64),
                // Also in a record that is stored as JSON, a merged field is stored in bincode.
                Some((_, [value, ..])) => {
                    Declared { is_json: false, names: self.names.clone(), ..*self }.schema(&value.form)
                }
                _ => self.names.get(id).map_or_else(|| json!({}), |name| Components::reference(name)),
            },
            Form::OneOf(_) | Form::Unseen => json!({}),
        }
    }

    fn leaf_schema(&self, name: &str) -> Value {
        match (name, name.get(1..).and_then(|bits| bits.parse().ok())) {
            ("bool", _) => json!({"type": "boolean"}),
            ("unit", _) => json!({"type": "null"}),
            ("char", _) => json!({"type": "string", "minLength": 1, "maxLength": 1}),
            ("f32" | "f64", _) if self.is_json => json!({"type": "number"}),
            ("f32" | "f64", _) => {
                json!({"anyOf": [{"type": "number"}, {"type": "string", "pattern": "^(NaN|-?inf)$"}]})
            }
            (_, Some(bits)) => integer(name.starts_with('i'), bits),
            _ => json!({"type": "string"}),
        }
    }

    fn fields_schema(&self, fields: &[Field]) -> Value {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.schema(&field.form),
            (Layout::Array, _) => tuple(fields.iter().map(|field| self.schema(&field.form)).collect()),
            _ => {
                let mut object =
                    Components::object(fields.iter().map(|field| (&*field.name, self.schema(&field.form))));
                // serde may leave out any field of a record that is stored as JSON.
                let required = fields.iter().filter(|field| !self.is_json && !self.is_optional(field));
                object["required"] = required.map(|field| &*field.name).collect();
                object
            }
        }
    }

    fn enum_schema(&self, variants: &[Variant]) -> Value {
        let (plain, others): (Vec<_>, Vec<_>) = variants.iter().partition(|variant| variant.fields.is_empty());
        let names: Vec<&str> = plain.iter().map(|variant| &*variant.name).collect();
        let plain = json!({"type": "string", "enum": names});
        if others.is_empty() {
            return plain;
        }
        let others = others.iter().map(|it| Components::object([(&*it.name, self.fields_schema(&it.fields))]));
        json!({"anyOf": (!names.is_empty()).then_some(plain).into_iter().chain(others).collect::<Value>()})
    }
}

fn tuple(schemas: Vec<Value>) -> Value {
    json!({"type": "array", "prefixItems": schemas, "minItems": schemas.len(), "maxItems": schemas.len()})
}

/// An integer beyond 2^53 is a string.
fn integer(is_signed: bool, bits: u32) -> Value {
    let unused = 64 - bits.clamp(8, 64);
    let (min, max) = if is_signed { (i64::MIN >> unused, u64::MAX >> (unused + 1)) } else { (0, u64::MAX >> unused) };
    let number = json!({"type": "integer", "minimum": min, "maximum": max});
    let digits = if is_signed { "^-?[0-9]+$" } else { "^[0-9]+$" };
    if bits <= 32 { number } else { json!({"anyOf": [number, {"type": "string", "pattern": digits}]}) }
}

/// Keys of other types have several spellings.
fn key_schema(form: &KeyForm) -> Value {
    match form {
        KeyForm::Unsigned(bytes) => integer(false, 8 * u32::from(*bytes)),
        KeyForm::Signed(bytes) => integer(true, 8 * u32::from(*bytes)),
        KeyForm::Bool => json!({"type": "boolean"}),
        KeyForm::Char | KeyForm::Text => json!({"type": "string"}),
        KeyForm::Fields(fields) if fields.len() == 1 => key_schema(&fields[0].1),
        _ => json!({}),
    }
}
