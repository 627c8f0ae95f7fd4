//! The type of a value as it appears in JSON. Forms, conditions and the order of fields all follow from it.

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::schema::{self, Encoding, Field, Form, Layout, Shape, VersionDescriptor, is_name, is_nullable, merged_type};

/// Structs and enums below this depth count as any JSON.
const DEPTH_MAX: usize = 8;
/// A struct or an enum is unfolded wherever it is used. After this many, the others count as any JSON.
const DECLARED_MAX: usize = 500;
/// A longer array counts as any JSON.
const ARRAY_ELEMENTS_MAX: u64 = 16;

pub(super) struct Type {
    /// For people, close to the name in Rust.
    pub(super) name: String,
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    Bool,
    Integer,
    Float,
    Text,
    /// Bytes, as a string in hex.
    Hex,
    Optional(Box<Type>),
    List(Box<Type>),
    /// An object with any names, and values of this type.
    Map(Box<Type>),
    Object(Vec<(String, Type)>),
    Tuple(Vec<Type>),
    /// The name of each variant, and its contents if it has fields.
    Enum(Vec<(String, Option<Type>)>),
    /// The schema does not show the type, or the type contains itself.
    Json,
}

pub(super) static UNKNOWN: Type = Type { name: String::new(), kind: Kind::Json };

impl Type {
    pub(super) fn of_record(version: &VersionDescriptor) -> Type {
        let is_json = version.encoding == Encoding::Json;
        Builder { shape: &version.shape, is_json, parents: Vec::new(), left: DECLARED_MAX }.build(&version.shape.root)
    }

    /// Returns the type inside an `Option`, or else this one.
    pub(super) fn required(&self) -> &Type {
        if let Kind::Optional(inner) = &self.kind { inner } else { self }
    }

    /// Returns the type of the elements of a list, or else the required type.
    pub(super) fn single(&self) -> &Type {
        if let Kind::List(element) = &self.required().kind { element.required() } else { self.required() }
    }

    /// Empty unless this is a struct with named fields.
    pub(super) fn fields(&self) -> &[(String, Type)] {
        if let Kind::Object(fields) = &self.required().kind { fields } else { &[] }
    }

    pub(super) fn member(&self, name: &str) -> &Type {
        let found = match &self.required().kind {
            Kind::Map(value) => Some(&**value),
            Kind::Enum(variants) => variants.iter().find(|(known, _)| known == name).and_then(|(_, of)| of.as_ref()),
            _ => self.fields().iter().find(|(known, _)| known == name).map(|(_, of)| of),
        };
        found.unwrap_or(&UNKNOWN)
    }

    pub(super) fn element(&self, position: usize) -> &Type {
        match &self.required().kind {
            Kind::List(element) => element,
            Kind::Tuple(elements) => elements.get(position).unwrap_or(&UNKNOWN),
            _ => &UNKNOWN,
        }
    }

    /// Returns the members of an object in their declared order. Those of another version follow.
    pub(super) fn members<'v>(&'v self, value: &'v Value) -> Vec<(&'v str, &'v Type, &'v Value)> {
        let Some(object) = value.as_object() else { return vec![("value", self, value)] };
        let mut members: Vec<_> = object.iter().map(|(name, value)| (&**name, self.member(name), value)).collect();
        members
            .sort_by_key(|(name, ..)| self.fields().iter().position(|(known, _)| known == name).unwrap_or(usize::MAX));
        members
    }

    /// Serializes a value with its fields in their declared order.
    pub(super) fn ordered<'v>(&'v self, value: &'v Value) -> impl Serialize {
        Ordered(self, value)
    }

    /// Returns a value to begin with: zero, empty, or the first variant.
    pub(super) fn blank(&self) -> Value {
        match &self.kind {
            Kind::Bool => false.into(),
            Kind::Integer | Kind::Float => 0.into(),
            Kind::Text | Kind::Hex => "".into(),
            Kind::Optional(_) | Kind::Json => Value::Null,
            Kind::List(_) => json!([]),
            Kind::Map(_) => json!({}),
            Kind::Object(fields) => fields.iter().map(|(name, of)| (name.clone(), of.blank())).collect(),
            Kind::Tuple(elements) => elements.iter().map(Type::blank).collect(),
            Kind::Enum(variants) => match variants.first() {
                Some((name, Some(contents))) => json!({ name: contents.blank() }),
                Some((name, None)) => name.as_str().into(),
                None => Value::Null,
            },
        }
    }
}

struct Ordered<'v>(&'v Type, &'v Value);

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Ordered(of, value) = *self;
        match value {
            Value::Object(_) => serializer
                .collect_map(of.members(value).into_iter().map(|(name, of, value)| (name, Ordered(of, value)))),
            Value::Array(elements) => {
                serializer.collect_seq(elements.iter().enumerate().map(|(at, value)| Ordered(of.element(at), value)))
            }
            _ => value.serialize(serializer),
        }
    }
}

