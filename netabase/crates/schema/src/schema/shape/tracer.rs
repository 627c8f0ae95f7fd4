//! A serde `Deserializer` without input: it records what a `Deserialize` requests, and returns sample values.
//!
//! It behaves like bincode's: it reads structs and variants as sequences, and identifies variants by index. For a value whose
//! type is already traced, it returns the smallest sample.

use std::any::type_name;
use std::cell::RefCell;

use serde::de::value::MapDeserializer;
use serde::de::{Deserializer, Visitor};

use super::access::{ChosenVariant, Elements, Tuple};
use super::fields::Fields;
use super::mode::{Mode, PassAborted};
use super::tags::EMPTY_MAP_ATTEMPT;
use super::walk::{Identity, PassResult, TypeWalk, ValuePath};
use super::{Form, IDENTIFIER, JSON_VALUE, UNTRACED, meaning, sample};

/// The maximum nesting depth. Only a recursive type without any named type reaches it.
const DEPTH_MAX: u32 = 64;

/// The deserializer for one value. `form` receives its shape; `None` if the type is already traced and any value will
/// do.
pub(crate) struct Tracer<'w, 'f> {
    pub(super) walk: &'w RefCell<TypeWalk>,
    pub(super) path: ValuePath,
    pub(super) attempt: usize,
    pub(super) depth: u32,
    pub(super) is_json: bool,
    pub(super) form: Option<&'f mut Form>,
}

impl<'w, 'f> Tracer<'w, 'f> {
    fn leaf(&mut self, name: &str) {
        self.set_form(Form::Leaf(name.to_owned()));
    }

