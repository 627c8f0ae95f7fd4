//! Decides how each part of a stored shape appears in JSON.
//!
//! The descriptor may come from a peer or a damaged file, so nothing here relies on it being valid.

use std::collections::{BTreeMap, BTreeSet};

use super::shape::{Integer, JsonShape, Member, Merged, MergedKind, NamedType, Node, Object, Variant};
use crate::schema::codec::Encoding;
use crate::schema::descriptor::VersionDescriptor;
use crate::schema::merge;
use crate::schema::shape::{Field, Form, Kind, Meaning, TypeShape};

pub(super) fn build(version: &VersionDescriptor, is_readable: bool) -> JsonShape {
    let notes = &version.for_tools.fields;
    let mut builder = Builder {
        types: &version.shape.types,
        meanings: notes.meanings.iter().map(|(place, form)| (*place, form)).collect(),
        required: notes.required.iter().copied().collect(),
        skipped: notes.skipped.iter().copied().collect(),
        with_more_fields: &notes.with_more_fields,
        is_readable,
        is_json: version.encoding == Encoding::Json,
        is_in_merged: false,
        reached: Vec::new(),
    };

    let root = builder.node(&version.shape.root, None);
    let mut types = BTreeMap::new();
    while let Some((id, is_json)) = builder.reached.pop() {
        builder.is_json = is_json;
        types.entry(id).or_insert_with(|| builder.named_type(id));
    }
    JsonShape { root, types }
}

struct Builder<'b> {
    types: &'b [TypeShape],
    meanings: BTreeMap<(u32, u32), &'b Form>,
    required: BTreeSet<(u32, u32)>,
    skipped: BTreeSet<(u32, u32)>,
    with_more_fields: &'b [u32],
    is_readable: bool,
    /// Whether the current value is stored as serde_json writes it.
    is_json: bool,
    is_in_merged: bool,
    /// The named types that nodes refer to, each with the `is_json` of that node.
    reached: Vec<(u32, bool)>,
}

