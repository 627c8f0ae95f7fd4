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
mod added;
mod difference;
mod fields;
mod meaning;
mod mode;
mod names;
mod parsed;
mod passes;
mod sample;
mod skipped;
mod tags;
mod tracer;
mod walk;

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

pub(crate) use self::added::Added;
pub(crate) use self::difference::{Change, Difference, FieldComparison, Member};
#[cfg(feature = "json")]
pub(crate) use self::meaning::AddressType;
pub(crate) use self::meaning::Meaning;
pub(crate) use self::mode::Mode;
pub(crate) use self::parsed::ParsedField;
pub(crate) use self::passes::{Traced, trace};
pub(crate) use self::tracer::Tracer;
use super::merge;

/// The leaf for a `serde_json::Value`, which reads any JSON as it was written.
const JSON_VALUE: &str = "json";
/// The leaf for any other type that lets the format choose. serde does not show what is inside: tagged and untagged enums, and
/// structs with `flatten`.
const UNTRACED: &str = "any";
/// The leaf for a name that decides how the values next to it are read. Only while tracing.
const IDENTIFIER: &str = "identifier";

/// The shape of a value type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    pub root: Form,
    pub types: Vec<TypeShape>,
}

/// The type of one value within the shape.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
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
    /// Not traced, because a hand-written `Deserialize` rejected all samples for an earlier value, such as an element of the
    /// same tuple.
    Unseen,
}

/// A struct or an enum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeShape {
    pub name: String,
    pub kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Struct(Vec<Field>),
    Enum(Vec<Variant>),
}

/// A field. In a tuple, the name is the position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    pub form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variant {
    pub name: String,
    pub fields: Vec<Field>,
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

    /// Returns the shape of each merged field, without its name.
    pub(crate) fn merged_parts(&self) -> Vec<Shape> {
        let is_merged = |form: &&Form| match form {
            Form::Type(id) => self.types.get(*id as usize).is_some_and(|it| merge::TYPE_NAMES.contains(&&*it.name)),
            _ => false,
        };
        let merged = self.types.iter().flat_map(|known| known.kind.forms()).filter(is_merged).cloned();
        merged.map(|root| Shape { root, types: self.types.clone() }.numbered().canonical()).collect()
    }

    pub(crate) fn has_text(&self) -> bool {
        self.types.iter().any(|known| &*known.name == merge::TEXT)
    }

    /// Numbers the types in the order of a walk from the root, and drops those that it does not reach.
    fn numbered(mut self) -> Shape {
        let mut order = Vec::new();
        self.root.number(&mut order);
        let mut types: Vec<TypeShape> = Vec::new();
        while let Some(&id) = order.get(types.len()) {
            let mut known = self.types[id as usize].clone();
            known.kind.forms_mut().into_iter().for_each(|form| form.number(&mut order));
            types.push(known);
        }
        Shape { root: self.root, types }
    }

    /// Returns the path of the first value whose type the shape does not show. A change of that type does not change the shape.
    pub(crate) fn untraced(&self) -> Option<Vec<&str>> {
        self.path_to(&|form| matches!(form, Form::Unseen | Form::OneOf(_)) || *form == Form::Leaf(UNTRACED.to_owned()))
    }

    /// Like [`untraced`](Self::untraced), without the values that let the format choose.
    pub(crate) fn hidden(&self) -> Option<Vec<&str>> {
        self.path_to(&|form| matches!(form, Form::Unseen | Form::OneOf(_)))
    }

    pub(crate) fn has_self_describing_value(&self) -> bool {
        self.path_to(&Form::is_self_describing).is_some()
    }

    /// Whether a value may contain a `HashMap` or a `HashSet`. serde shows the latter as a sequence. One of bytes does not count.
    pub(crate) fn may_have_random_order(&self) -> bool {
        let may_be_hashed = |form: &Form| match form {
            Form::Seq(element) => !matches!(&**element, Form::Leaf(name) if name == "u8"),
            Form::Map(..) | Form::OneOf(_) | Form::Unseen => true,
            other => other.is_self_describing(),
        };
        self.path_to(&may_be_hashed).is_some()
    }

    /// Returns the names of the fields and variants that lead to the first value for which `is_wanted` holds.
    fn path_to(&self, is_wanted: &dyn Fn(&Form) -> bool) -> Option<Vec<&str>> {
        let (mut visited, mut queue) = (vec![false; self.types.len()], VecDeque::from([(&self.root, Vec::new())]));
        while let Some((form, path)) = queue.pop_front() {
            if is_wanted(form) {
                return Some(path);
            }
            queue.extend(form.children().into_iter().map(|child| (child, path.clone())));
            if let Form::Type(id) = form
                && visited.get_mut(*id as usize).is_some_and(|visited| !std::mem::replace(visited, true))
            {
                for (variant, field) in self.types[*id as usize].kind.fields() {
                    // The only field of a newtype is not worth a name.
                    let name = Some(&*field.name).filter(|name| *name != "0");
                    queue.push_back((&field.form, path.iter().copied().chain(variant).chain(name).collect()));
                }
            }
        }
        None
    }

    /// Whether an enum with this name has exactly these variants.
    pub(crate) fn has_enum(&self, name: &str, variants: &[String]) -> bool {
        self.types.iter().filter(|known| known.name == name).any(|known| match &known.kind {
            Kind::Enum(known) => known.iter().map(|variant| &variant.name).eq(variants),
            Kind::Struct(_) => false,
        })
    }
}

