//! Passes the fields of a struct or a variant to a visitor, and records their shapes.
//!
//! Usually the fields come in order, as from bincode. A visitor gets no further than a field that rejects every sample. So the
//! fields after such a one are traced by name, one at a time, in passes that end without a value.

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::mode::{Mode, PassAborted};
use super::names::{self, Member, Names};
use super::tracer::Tracer;
use super::walk::{Owner, PassResult, ValuePath};
use super::{Field, Form};

pub(super) struct Fields<'w> {
    /// The deserializer of the value that has the fields.
    around: Tracer<'w, 'w>,
    owner: Owner,
    tracing: bool,
    seen: Vec<Field>,
    next: usize,
    purpose: Purpose,
    /// How often the visitor has got a name.
    offers: u32,
}

/// What the visitor gets in this pass.
#[derive(Clone, Copy)]
enum Purpose {
    AllInOrder,
    /// This listed name, to find out which field it stands for.
    Identify(&'static str, Member),
    /// Only the next field, by its name.
    TraceOnly(&'static str),
}

fn untraced(names: &[&str]) -> Vec<Field> {
    names.iter().map(|name| Field { name: (*name).to_owned(), form: Form::Unseen }).collect()
}

impl<'w> Fields<'w> {
    pub(super) fn new(around: &Tracer<'w, '_>, owner: Owner, names: &[&str], tracing: bool) -> Self {
        let (around, seen) = (around.without_form(), untraced(names));
        Fields { around, owner, tracing, seen, next: 0, purpose: Purpose::AllInOrder, offers: 0 }
    }

    /// Returns the next field. Must not be called after the last one.
    pub(super) fn next_field(&mut self) -> (ValuePath, Tracer<'w, '_>) {
        let index = self.next;
        self.next += 1;
        let path = ValuePath { owner: Some(self.owner), steps: vec![index as u32] };
        let is_traced = self.tracing && !matches!(self.purpose, Purpose::Identify(..));
        let mut tracer = self.around.inner(path.clone(), is_traced.then(|| &mut self.seen[index].form));
        tracer.is_json &= !tracer.walk.borrow().is_merged(self.owner, index);
        (path, tracer)
    }

    pub(super) fn rejected(&self, path: &ValuePath, error: &PassAborted) {
        self.around.walk.borrow_mut().rejected(path, error);
    }

    /// Visits fields that have names.
    pub(super) fn visit<'de, V: Visitor<'de>>(
        &mut self,
        listed: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, PassAborted> {
        let outcome = if self.begin(listed)? { visitor.visit_seq(&mut *self) } else { visitor.visit_map(&mut *self) };
        self.conclude(outcome.as_ref().err())?;
        outcome
    }

    /// Chooses the purpose of this visit. Returns whether the fields come in order.
    fn begin(&mut self, listed: &'static [&'static str]) -> Result<bool, PassAborted> {
        let mut walk = self.around.walk.borrow_mut();
        if !self.tracing || walk.mode == Mode::Released {
            return Ok(true);
        }
        let names = walk.field_names.entry(self.owner).or_insert_with(|| Names::new(listed));
        if let Some(name) = names.question() {
            // No field has this position, so the samples of the value have a path of their own.
            (self.purpose, self.next) = (Purpose::Identify(name, None), listed.len() + names.offered());
            self.seen.clear();
            return Ok(false);
        }
        let names = names.members(&|_| false);
        self.seen = untraced(&names);
        let Some(&only) = walk.traced_by_name.get(&self.owner) else { return Ok(true) };
        let Some(name) = names.get(only) else { return walk.abort(PassResult::DeadEnd) };
        (self.purpose, self.next) = (Purpose::TraceOnly(name), only);
        Ok(false)
    }

    /// Decides what the next pass does with these fields.
    fn conclude(&mut self, error: Option<&PassAborted>) -> Result<(), PassAborted> {
        let mut walk = self.around.walk.borrow_mut();
        if !self.tracing || walk.mode == Mode::Released || walk.signal == PassResult::Retry {
            return Ok(());
        }
        let next = match self.purpose {
            Purpose::Identify(_, member) => {
                let names = walk.field_names.get_mut(&self.owner).expect("`begin` has added them");
                names.answer(member, error.and_then(|error| error.repeated_field));
                return walk.abort(PassResult::Retry);
            }
            Purpose::TraceOnly(_) => walk.traced_by_name[&self.owner] + 1,
            Purpose::AllInOrder if walk.signal == PassResult::DeadEnd => self.next,
            // A hand-written visitor that only reads maps.
            Purpose::AllInOrder if error.is_some() && self.next == 0 && self.around.is_json => 0,
            Purpose::AllInOrder => return Ok(()),
        };
        // The enums in the current field may have more variants.
        if !walk.progress {
            walk.traced_by_name.insert(self.owner, next);
        }
        let is_finished = !walk.progress && next >= self.seen.len();
        walk.abort(if is_finished { PassResult::DeadEnd } else { PassResult::Retry })
    }

    /// Stores the shapes of the fields, as far as they were deserialized. Returns whether they were traced.
    pub(super) fn end(self) -> bool {
        if self.tracing {
            self.around.walk.borrow_mut().merge_fields(self.owner, self.seen);
        }
        self.tracing
    }

    fn read<'de, T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, PassAborted> {
        let (path, tracer) = self.next_field();
        tracer.walk.borrow_mut().begin_value(false, &path)?;
        let outcome = seed.deserialize(tracer);
        if let Err(error) = &outcome {
            self.rejected(&path, error);
        }
        outcome
    }

    /// Returns the name to offer. An alias is offered twice: the error about the repeated field has its own name.
    fn next_name(&mut self) -> Result<&'static str, PassAborted> {
        self.offers += 1;
        match (self.purpose, self.offers) {
            (Purpose::Identify(name, _), 1 | 2) | (Purpose::TraceOnly(name), 1) => Ok(name),
            _ => Err(PassAborted::default()),
        }
    }

    /// Notes the field for which the visitor takes the offered name. Fails if its value is of no interest.
    fn identified(&mut self, member: Member) -> Result<(), PassAborted> {
        let Purpose::Identify(name, _) = self.purpose else { return Ok(()) };
        self.purpose = Purpose::Identify(name, member);
        let is_alias = self.around.walk.borrow().field_names[&self.owner].is_repeated(member);
        if is_alias { Ok(()) } else { Err(PassAborted::default()) }
    }
}

impl<'de> SeqAccess<'de> for &mut Fields<'_> {
    type Error = PassAborted;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, PassAborted> {
        if self.next < self.seen.len() { self.read(seed).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.seen.len() - self.next)
    }
}

impl<'de> MapAccess<'de> for &mut Fields<'_> {
    type Error = PassAborted;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, PassAborted> {
        let (key, member) = names::offer(seed, self.next_name()?)?;
        self.identified(member)?;
        Ok(Some(key))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, PassAborted> {
        self.read(seed)
    }
}