struct Builder<'s> {
    shape: &'s Shape,
    /// Whether the record appears as serde_json writes it.
    is_json: bool,
    /// The structs and enums that contain the current value.
    parents: Vec<u32>,
    left: usize,
}

fn named(name: impl Into<String>, kind: Kind) -> Type {
    Type { name: name.into(), kind }
}

fn tuple(elements: Vec<Type>) -> Type {
    let names: Vec<_> = elements.iter().map(|element| &*element.name).collect();
    named(format!("({})", names.join(", ")), Kind::Tuple(elements))
}

impl Builder<'_> {
    fn build(&mut self, form: &Form) -> Type {
        let (types, bytes) = (&self.shape.types, if self.is_json { Kind::Json } else { Kind::Hex });
        let is_byte = |form: &Form| matches!(form, Form::Leaf(name) if name == "u8");
        match form {
            Form::Leaf(name) => match name.as_str() {
                "bool" => named(name, Kind::Bool),
                "f32" | "f64" => named(name, Kind::Float),
                "char" => named(name, Kind::Text),
                "string" => named("String", Kind::Text),
                "bytes" => named(name, bytes),
                "unit" => named("()", Kind::Json),
                _ if name.starts_with(['i', 'u']) => named(name, Kind::Integer),
                _ => named("JSON", Kind::Json),
            },
            Form::Option(some) => {
                let inner = self.build(some);
                let name = format!("Option<{}>", inner.name);
                named(name, if is_nullable(types, some) { Kind::Json } else { Kind::Optional(inner.into()) })
            }
            Form::Seq(element) if is_byte(element) => named("bytes", bytes),
            Form::Array(length, element) if is_byte(element) => named(format!("[u8; {length}]"), bytes),
            Form::Seq(element) => {
                let element = self.build(element);
                named(format!("List<{}>", element.name), Kind::List(element.into()))
            }
            Form::Array(length, element) => {
                let name = format!("[{}; {length}]", self.build(element).name);
                if *length > ARRAY_ELEMENTS_MAX {
                    return named(name, Kind::Json);
                }
                named(name, Kind::Tuple((0..*length).map(|_| self.build(element)).collect()))
            }
            Form::Tuple(elements) => tuple(elements.iter().map(|element| self.build(element)).collect()),
            Form::Map(key, value) => {
                let is_object = self.is_json || is_name(types, key);
                let (key, value) = (self.build(key), self.build(value));
                let name = format!("Map<{}, {}>", key.name, value.name);
                named(
                    name,
                    if is_object { Kind::Map(value.into()) } else { Kind::List(tuple(vec![key, value]).into()) },
                )
            }
            Form::Type(id) => self.declared(*id, form),
            Form::OneOf(_) | Form::Unseen => named("JSON", Kind::Json),
        }
    }

    fn declared(&mut self, id: u32, form: &Form) -> Type {
        let types = &self.shape.types;
        let Some(known) = types.get(id as usize) else { return named("JSON", Kind::Json) };
        if self.parents.contains(&id) || self.parents.len() == DEPTH_MAX || self.left == 0 {
            return named(&known.name, Kind::Json);
        }
        self.left -= 1;
        self.parents.push(id);
        let kind = match (merged_type(types, form), &known.kind) {
            // The other parts are the changes, which JSON does not show.
            (Some((_, [value, ..])), _) => self.build(&value.form).kind,
            (_, schema::Kind::Struct(fields)) if fields.is_empty() && self.is_json => Kind::Json,
            (_, schema::Kind::Struct(fields)) => self.contents(fields).kind,
            (_, schema::Kind::Enum(variants)) => {
                let variants = variants.iter().map(|variant| {
                    (variant.name.clone(), (!variant.fields.is_empty()).then(|| self.contents(&variant.fields)))
                });
                Kind::Enum(variants.collect())
            }
        };
        self.parents.pop();
        match (known.name.strip_prefix("netabase::"), &kind) {
            (Some(merged), Kind::List(element)) => named(format!("{merged}<{}>", element.name), kind),
            (merged, _) => named(merged.unwrap_or(&known.name), kind),
        }
    }

    fn contents(&mut self, fields: &[Field]) -> Type {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.build(&field.form),
            (Layout::Array, _) => tuple(fields.iter().map(|field| self.build(&field.form)).collect()),
            _ => {
                let fields = fields.iter().map(|field| (field.name.clone(), self.build(&field.form)));
                named("", Kind::Object(fields.collect()))
            }
        }
    }
}