    /// Returns the name of a leaf whose visitor makes this Rust type. It is `usual`, except for a meaning.
    fn leaf_name(&self, usual: &'static str, rust_type: &'static str) -> &'static str {
        let is_described = self.walk.borrow().mode == Mode::Described;
        is_described.then(|| meaning::leaf_of_type(rust_type)).flatten().unwrap_or(usual)
    }

    fn note_parser(&self, rust_type: &'static str) {
        if self.form.is_some() {
            self.walk.borrow_mut().note_parser(&self.path, rust_type);
        }
    }

    fn set_form(&mut self, form: Form) {
        if let Some(slot) = self.form.as_deref_mut() {
            *slot = form;
        }
    }

    fn number(&self) -> u8 {
        sample::number(self.attempt, self.path.position())
    }

    /// Returns the deserializer for an inner value.
    pub(super) fn inner<'g>(&self, path: ValuePath, form: Option<&'g mut Form>) -> Tracer<'w, 'g> {
        let attempt = self.walk.borrow().attempt(&path, self.attempt);
        Tracer { walk: self.walk, path, attempt, depth: self.depth + 1, is_json: self.is_json, form }
    }

    pub(super) fn without_form(&self) -> Tracer<'w, 'w> {
        let Tracer { walk, attempt, depth, is_json, .. } = *self;
        Tracer { walk, path: self.path.clone(), attempt, depth, is_json, form: None }
    }

    fn text(&self) -> &'static str {
        sample::text(self.attempt, self.walk.borrow().mode)
    }

    /// Offers values of several types to a visitor that lets the format choose.
    fn any<'de, V: Visitor<'de>>(mut self, name: &str, visitor: V) -> Result<V::Value, PassAborted> {
        if self.walk.borrow().mode == Mode::Released {
            return self.walk.borrow_mut().abort(PassResult::Refused);
        }
        self.leaf(name);
        let tagged = self.walk.borrow_mut().tags.offer(type_name::<V>(), &self.path, self.attempt);
        let has_types = self.is_json || self.walk.borrow().mode == Mode::Embedding;
        let outcome = match (tagged, self.attempt) {
            _ if !has_types => self.dead_end(),
            (Some(tagged), _) => tagged.deserialize_any(visitor),
            (_, 0) => visitor.visit_u64(0),
            (_, 2) => visitor.visit_unit(),
            (_, 4) => visitor.visit_bool(true),
            (_, EMPTY_MAP_ATTEMPT) => visitor.visit_map(MapDeserializer::new(std::iter::empty::<((), ())>())),
            _ => visitor.visit_borrowed_str(self.text()),
        };

        let mut walk = self.walk.borrow_mut();
        if let (Err(error), Mode::Described) = (&outcome, walk.mode) {
            walk.tags.on_rejection(type_name::<V>(), error);
        }
        outcome
    }

    fn dead_end<T>(&self) -> Result<T, PassAborted> {
        self.walk.borrow_mut().abort(PassResult::DeadEnd)
    }

    fn check_depth(&self) -> Result<(), PassAborted> {
        if self.depth > DEPTH_MAX { self.dead_end() } else { Ok(()) }
    }

    /// Begins a struct of any kind, and returns the access to its fields. Call `end_struct` after them.
    fn structure(&mut self, identity: Identity, names: &[&str]) -> Result<Fields<'w>, PassAborted> {
        self.check_depth()?;
        let id = self.walk.borrow_mut().structure(identity, names);
        self.set_form(Form::Type(id as u32));
        let tracing = self.form.is_some() && self.walk.borrow_mut().visit(id);
        if !tracing && self.walk.borrow().sampling.contains(&id) {
            return self.dead_end();
        }
        self.walk.borrow_mut().enter(id, tracing);
        Ok(Fields::new(self, (id, 0), names, tracing))
    }

    fn end_struct(&self, fields: Fields<'_>) {
        let tracing = fields.end();
        self.walk.borrow_mut().leave(tracing);
    }

    fn enumeration<'de, V: Visitor<'de>>(
        mut self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        self.check_depth()?;
        let identity = (type_name::<V>(), name, variants, size_of::<V::Value>(), self.is_json);
        let id = self.walk.borrow_mut().enumeration(identity, variants);
        self.set_form(Form::Type(id as u32));
        let is_traced = self.form.is_some() && self.walk.borrow_mut().visit(id);
        let question = self.walk.borrow().variant_question(id).filter(|_| is_traced);
        if let Some(name) = question {
            drop(visitor.visit_enum(ChosenVariant::asking(self.without_form(), id, name)));
            return self.walk.borrow_mut().answer_variant_question(id);
        }
        let next = if is_traced { self.walk.borrow().next_variant(id) } else { None };
        let tracing = next.is_some();
        if !tracing && self.walk.borrow().sampling.contains(&id) {
            return self.dead_end();
        }
        let Some(variant) = next.or_else(|| self.walk.borrow().sample_variant(id)) else { return self.dead_end() };
        let path = ValuePath { owner: Some((id, variant)), steps: Vec::new() };
        self.walk.borrow_mut().enter(id, tracing);
        let outcome = visitor.visit_enum(ChosenVariant::new(self.inner(path.clone(), None), id, variant, tracing));
        let mut walk = self.walk.borrow_mut();
        walk.leave(tracing);
        if let Err(error) = &outcome {
            walk.rejected(&path, error);
        }
        if tracing {
            if matches!(walk.signal, PassResult::None | PassResult::DeadEnd) {
                walk.mark_seen(id, variant);
            }
            walk.abandon(true, &path);
        } else {
            walk.next_sample(id);
        }
        outcome
    }
}

macro_rules! leaves {
    ($($method:ident $visit:ident $name:literal |$tracer:ident| $value:expr;)*) => { $(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
            self.leaf($name);
            self.note_parser(type_name::<V::Value>());
            self.walk.borrow_mut().begin_value(true, &self.path)?;
            let $tracer = self;
            visitor.$visit($value)
        }
    )* };
}

impl<'de> Deserializer<'de> for Tracer<'_, '_> {
    type Error = PassAborted;

