//! The type of a value as it appears in JSON. Imports, forms, conditions and the order of fields all follow from it.

use serde::{Serialize, Serializer};
use serde_json::Value;

use super::layout::{Layout, is_name, is_nullable, merged_type};
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::shape::{Field, Form, Kind};

/// A struct, an enum or an array is unfolded wherever it is used. Those beyond these limits count as any JSON.
const FOR_FILES: Detail = Detail { depth_max: 16, types_max: 10_000, has_names: false };
const FOR_PAGES: Detail = Detail { depth_max: 8, types_max: 500, has_names: true };
const ARRAY_ELEMENTS_MAX: u64 = 16;

/// What a record, or a value in it, is in JSON. Returned by `JsonRecords::value_type`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueType {
    /// `true` or `false`.
    Bool,
    /// An integer, or a string with its digits.
    Integer,
    /// A number, or one of the strings `NaN`, `inf` and `-inf`.
    Float,
    /// A string: also types that are written as text, such as dates.
    Text,
    /// Bytes, as a string in hex.
    Hex,
    /// The name of each variant, and its contents if it has fields.
    Enum(Vec<(String, Option<ValueType>)>),
    /// `null`, or a value of this type.
    Option(Box<ValueType>),
    /// An array of any length.
    List(Box<ValueType>),
    /// An array with one value of each type.
    Tuple(Vec<ValueType>),
    /// An object with any names.
    Map(Box<ValueType>),
    /// An object with these fields, in their order in Rust.
    Struct(Vec<(String, ValueType)>),
    /// Any other value, such as a struct inside itself, an array of more than 16 elements, or `serde_json::Value`.
    Other,
    /// A type with its name for people. Only the console's types have names.
    #[doc(hidden)]
    Named(String, Box<ValueType>),
}

impl ValueType {
    /// Serializes a value of this type with its fields in their declared order.
    pub fn ordered<'v>(&'v self, value: &'v Value) -> impl Serialize {
        Ordered(self, value)
    }
}

/// The methods of [`ValueType`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait ValueTypeInternal: Sized {
    /// Returns a name that is close to that in Rust.
    fn name(&self) -> &str;

    /// Returns this type without its name.
    fn kind(&self) -> &ValueType;

    /// Returns the kind of the type inside an `Option`, or else of this one.
    fn required(&self) -> &ValueType;

    /// Empty unless this is a struct with named fields.
    fn fields(&self) -> &[(String, ValueType)];

    fn member(&self, name: &str) -> &ValueType;

    fn element(&self, position: usize) -> &ValueType;

    /// Returns the members of an object in their declared order. Those of another version follow.
    fn members<'v>(&'v self, value: &'v Value) -> Vec<(&'v str, &'v ValueType, &'v Value)>;

    /// Returns the type of the elements of a list, or else the required type.
    fn single(&self) -> &ValueType;

    /// Returns a value to begin with: zero, empty, or the first variant.
    fn blank(&self) -> Value;
}

impl ValueTypeInternal for ValueType {
    fn name(&self) -> &str {
        if let ValueType::Named(name, _) = self { name } else { "" }
    }

    fn kind(&self) -> &ValueType {
        if let ValueType::Named(_, kind) = self { kind } else { self }
    }

    fn required(&self) -> &ValueType {
        if let ValueType::Option(inner) = self.kind() { inner.kind() } else { self.kind() }
    }

    fn fields(&self) -> &[(String, ValueType)] {
        if let ValueType::Struct(fields) = self.required() { fields } else { &[] }
    }

    fn member(&self, name: &str) -> &ValueType {
        let found = match self.required() {
            ValueType::Map(value) => Some(&**value),
            ValueType::Enum(variants) => {
                variants.iter().find(|(known, _)| known == name).and_then(|(_, of)| of.as_ref())
            }
            _ => self.fields().iter().find(|(known, _)| known == name).map(|(_, of)| of),
        };
        found.unwrap_or(&ValueType::Other)
    }

    fn element(&self, position: usize) -> &ValueType {
        match self.required() {
            ValueType::List(element) => element,
            ValueType::Tuple(elements) => elements.get(position).unwrap_or(&ValueType::Other),
            _ => &ValueType::Other,
        }
    }

    fn members<'v>(&'v self, value: &'v Value) -> Vec<(&'v str, &'v ValueType, &'v Value)> {
        let Some(object) = value.as_object() else { return vec![("value", self, value)] };
        let mut members: Vec<_> = object.iter().map(|(name, value)| (&**name, self.member(name), value)).collect();
        members
            .sort_by_key(|(name, ..)| self.fields().iter().position(|(known, _)| known == name).unwrap_or(usize::MAX));
        members
    }

    fn single(&self) -> &ValueType {
        if let ValueType::List(element) = self.required() { element.required() } else { self.required() }
    }

    fn blank(&self) -> Value {
        match self.kind() {
            ValueType::Bool => false.into(),
            ValueType::Integer | ValueType::Float => 0.into(),
            ValueType::Text | ValueType::Hex => "".into(),
            ValueType::Option(_) | ValueType::Other | ValueType::Named(..) => Value::Null,
            ValueType::List(_) => serde_json::json!([]),
            ValueType::Map(_) => serde_json::json!({}),
            ValueType::Struct(fields) => fields.iter().map(|(name, of)| (name.clone(), of.blank())).collect(),
            ValueType::Tuple(elements) => elements.iter().map(ValueType::blank).collect(),
            ValueType::Enum(variants) => match variants.first() {
                Some((name, Some(contents))) => serde_json::json!({ name: contents.blank() }),
                Some((name, None)) => name.as_str().into(),
                None => Value::Null,
            },
        }
    }
}