impl Form {
    /// Whether only a self-describing format can store this value.
    pub(crate) fn is_self_describing(&self) -> bool {
        matches!(self, Form::Leaf(name) if name == JSON_VALUE || name == UNTRACED)
    }

    pub(crate) fn is_json_value(&self) -> bool {
        matches!(self, Form::Leaf(name) if name == JSON_VALUE)
    }

    /// Whether this form or one of its parts is wanted. The fields of named types do not count.
    pub(crate) fn has(&self, is_wanted: &dyn Fn(&Form) -> bool) -> bool {
        is_wanted(self) || self.children().into_iter().any(|child| child.has(is_wanted))
    }

    /// Assigns the final type numbers, and turns tuples of equal elements into arrays.
    fn number(&mut self, order: &mut Vec<u32>) {
        if let Form::Type(id) = self {
            let known = order.iter().position(|known| known == id);
            *id = known.unwrap_or_else(|| {
                order.push(*id);
                order.len() - 1
            }) as u32;
        }
        for child in self.children_mut() {
            child.number(order);
        }
        if let Form::Tuple(forms) = self
            && let [first, rest @ ..] = forms.as_slice()
            && !rest.is_empty()
            && rest.iter().all(|other| other == first)
        {
            *self = Form::Array(forms.len() as u64, Box::new(first.clone()));
        }
    }

    /// Merges the results of two passes for the same value.
    pub fn merge(&mut self, seen: Form) {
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
    /// Returns all fields, each with the name of its variant.
    pub(super) fn fields(&self) -> Vec<(Option<&str>, &Field)> {
        match self {
            Kind::Struct(fields) => fields.iter().map(|field| (None, field)).collect(),
            Kind::Enum(variants) => variants
                .iter()
                .flat_map(|variant| variant.fields.iter().map(|field| (Some(&*variant.name), field)))
                .collect(),
        }
    }

    /// Returns the fields of a struct, or those of the variant at this position.
    fn fields_of(&mut self, variant: usize) -> Option<&mut Vec<Field>> {
        match self {
            Kind::Struct(fields) => Some(fields),
            Kind::Enum(variants) => variants.get_mut(variant).map(|variant| &mut variant.fields),
        }
    }

    pub(crate) fn forms(&self) -> Vec<&Form> {
        self.fields().into_iter().map(|(_, field)| &field.form).collect()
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
