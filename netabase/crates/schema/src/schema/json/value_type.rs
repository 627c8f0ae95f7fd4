//! The type of a value as it appears in JSON. Imports, forms, conditions and the order of fields all follow from it.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// What a record, or a value in it, is in JSON. Returned by `JsonRecords::field_types`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueType {
    /// `true` or `false`.
    Bool,
    /// An integer, or a string with its digits.
    Integer,
    /// A number, or one of the strings `NaN`, `inf` and `-inf`.
    Float,
    /// A string: also other types that are written as text.
    Text,
    /// Bytes, as a string in hex.
    Hex,
    /// A decimal number as a string, which keeps all of its digits.
    Decimal,
    /// A string such as `2026-01-31`.
    Date,
    /// A string with a date and a time, without a zone.
    LocalTime,
    /// A string with a date, a time and an offset.
    Instant,
    /// A UUID as a string, with dashes.
    Uuid,
    /// An IP address or a socket address as a string.
    Address,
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
            ValueType::Text
            | ValueType::Hex
            | ValueType::Decimal
            | ValueType::Date
            | ValueType::LocalTime
            | ValueType::Instant
            | ValueType::Uuid
            | ValueType::Address => "".into(),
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