struct Ordered<'v>(&'v ValueType, &'v Value);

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

impl VersionDescriptor {
    pub fn value_type(&self) -> ValueType {
        self.unfold(FOR_FILES)
    }

    pub fn named_type(&self) -> ValueType {
        self.unfold(FOR_PAGES)
    }

    fn unfold(&self, detail: Detail) -> ValueType {
        Builder { version: self, left: detail.types_max, detail, parents: Vec::new() }.build(&self.shape.root)
    }
}

struct Detail {
    depth_max: usize,
    types_max: usize,
    has_names: bool,
}

struct Builder<'v> {
    version: &'v VersionDescriptor,
    detail: Detail,
    /// The structs and enums that contain the current value.
    parents: Vec<u32>,
    left: usize,
}

impl Builder<'_> {
    fn build(&mut self, form: &Form) -> ValueType {
        let (types, is_json) = (&self.version.shape.types, self.version.encoding == Encoding::Json);
        let bytes = if is_json { ValueType::Other } else { ValueType::Hex };
        let is_byte = |form: &Form| matches!(form, Form::Leaf(name) if name == "u8");
        match form {
            Form::Leaf(name) => match name.as_str() {
                "bool" => self.named(name, ValueType::Bool),
                "f32" | "f64" => self.named(name, ValueType::Float),
                "char" => self.named(name, ValueType::Text),
                "string" => self.named("String", ValueType::Text),
                "bytes" => self.named(name, bytes),
                "unit" => self.named("()", ValueType::Other),
                _ if name.starts_with(['i', 'u']) => self.named(name, ValueType::Integer),
                _ => self.named("JSON", ValueType::Other),
            },
            Form::Option(some) => {
                let inner = self.build(some);
                let name = format!("Option<{}>", inner.name());
                self.named(
                    name,
                    if is_nullable(types, some) { ValueType::Other } else { ValueType::Option(inner.into()) },
                )
            }
            Form::Seq(element) if is_byte(element) => self.named("bytes", bytes),
            Form::Array(length, element) if is_byte(element) => self.named(format!("[u8; {length}]"), bytes),
            Form::Seq(element) => {
                let element = self.build(element);
                self.named(format!("List<{}>", element.name()), ValueType::List(element.into()))
            }
            Form::Array(length, element) => {
                let name = format!("[{}; {length}]", self.build(element).name());
                if *length > ARRAY_ELEMENTS_MAX || self.left == 0 {
                    return self.named(name, ValueType::Other);
                }
                self.left -= 1;
                let elements = (0..*length).map(|_| self.build(element)).collect();
                self.named(name, ValueType::Tuple(elements))
            }
            Form::Tuple(elements) => self.tuple(elements),
            Form::Map(key, value) => {
                let is_object = is_json || is_name(types, key);
                let (key, value) = (self.build(key), self.build(value));
                let names = format!("{}, {}", key.name(), value.name());
                let kind = if is_object {
                    ValueType::Map(value.into())
                } else {
                    ValueType::List(self.named(format!("({names})"), ValueType::Tuple(vec![key, value])).into())
                };
                self.named(format!("Map<{names}>"), kind)
            }
            Form::Type(id) => self.declared(*id, form),
            Form::OneOf(_) | Form::Unseen => self.named("JSON", ValueType::Other),
        }
    }

    fn declared(&mut self, id: u32, form: &Form) -> ValueType {
        let types = &self.version.shape.types;
        let Some(known) = types.get(id as usize) else { return self.named("JSON", ValueType::Other) };
        if self.parents.contains(&id) || self.parents.len() == self.detail.depth_max || self.left == 0 {
            return self.named(&known.name, ValueType::Other);
        }
        self.left -= 1;
        self.parents.push(id);
        let inner = match (merged_type(types, form), &known.kind) {
            // The other parts are the changes, which JSON does not show.
            (Some((_, [value, ..])), _) => self.build(&value.form),
            (_, Kind::Struct(fields)) if fields.is_empty() && self.version.encoding == Encoding::Json => {
                ValueType::Other
            }
            (_, Kind::Struct(fields)) => self.contents(fields),
            (_, Kind::Enum(variants)) => {
                let variants = variants.iter().map(|variant| {
                    (variant.name.clone(), (!variant.fields.is_empty()).then(|| self.contents(&variant.fields)))
                });
                ValueType::Enum(variants.collect())
            }
        };
        self.parents.pop();
        let kind = if let ValueType::Named(_, kind) = inner { *kind } else { inner };
        match (known.name.strip_prefix("netabase::"), &kind) {
            (Some(merged), ValueType::List(element)) => self.named(format!("{merged}<{}>", element.name()), kind),
            (merged, _) => self.named(merged.unwrap_or(&known.name), kind),
        }
    }

    fn contents(&mut self, fields: &[Field]) -> ValueType {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.build(&field.form),
            (Layout::Array, _) => self.tuple(fields.iter().map(|field| &field.form)),
            _ => ValueType::Struct(fields.iter().map(|field| (field.name.clone(), self.build(&field.form))).collect()),
        }
    }

    fn tuple<'f>(&mut self, forms: impl IntoIterator<Item = &'f Form>) -> ValueType {
        let elements: Vec<_> = forms.into_iter().map(|form| self.build(form)).collect();
        let names: Vec<_> = elements.iter().map(ValueType::name).collect();
        self.named(format!("({})", names.join(", ")), ValueType::Tuple(elements))
    }

    fn named(&self, name: impl Into<String>, kind: ValueType) -> ValueType {
        if self.detail.has_names { ValueType::Named(name.into(), kind.into()) } else { kind }
    }
}