    leaves! {
        deserialize_bool visit_bool "bool" |t| t.attempt % 2 == 1;
        deserialize_i8 visit_i8 "i8" |t| t.number() as i8;
        deserialize_i16 visit_i16 "i16" |t| t.number().into();
        deserialize_i32 visit_i32 "i32" |t| t.number().into();
        deserialize_i64 visit_i64 "i64" |t| t.number().into();
        deserialize_i128 visit_i128 "i128" |t| t.number().into();
        deserialize_u8 visit_u8 "u8" |t| t.number();
        deserialize_u16 visit_u16 "u16" |t| t.number().into();
        deserialize_u32 visit_u32 "u32" |t| t.number().into();
        deserialize_u64 visit_u64 "u64" |t| t.number().into();
        deserialize_u128 visit_u128 "u128" |t| t.number().into();
        deserialize_f32 visit_f32 "f32" |t| t.number().into();
        deserialize_f64 visit_f64 "f64" |t| t.number().into();
        deserialize_char visit_char "char" |t| char::from(b'a' + t.number() % 26);
        deserialize_bytes visit_borrowed_bytes "bytes" |t| sample::bytes(t.attempt);
        deserialize_byte_buf visit_borrowed_bytes "bytes" |t| sample::bytes(t.attempt);
    }

    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
        self.note_parser(type_name::<V::Value>());
        self.leaf(self.leaf_name("string", type_name::<V::Value>()));
        self.walk.borrow_mut().begin_value(true, &self.path)?;
        visitor.visit_borrowed_str(self.text())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, PassAborted> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
        self.leaf("unit");
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, PassAborted> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, PassAborted> {
        let is_json_value = type_name::<V::Value>() == type_name::<serde_json::Value>();
        let name = self.leaf_name(if is_json_value { JSON_VALUE } else { UNTRACED }, type_name::<V::Value>());
        self.note_parser(type_name::<V::Value>());
        self.any(name, visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, PassAborted> {
        self.any(IDENTIFIER, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, PassAborted> {
        self.any(UNTRACED, visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
        self.check_depth()?;
        let path = self.path.step(0);
        let form = self.form.take().map(|slot| {
            *slot = Form::Option(Box::new(Form::Unseen));
            slot.children_mut().remove(0)
        });
        let tracing = form.is_some();
        // Where any value will do, use `None`, unless an enclosing type rejected it.
        let some = if tracing { true } else { self.attempt % 2 == 1 };
        if !some || self.walk.borrow().is_abandoned(tracing, &path) {
            return visitor.visit_none();
        }
        let outcome = visitor.visit_some(self.inner(path.clone(), form));
        if let Err(error) = &outcome {
            let mut walk = self.walk.borrow_mut();
            walk.rejected(&path, error);
            walk.abandon(tracing, &path);
        }
        outcome
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        let identity = (type_name::<V>(), name, &["0"] as &[_], size_of::<V::Value>(), self.is_json);
        let mut fields = self.structure(identity, &["0"])?;
        let (path, tracer) = fields.next_field();
        let outcome = visitor.visit_newtype_struct(tracer);
        if let Err(error) = &outcome {
            fields.rejected(&path, error);
        }
        self.end_struct(fields);
        outcome
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
        self.check_depth()?;
        self.set_form(Form::Seq(Box::new(Form::Unseen)));
        let mut elements = Elements::new(self);
        let outcome = visitor.visit_seq(&mut elements);
        elements.end(outcome)
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, PassAborted> {
        self.check_depth()?;
        self.set_form(Form::Map(Box::new(Form::Unseen), Box::new(Form::Unseen)));
        let mut elements = Elements::new(self);
        let outcome = visitor.visit_map(&mut elements);
        elements.end(outcome)
    }

    fn deserialize_tuple<V: Visitor<'de>>(mut self, len: usize, visitor: V) -> Result<V::Value, PassAborted> {
        self.check_depth()?;
        self.set_form(Form::Tuple(vec![Form::Unseen; len]));
        self.note_parser(type_name::<V::Value>());
        visitor.visit_seq(Tuple::new(self, len))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        let names: Vec<String> = (0..len).map(|index| index.to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let identity = (type_name::<V>(), name, &[] as &[_], size_of::<V::Value>(), self.is_json);
        let mut fields = self.structure(identity, &names)?;
        let outcome = visitor.visit_seq(&mut fields);
        self.end_struct(fields);
        outcome
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        let identity = (type_name::<V>(), name, fields, size_of::<V::Value>(), self.is_json);
        let mut access = self.structure(identity, fields)?;
        let outcome = access.visit(fields, visitor);
        self.end_struct(access);
        outcome
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        self.enumeration(name, variants, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.is_json
    }
}
