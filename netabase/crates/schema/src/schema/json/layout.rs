//! The rules that reading, writing and the TypeScript types share.

use crate::schema::merge;
use crate::schema::shape::{Field, Form, Kind, TypeShape};

/// The maximum nesting depth, as for typed values.
pub(super) const DEPTH_MAX: u32 = 128;

/// The largest integer up to which JavaScript represents all integers.
pub(super) const SAFE_INTEGER_MAX: u128 = (1 << 53) - 1;

/// How a struct or a variant with these fields appears in JSON.
pub(crate) enum Layout {
    /// A single unnamed field: its value.
    Inner,
    Array,
    Object,
}

impl Layout {
    pub(crate) fn of(fields: &[Field]) -> Layout {
        let is_unnamed = fields.iter().enumerate().all(|(position, field)| field.name == position.to_string());
        match fields {
            [] => Layout::Object,
            [_] if is_unnamed => Layout::Inner,
            _ if is_unnamed => Layout::Array,
            _ => Layout::Object,
        }
    }
}

/// Whether a value of this form can be `null`.
pub(crate) fn is_nullable(types: &[TypeShape], form: &Form) -> bool {
    let mut form = form;
    // Each newtype leads to another type, or to itself.
    for _ in 0..=types.len() {
        match form {
            Form::Option(_) | Form::OneOf(_) | Form::Unseen => return true,
            Form::Leaf(name) => return name == "unit",
            Form::Type(id) => match types.get(*id as usize).map(|known| &known.kind) {
                Some(Kind::Struct(fields)) if matches!(Layout::of(fields), Layout::Inner) => form = &fields[0].form,
                _ => return false,
            },
            Form::Seq(_) | Form::Map(..) | Form::Array(..) | Form::Tuple(_) => return false,
        }
    }
    true
}

/// Whether a map with such keys is an object in JSON.
pub(crate) fn is_name(types: &[TypeShape], form: &Form) -> bool {
    let mut form = form;
    for _ in 0..=types.len() {
        match form {
            Form::Leaf(name) => return !["bool", "f32", "f64", "unit"].contains(&name.as_str()),
            Form::Type(id) => match types.get(*id as usize).map(|known| &known.kind) {
                Some(Kind::Enum(variants)) => return variants.iter().all(|variant| variant.fields.is_empty()),
                Some(Kind::Struct(fields)) if matches!(Layout::of(fields), Layout::Inner) => form = &fields[0].form,
                _ => return false,
            },
            _ => return false,
        }
    }
    false
}

/// Returns the name and the parts of a merged type.
pub(crate) fn merged_type<'t>(types: &'t [TypeShape], form: &Form) -> Option<(&'t str, &'t [Field])> {
    let Form::Type(id) = form else { return None };
    match types.get(*id as usize)? {
        TypeShape { name, kind: Kind::Struct(parts) } if merge::TYPE_NAMES.contains(&&**name) => Some((name, parts)),
        _ => None,
    }
}
