//! The types of the values in a record, as far as a tool needs them to read and write files.

use super::layout::{Layout, is_name, is_nullable, merged_type};
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::merge;
use crate::schema::shape::{Field, Form, Kind};

/// A type that is used in several places is unfolded in each, so their number needs a limit.
const TYPES_MAX: usize = 100_000;
const DEPTH_MAX: usize = 16;

/// What a record, or a value in it, is in JSON. Returned by [`JsonRecords::value_type`](crate::JsonRecords::value_type).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueType {
    /// `true` or `false`.
    Bool,
    /// An integer, or a string with its digits.
    Integer,
    /// A number, or one of the strings `NaN`, `inf` and `-inf`.
    Float,
    /// A string: also bytes in hex, and types that are written as text, such as dates.
    Text,
    /// One of these names, of an enum without fields.
    Variant(Vec<String>),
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
    /// Any other value, such as an enum with fields, a struct inside itself, or `serde_json::Value`.
    Other,
}

impl VersionDescriptor {
    pub(crate) fn value_type(&self) -> ValueType {
        Unfolding { version: self, left: TYPES_MAX, open: Vec::new() }.form(&self.shape.root)
    }
}

struct Unfolding<'v> {
    version: &'v VersionDescriptor,
    left: usize,
    /// The structs that contain the current value.
    open: Vec<u32>,
}

impl Unfolding<'_> {
    fn form(&mut self, form: &Form) -> ValueType {
        let (types, is_bincode) = (&self.version.shape.types, self.version.encoding == Encoding::Bincode);
        let Some(left) = self.left.checked_sub(1) else { return ValueType::Other };
        self.left = left;
        match form {
            Form::Leaf(name) => match name.as_str() {
                "bool" => ValueType::Bool,
                "f32" | "f64" => ValueType::Float,
                "i8" | "i16" | "i32" | "i64" | "i128" | "u8" | "u16" | "u32" | "u64" | "u128" => ValueType::Integer,
                "string" | "char" => ValueType::Text,
                "bytes" if is_bincode => ValueType::Text,
                _ => ValueType::Other,
            },
            Form::Option(inner) if is_nullable(types, inner) => ValueType::Option(ValueType::Other.into()),
            Form::Option(inner) => ValueType::Option(self.form(inner).into()),
            Form::Seq(inner) | Form::Array(_, inner) if is_bincode && **inner == Form::Leaf("u8".into()) => {
                ValueType::Text
            }
            Form::Seq(inner) | Form::Array(_, inner) => ValueType::List(self.form(inner).into()),
            Form::Tuple(forms) => ValueType::Tuple(forms.iter().map(|form| self.form(form)).collect()),
            Form::Map(key, value) if is_name(types, key) => ValueType::Map(self.form(value).into()),
            Form::Type(id) => match (merged_type(types, form), types.get(*id as usize).map(|known| &known.kind)) {
                (Some((merge::COUNTER, _)), _) => ValueType::Integer,
                (Some((merge::TEXT, _)), _) => ValueType::Text,
                (None, Some(Kind::Struct(fields))) => self.structure(*id, fields),
                (None, Some(Kind::Enum(all))) if all.iter().all(|variant| variant.fields.is_empty()) => {
                    ValueType::Variant(all.iter().map(|variant| variant.name.clone()).collect())
                }
                _ => ValueType::Other,
            },
            Form::Map(..) | Form::OneOf(_) | Form::Unseen => ValueType::Other,
        }
    }

    fn structure(&mut self, id: u32, fields: &[Field]) -> ValueType {
        if self.open.contains(&id) || self.open.len() == DEPTH_MAX {
            return ValueType::Other;
        }
        self.open.push(id);
        let unfolded = match (Layout::of(fields), fields) {
            (Layout::Inner, [field]) => self.form(&field.form),
            (Layout::Array, _) => ValueType::Tuple(fields.iter().map(|field| self.form(&field.form)).collect()),
            _ => ValueType::Struct(fields.iter().map(|field| (field.name.clone(), self.form(&field.form))).collect()),
        };
        self.open.pop();
        unfolded
    }
}