impl Builder<'_> {
    /// `described` is the form of the same value with the names of meanings.
    fn node(&mut self, form: &Form, described: Option<&Form>) -> Node {
        if let Some(meaning) = described.and_then(Meaning::of) {
            let stored = self.node(form, None);
            // A type may have been given another serialization by hand.
            if can_store(&stored, meaning) {
                let is_text = self.is_readable || matches!(stored, Node::Text | Node::Any);
                return Node::Meant { meaning, stored: stored.into(), is_text };
            }
        }

        let inner = |position: usize| match described? {
            Form::Array(_, element) => Some(&**element),
            described => described.children().get(position).copied(),
        };
        let is_hex = !self.is_json;
        match form {
            // The elements of a `Set` cannot embed JSON.
            form if form.is_self_describing() && self.is_in_merged => Node::Untraced,
            form if form.is_self_describing() => Node::Any,
            Form::Leaf(name) => self.leaf(name),
            Form::Option(some) => {
                let is_wrapped = !self.is_json && self.is_nullable(some);
                Node::Option { some: self.node(some, inner(0)).into(), is_wrapped }
            }
            Form::Seq(element) if is_byte(element) => Node::Bytes { length: None, is_hex },
            Form::Array(length, element) if is_byte(element) => Node::Bytes { length: Some(*length), is_hex },
            Form::Seq(element) => Node::List(self.node(element, inner(0)).into()),
            Form::Array(length, element) => match described {
                // The shape takes `(String, Date)` for an array of two strings.
                Some(Form::Tuple(forms)) if forms.len() as u64 == *length => {
                    Node::Tuple(forms.iter().map(|described| self.node(element, Some(described))).collect())
                }
                _ => Node::Array(*length, self.node(element, inner(0)).into()),
            },
            Form::Tuple(forms) => {
                Node::Tuple(forms.iter().enumerate().map(|(at, form)| self.node(form, inner(at))).collect())
            }
            Form::Map(key_form, value) => {
                let key = self.node(key_form, inner(0));
                let is_object =
                    self.is_json || self.is_name(key_form) || matches!(key, Node::Meant { is_text: true, .. });
                Node::Map { key: key.into(), value: self.node(value, inner(1)).into(), is_object }
            }
            Form::Type(id) => self.reference(*id, described),
            Form::OneOf(_) | Form::Unseen => Node::Untraced,
        }
    }

    fn leaf(&self, name: &str) -> Node {
        let integer = |is_signed| Node::Integer(Integer { is_signed, bits: name[1..].parse().unwrap_or_default() });
        match name {
            "unit" => Node::Null,
            "bool" => Node::Bool,
            "i8" | "i16" | "i32" | "i64" | "i128" => integer(true),
            "u8" | "u16" | "u32" | "u64" | "u128" => integer(false),
            "f32" => Node::Float { bits: 32, has_words: !self.is_json },
            "f64" => Node::Float { bits: 64, has_words: !self.is_json },
            "char" => Node::Char,
            "string" => Node::Text,
            "bytes" => Node::Bytes { length: None, is_hex: !self.is_json },
            _ => Node::Untraced,
        }
    }

    fn reference(&mut self, id: u32, described: Option<&Form>) -> Node {
        let Some(known) = self.types.get(id as usize) else { return Node::Untraced };
        if !merge::TYPE_NAMES.contains(&&*known.name) {
            self.reached.push((id, self.is_json));
            return Node::Named(id);
        }

        let parts = known.kind.forms();
        let Some((value, changes)) = parts.split_first().filter(|_| !self.is_in_merged) else { return Node::Untraced };
        let kind = match &*known.name {
            merge::COUNTER => MergedKind::Counter,
            merge::TEXT => MergedKind::Text,
            _ => MergedKind::Set,
        };

        let was_json = std::mem::replace(&mut self.is_json, false);
        self.is_in_merged = true;
        let value = self.node(value, described).into();
        let changes = changes.iter().map(|form| self.node(form, None)).collect();
        self.is_json = was_json;
        self.is_in_merged = false;
        Node::Merged(Merged { kind, value, changes })
    }

    fn named_type(&mut self, id: u32) -> NamedType {
        let known = &self.types[id as usize];
        let node = match &known.kind {
            Kind::Struct(fields) => self.fields(id, None, fields, 0),
            Kind::Enum(variants) => {
                let mut first = 0;
                let variants = variants.iter().map(|variant| {
                    let has_fields = !variant.fields.is_empty();
                    let contents = has_fields.then(|| self.fields(id, Some(&variant.name), &variant.fields, first));
                    first += variant.fields.len() as u32;
                    Variant { name: variant.name.clone(), contents }
                });
                Node::Enum(variants.collect())
            }
        };
        NamedType { name: known.name.clone(), node }
    }

    /// `first` is the position of the first field among those of all variants.
    fn fields(&mut self, id: u32, variant: Option<&str>, fields: &[Field], first: u32) -> Node {
        let mut members = Vec::new();
        for (field, position) in fields.iter().zip(first..) {
            let place = (id, position);
            let node = self.node(&field.form, self.meanings.get(&place).copied());
            let is_required = match node {
                Node::Option { .. } | Node::Merged(_) => false,
                _ => !self.is_json || self.required.contains(&place),
            };
            members.push(Member {
                name: field.name.clone(),
                node,
                is_required,
                is_skipped: self.skipped.contains(&place),
            });
        }

        if newtype_form(fields).is_some() {
            return Node::Newtype(members.remove(0).node.into());
        }
        if are_unnamed(fields) {
            return Node::Tuple(members.into_iter().map(|member| member.node).collect());
        }
        let owner = &self.types[id as usize].name;
        Node::Object(Object {
            owner: owner.clone(),
            variant: variant.map(str::to_owned),
            members,
            has_namesake: self.has_namesake(owner),
            has_more: self.with_more_fields.contains(&id),
        })
    }

    fn has_namesake(&self, name: &str) -> bool {
        let namesakes = self.types.iter().filter(|known| known.name == name);
        let mut members =
            namesakes.map(|known| known.kind.fields().into_iter().map(|(variant, field)| (variant, &field.name)));
        members.next().is_some_and(|first| members.any(|other| !other.eq(first.clone())))
    }

    /// Returns the form inside any newtypes. `None` if one of them contains itself.
    fn inside_newtypes<'f>(&'f self, mut form: &'f Form) -> Option<&'f Form> {
        for _ in 0..=self.types.len() {
            let Some(Kind::Struct(fields)) = self.kind(form) else { return Some(form) };
            let Some(inner) = newtype_form(fields) else { return Some(form) };
            form = inner;
        }
        None
    }

    fn kind(&self, form: &Form) -> Option<&Kind> {
        let Form::Type(id) = form else { return None };
        self.types.get(*id as usize).map(|known| &known.kind)
    }

    fn is_nullable(&self, form: &Form) -> bool {
        match self.inside_newtypes(form) {
            None | Some(Form::Option(_) | Form::OneOf(_) | Form::Unseen) => true,
            Some(Form::Leaf(name)) => name == "unit",
            Some(_) => false,
        }
    }

    /// Returns whether a map with such keys is an object.
    fn is_name(&self, form: &Form) -> bool {
        match self.inside_newtypes(form).map(|form| (form, self.kind(form))) {
            Some((Form::Leaf(name), _)) => !["bool", "f32", "f64", "unit"].contains(&name.as_str()),
            Some((_, Some(Kind::Enum(variants)))) => variants.iter().all(|variant| variant.fields.is_empty()),
            _ => false,
        }
    }
}

fn can_store(stored: &Node, meaning: Meaning) -> bool {
    matches!(
        (meaning, stored),
        (_, Node::Text | Node::Any)
            | (Meaning::Uuid, Node::Bytes { is_hex: true, .. })
            | (Meaning::Address(_), Node::Bytes { is_hex: true, .. } | Node::Tuple(_) | Node::Named(_))
    )
}

fn is_byte(form: &Form) -> bool {
    matches!(form, Form::Leaf(name) if name == "u8")
}

/// The name of a field of a tuple is its position.
fn are_unnamed(fields: &[Field]) -> bool {
    !fields.is_empty() && fields.iter().enumerate().all(|(position, field)| field.name == position.to_string())
}

fn newtype_form(fields: &[Field]) -> Option<&Form> {
    let [field] = fields else { return None };
    are_unnamed(fields).then_some(&field.form)
}
