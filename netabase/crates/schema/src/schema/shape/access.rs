//! serde access types for tuples, sequences, maps and variants. Each passes the inner values to a visitor one by one, records
//! their shape, and notes rejected samples.

use serde::de::value::U32Deserializer;
use serde::de::{DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor};

use super::fields::Fields;
use super::mode::{Mode, PassAborted};
use super::tracer::Tracer;
use super::walk::{PassResult, ValuePath};
use super::{Form, names, sample};

/// The elements of a tuple.
pub(super) struct Tuple<'w, 'f> {
    tracer: Tracer<'w, 'f>,
    len: usize,
    next: usize,
}

impl<'w, 'f> Tuple<'w, 'f> {
    pub(super) fn new(tracer: Tracer<'w, 'f>, len: usize) -> Self {
        Tuple { tracer, len, next: 0 }
    }
}

impl<'de> SeqAccess<'de> for Tuple<'_, '_> {
    type Error = PassAborted;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, PassAborted> {
        if self.next >= self.len {
            return Ok(None);
        }
        let path = self.tracer.path.step(self.next as u32);
        let mut seen = Form::Unseen;
        let form = self.tracer.form.is_some().then_some(&mut seen);
        let outcome = seed.deserialize(self.tracer.inner(path.clone(), form));
        if let Some(Form::Tuple(forms)) = self.tracer.form.as_deref_mut() {
            forms[self.next] = seen;
        }
        self.next += 1;
        if let Err(error) = &outcome {
            self.tracer.walk.borrow_mut().rejected(&path, error);
        }
        outcome.map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len - self.next)
    }
}

/// The elements of a sequence, or the entries of a map. Has as few as possible, but at least one while tracing.
pub(super) struct Elements<'w, 'f> {
    tracer: Tracer<'w, 'f>,
    tracing: bool,
    path: ValuePath,
    left: usize,
}

impl<'w, 'f> Elements<'w, 'f> {
    pub(super) fn new(tracer: Tracer<'w, 'f>) -> Self {
        let tracing = tracer.form.is_some();
        let path = tracer.path.step(0);
        let length = if tracing || tracer.attempt > 0 { sample::length(tracer.attempt) } else { 0 };
        let left = if tracer.walk.borrow().is_abandoned(tracing, &path) { 0 } else { length };
        Elements { tracer, tracing, path, left }
    }

    fn read<'de, T: DeserializeSeed<'de>>(&mut self, child: usize, seed: T) -> Result<T::Value, PassAborted> {
        let path = self.tracer.path.step(child as u32);
        let mut seen = Form::Unseen;
        let form = self.tracing.then_some(&mut seen);
        let outcome = seed.deserialize(self.tracer.inner(path.clone(), form));
        if let Some(slot) = self.tracer.form.as_deref_mut() {
            slot.children_mut().remove(child).merge(seen);
        }
        if let Err(error) = &outcome {
            self.tracer.walk.borrow_mut().rejected(&path, error);
        }
        outcome
    }

    fn continues_without_key(&self) -> bool {
        let mut walk = self.tracer.walk.borrow_mut();
        let continues = self.tracing && walk.mode != Mode::Released && walk.signal == PassResult::DeadEnd;
        if continues {
            walk.signal = PassResult::None;
        }
        continues
    }

    pub(super) fn end<T>(self, outcome: Result<T, PassAborted>) -> Result<T, PassAborted> {
        if outcome.is_err() {
            self.tracer.walk.borrow_mut().abandon(self.tracing, &self.path);
        }
        outcome
    }
}

impl<'de> SeqAccess<'de> for &mut Elements<'_, '_> {
    type Error = PassAborted;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, PassAborted> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.read(0, seed).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for &mut Elements<'_, '_> {
    type Error = PassAborted;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, PassAborted> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.read(0, seed).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, PassAborted> {
        self.read(1, seed)
    }

    /// Also traces the value if the key rejects every sample.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, PassAborted> {
        let Some(key) = self.next_key_seed(key).transpose() else { return Ok(None) };
        if key.is_err() && !self.continues_without_key() {
            return Err(PassAborted::default());
        }
        let value = self.read(1, value)?;
        match key {
            Ok(key) => Ok(Some((key, value))),
            Err(_) => self.tracer.walk.borrow_mut().abort(PassResult::DeadEnd),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// The enum variant that this pass deserializes.
pub(super) struct ChosenVariant<'w, 'f> {
    tracer: Tracer<'w, 'f>,
    id: usize,
    variant: usize,
    tracing: bool,
    /// The listed name that is offered instead, to find out which variant it stands for.
    question: Option<&'static str>,
}

impl<'w, 'f> ChosenVariant<'w, 'f> {
    pub(super) fn new(tracer: Tracer<'w, 'f>, id: usize, variant: usize, tracing: bool) -> Self {
        ChosenVariant { tracer, id, variant, tracing, question: None }
    }

    pub(super) fn asking(tracer: Tracer<'w, 'f>, id: usize, name: &'static str) -> Self {
        ChosenVariant { question: Some(name), ..ChosenVariant::new(tracer, id, 0, false) }
    }

    fn fields<T>(
        self,
        names: &[&str],
        read: impl FnOnce(&mut Fields<'w>) -> Result<T, PassAborted>,
    ) -> Result<T, PassAborted> {
        let mut fields = Fields::new(&self.tracer, (self.id, self.variant), names, self.tracing);
        let outcome = read(&mut fields);
        fields.end();
        outcome
    }
}

impl<'de> EnumAccess<'de> for ChosenVariant<'_, '_> {
    type Error = PassAborted;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), PassAborted> {
        if let Some(name) = self.question {
            self.tracer.walk.borrow_mut().offered_variant = names::offer(seed, name)?.1;
            return Err(PassAborted::default());
        }
        let index: U32Deserializer<PassAborted> = (self.variant as u32).into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for ChosenVariant<'_, '_> {
    type Error = PassAborted;

    fn unit_variant(self) -> Result<(), PassAborted> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, PassAborted> {
        self.fields(&["0"], |mut fields| {
            let value = fields.next_element_seed(seed)?;
            Ok(value.expect("there is one field"))
        })
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, PassAborted> {
        let names: Vec<String> = (0..len).map(|index| index.to_string()).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        self.fields(&names, |fields| visitor.visit_seq(fields))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        self.fields(fields, |access| access.visit(fields, visitor))
    }
}
