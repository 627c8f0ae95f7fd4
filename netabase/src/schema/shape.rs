//! The shape of a value type, down to its primitive fields, as serde deserializes it. Data stored with another shape
//! cannot be decoded reliably.
//!
//! Structs and enums are numbered in the order in which a walk from the root reaches them. So recursive types have
//! finite shapes, and equal types have equal shapes. The names and the order of fields and variants are part of the
//! shape; the names of types are not.
//!
//! The shape must follow from `Deserialize` alone. `schemars` needs a derive on every nested type, and
//! `serde-reflection` a separate call for every nested enum, so neither is used.

mod access;
mod difference;
mod sample;
mod skipped;
mod tracer;
mod walk;

use serde::{Deserialize, Serialize};

pub(crate) use self::tracer::trace;
use super::merge;

/// The shape of a value type.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    pub(crate) root: Form,
    pub(crate) types: Vec<TypeShape>,
}

/// The type of one value within the shape.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Form {
    /// A primitive, by serde's name: `u64`, `string`, `bytes`, `unit` and so on.
    Leaf(String),
    Option(Box<Form>),
    Seq(Box<Form>),
    Map(Box<Form>, Box<Form>),
    Array(u64, Box<Form>),
    Tuple(Vec<Form>),
    /// A struct or enum, as an index into [`Shape::types`].
    Type(u32),
    /// One of these, depending on an earlier value. Only with a hand-written `Deserialize`.
    OneOf(Vec<Form>),
    /// Not traced, because a hand-written `Deserialize` rejected all samples for an earlier value.
    Unseen,
}

/// A struct or an enum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TypeShape {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Struct(Vec<Field>),
    Enum(Vec<Variant>),
}

/// A field. In a tuple, the name is the position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Variant {
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
}

impl Shape {
    /// Returns the shape without type names. Only those of merged types affect the stored bytes.
    pub(crate) fn canonical(&self) -> Shape {
        let mut shape = self.clone();
        for kind in shape.types.iter_mut().filter(|kind| !merge::TYPE_NAMES.contains(&&*kind.name)) {
            kind.name.clear();
        }
        shape
    }
}

impl Form {
    /// Merges the results of two passes for the same value.
    pub(crate) fn merge(&mut self, seen: Form) {
        match (&mut *self, seen) {
            (_, Form::Unseen) => {}
            (Form::Unseen, seen) => *self = seen,
            (Form::Option(a), Form::Option(b)) | (Form::Seq(a), Form::Seq(b)) => a.merge(*b),
            (Form::Tuple(a), Form::Tuple(b)) if a.len() == b.len() => {
                for (a, b) in a.iter_mut().zip(b) {
                    a.merge(b);
                }
            }
            (Form::Map(a, b), Form::Map(c, d)) => {
                a.merge(*c);
                b.merge(*d);
            }
            (Form::OneOf(forms), seen) if !forms.contains(&seen) => forms.push(seen),
            (Form::OneOf(_), _) => {}
            (same, seen) if *same == seen => {}
            (other, seen) => {
                let first = std::mem::replace(other, Form::Unseen);
                *other = Form::OneOf(vec![first, seen]);
            }
        }
    }

    pub(crate) fn children(&self) -> Vec<&Form> {
        match self {
            Form::Option(a) | Form::Seq(a) | Form::Array(_, a) => vec![a],
            Form::Map(a, b) => vec![a, b],
            Form::Tuple(forms) | Form::OneOf(forms) => forms.iter().collect(),
            Form::Leaf(_) | Form::Type(_) | Form::Unseen => vec![],
        }
    }

    pub(crate) fn children_mut(&mut self) -> Vec<&mut Form> {
        match self {
            Form::Option(a) | Form::Seq(a) | Form::Array(_, a) => vec![a],
            Form::Map(a, b) => vec![a, b],
            Form::Tuple(forms) | Form::OneOf(forms) => forms.iter_mut().collect(),
            Form::Leaf(_) | Form::Type(_) | Form::Unseen => vec![],
        }
    }
}

impl Kind {
    pub(crate) fn forms(&self) -> Vec<&Form> {
        match self {
            Kind::Struct(fields) => fields.iter().map(|field| &field.form).collect(),
            Kind::Enum(variants) => {
                variants.iter().flat_map(|variant| &variant.fields).map(|field| &field.form).collect()
            }
        }
    }

    pub(crate) fn forms_mut(&mut self) -> Vec<&mut Form> {
        match self {
            Kind::Struct(fields) => fields.iter_mut().map(|field| &mut field.form).collect(),
            Kind::Enum(variants) => {
                variants.iter_mut().flat_map(|variant| &mut variant.fields).map(|field| &mut field.form).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests;
