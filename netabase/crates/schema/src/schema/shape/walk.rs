//! The state of tracing a type, kept over many passes from its root.
//!
//! Each pass deserializes one value, and so covers one variant of each enum. The results are collected here, and passes
//! are repeated until every variant is covered. If a `Deserialize` rejects a sample, the pass notes what to try next
//! (`PassResult::Retry`) and is aborted. The decision is kept here and not in the error, since a `Deserialize` can replace
//! the error.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use super::mode::{Mode, PassAborted};
use super::names::{Member, Names};
use super::tags::Tags;
use super::{Field, Form, Kind, Shape, TypeShape, Variant, meaning, sample};

/// A type, and its variant (0 for a struct).
pub(super) type Owner = (usize, usize);

/// The path to a value, from a variant of a named type (0 for a struct) or from the root: first the field, then steps
/// into options, sequences and so on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ValuePath {
    pub(super) owner: Option<Owner>,
    pub(super) steps: Vec<u32>,
}

impl ValuePath {
    pub(super) fn root() -> ValuePath {
        ValuePath { owner: None, steps: Vec::new() }
    }

    pub(super) fn step(&self, step: u32) -> ValuePath {
        let mut path = self.clone();
        path.steps.push(step);
        path
    }

    pub(super) fn position(&self) -> u32 {
        self.steps.last().copied().unwrap_or(0)
    }
}

/// Identifies a struct or enum: the visitor, serde's name and fields, the size of the value, and whether it is in JSON.
///
/// The name of the visitor includes the module and the type arguments. It is not enough alone: two types with the same
/// name in different blocks have the same visitor name.
pub(super) type Identity = (&'static str, &'static str, &'static [&'static str], usize, bool);

/// Why the current pass is being aborted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PassResult {
    /// The pass is not being aborted.
    #[default]
    None,
    /// The next pass will try something else.
    Retry,
    /// No value can be created here. The nearest enclosing choice must change.
    DeadEnd,
    /// The type needs a self-describing format. Only in `Mode::Released`.
    Refused,
}

#[derive(Debug)]
pub(super) struct TracedType {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// Which variants of an enum were seen.
    seen: Vec<bool>,
    /// The variant to use where any value will do.
    sample: usize,
    /// The names that an enum lists.
    variant_names: Names,
}

#[derive(Debug, Default)]
pub(super) struct TypeWalk {
    pub(super) mode: Mode,
    pub(super) types: Vec<TracedType>,
    identities: HashMap<Identity, usize>,
    attempts: HashMap<ValuePath, usize>,
    /// Choices that never produce a value: `true` while tracing, `false` where any value will do.
    dead_end: HashSet<(bool, ValuePath)>,
    pub(super) signal: PassResult,
    /// Types that were already traced in this pass. One visit per pass is enough.
    visited: HashSet<usize>,
    pub(super) tracing: Vec<usize>,
    pub(super) sampling: Vec<usize>,
    pub(super) progress: bool,
    pub(super) tags: Tags,
    /// The Rust types that parse a value.
    pub(super) parsers: HashMap<ValuePath, &'static str>,
    pub(super) field_names: HashMap<Owner, Names>,
    /// For the structs and variants that never produce a value: the field that is traced next.
    pub(super) traced_by_name: HashMap<Owner, usize>,
    /// The variant for which the visitor has taken the name that this pass offers.
    pub(super) offered_variant: Member,
    /// The last value that was begun, and those that have caused a panic: `true` for a primitive, `false` for a field.
    last_begun: Option<(bool, ValuePath)>,
    panicked: HashSet<(bool, ValuePath)>,
}

impl TypeWalk {
    pub(super) fn new(mode: Mode) -> TypeWalk {
        TypeWalk { mode, ..TypeWalk::default() }
    }

    pub(super) fn begin_pass(&mut self) {
        self.signal = PassResult::None;
        self.visited.clear();
        self.tracing.clear();
        self.sampling.clear();
        self.progress = false;
    }

    /// Fails if this primitive or field has caused a panic.
    pub(super) fn begin_value(&mut self, is_primitive: bool, path: &ValuePath) -> Result<(), PassAborted> {
        let value = (is_primitive, path.clone());
        if self.panicked.contains(&value) {
            return self.abort(PassResult::DeadEnd);
        }
        self.last_begun = Some(value);
        Ok(())
    }

    /// After a panic of a `Deserialize` that trusts its input. Returns `None` if no value was the cause.
    pub(super) fn avoid_last_value(&mut self) -> Option<()> {
        self.panicked.insert(self.last_begun.take()?).then_some(())
    }

    /// Ends the pass.
    pub(super) fn abort<T>(&mut self, signal: PassResult) -> Result<T, PassAborted> {
        self.signal = signal;
        Err(PassAborted::default())
    }

    pub(super) fn structure(&mut self, identity: Identity, fields: &[&str]) -> usize {
        let field = |name: &&str| Field { name: (*name).to_owned(), form: Form::Unseen };
        // The other modes add the fields when they know which names are aliases.
        let fields = if self.mode == Mode::Released { fields } else { &[] };
        self.intern(identity, || (Kind::Struct(fields.iter().map(field).collect()), 0))
    }

    pub(super) fn enumeration(&mut self, identity: Identity, variants: &[&str]) -> usize {
        self.intern(identity, || (enumeration(variants), variants.len()))
    }

    fn intern(&mut self, identity: Identity, kind: impl FnOnce() -> (Kind, usize)) -> usize {
        *self.identities.entry(identity).or_insert_with(|| {
            let ((kind, variants), variant_names) = (kind(), Names::new(identity.2));
            self.types.push(TracedType {
                name: identity.1,
                kind,
                seen: vec![false; variants],
                sample: 0,
                variant_names,
            });
            self.types.len() - 1
        })
    }

    /// Whether this field is a merged one of the record.
    pub(super) fn is_merged(&self, owner: Owner, field: usize) -> bool {
        matches!(self.mode, Mode::Json(merged) if owner == (0, 0) && merged.contains(&field))
    }

    /// Returns the name to offer to an enum, as long as it is unknown which of its names are aliases.
    pub(super) fn variant_question(&self, id: usize) -> Option<&'static str> {
        self.types[id].variant_names.question().filter(|_| self.mode != Mode::Released)
    }

    /// Ends a pass that has offered that name.
    pub(super) fn answer_variant_question<T>(&mut self, id: usize) -> Result<T, PassAborted> {
        let known = &mut self.types[id];
        known.variant_names.answer(self.offered_variant.take(), None);
        if known.variant_names.question().is_none() {
            let variants = known.variant_names.members(&|_| false);
            (known.kind, known.seen) = (enumeration(&variants), vec![false; variants.len()]);
        }
        self.abort(PassResult::Retry)
    }

    /// Returns whether this is the first visit to the type in this pass. Only then is it traced.
    pub(super) fn visit(&mut self, id: usize) -> bool {
        self.visited.insert(id)
    }

    /// Begins a value of this type. `tracing`: whether its shape is traced, or any value will do.
    pub(super) fn enter(&mut self, id: usize, tracing: bool) {
        if tracing { self.tracing.push(id) } else { self.sampling.push(id) }
    }

    /// Ends the value that was begun last.
    pub(super) fn leave(&mut self, tracing: bool) {
        if tracing {
            self.tracing.pop()
        } else {
            self.sampling.pop()
        };
    }

    /// Returns which sample to offer at this path. `around` is the sample number of the enclosing value.
    pub(super) fn attempt(&self, path: &ValuePath, around: usize) -> usize {
        around.max(self.attempts.get(path).copied().unwrap_or(0))
    }

    /// Handles a rejected sample: tries the next one, or gives up after the last.
    pub(super) fn rejected(&mut self, path: &ValuePath, error: &PassAborted) {
        if self.signal == PassResult::None && self.tags.try_next(path, error) {
            self.signal = PassResult::Retry;
        } else if self.signal == PassResult::None {
            let attempts = self.attempts.entry(path.clone()).or_default();
            *attempts += 1;
            self.signal = if *attempts < sample::count(self.mode) { PassResult::Retry } else { PassResult::DeadEnd };
        }
    }

    /// Excludes a choice at this path (`Some`, an element, a variant) that cannot produce a value.
    pub(super) fn abandon(&mut self, tracing: bool, path: &ValuePath) {
        if self.signal == PassResult::DeadEnd {
            // The enums on the way to the dead end may have more variants.
            if self.mode == Mode::Released || !self.progress {
                self.dead_end.insert((tracing, path.clone()));
            }
            self.signal = PassResult::Retry;
        }
    }

    pub(super) fn is_abandoned(&self, tracing: bool, path: &ValuePath) -> bool {
        self.dead_end.contains(&(true, path.clone())) || (!tracing && self.dead_end.contains(&(false, path.clone())))
    }

    /// Returns the variant to trace next. `None` if everything below this enum was seen.
    pub(super) fn next_variant(&self, id: usize) -> Option<usize> {
        let known = &self.types[id];
        if let Some(unseen) = known.seen.iter().position(|seen| !seen) {
            return Some(unseen);
        }
        // All variants were seen, but one may contain an enum with unseen variants.
        let Kind::Enum(variants) = &known.kind else { return None };
        variants.iter().enumerate().position(|(index, variant)| {
            let path = ValuePath { owner: Some((id, index)), steps: Vec::new() };
            let mut passed: HashSet<usize> = self.tracing.iter().copied().chain([id]).collect();
            !self.is_abandoned(true, &path)
                && variant.fields.iter().any(|field| self.leads_to_unseen(&field.form, &mut passed))
        })
    }

    fn leads_to_unseen(&self, form: &Form, passed: &mut HashSet<usize>) -> bool {
        let Form::Type(id) = form else {
            return form.children().into_iter().any(|child| self.leads_to_unseen(child, passed));
        };
        let known = &self.types[*id as usize];
        passed.insert(*id as usize)
            && (known.seen.contains(&false)
                || known.kind.forms().into_iter().any(|form| self.leads_to_unseen(form, passed)))
    }

    pub(super) fn mark_seen(&mut self, id: usize, variant: usize) {
        if let Some(seen) = self.types[id].seen.get_mut(variant) {
            self.progress |= !*seen;
            *seen = true;
        }
    }

    pub(super) fn sample_variant(&self, id: usize) -> Option<usize> {
        let known = &self.types[id];
        (known.sample < known.seen.len()).then_some(known.sample)
    }

    /// Switches to the next variant as the sample, since the current one cannot produce a value.
    pub(super) fn next_sample(&mut self, id: usize) {
        if self.signal == PassResult::DeadEnd {
            self.types[id].sample += 1;
            if self.sample_variant(id).is_some() {
                self.signal = PassResult::Retry;
            }
        }
    }

    /// Merges the fields that a pass traced in a struct or a variant.
    pub(super) fn merge_fields(&mut self, (id, variant): Owner, seen: Vec<Field>) {
        let Some(fields) = self.types[id].kind.fields_of(variant) else { return };
        for (index, field) in seen.into_iter().enumerate() {
            match fields.get_mut(index) {
                Some(known) => known.form.merge(field.form),
                None => fields.push(field),
            }
        }
    }

    /// Marks the variants that no pass has reached, so that they do not look like variants without fields.
    pub(super) fn mark_unseen_variants(&mut self) {
        for known in &mut self.types {
            let Kind::Enum(variants) = &mut known.kind else { continue };
            for (variant, _) in variants.iter_mut().zip(&known.seen).filter(|(_, seen)| !**seen) {
                variant.fields = vec![Field { name: "0".to_owned(), form: Form::Unseen }];
            }
        }
    }

    /// Lets the next passes go through all variants again.
    pub(super) fn forget_seen_variants(&mut self) {
        self.types.iter_mut().for_each(|known| known.seen.fill(false));
    }

    /// Gives each variant with aliases the name for which `is_written` holds, given the name of its enum.
    pub(super) fn name_variants(&mut self, is_written: &dyn Fn(&str, &str) -> bool) {
        for known in &mut self.types {
            let Kind::Enum(variants) = &mut known.kind else { continue };
            let names = known.variant_names.members(&|name| is_written(known.name, name));
            variants.iter_mut().zip(names).for_each(|(variant, name)| name.clone_into(&mut variant.name));
        }
    }

    /// Returns the types in the order in which the passes have met them.
    pub(super) fn finish(mut self, root: Form) -> Shape {
        if self.mode == Mode::Described {
            self.name_dates();
        }
        let types = self.types.into_iter().map(|known| TypeShape { name: known.name.to_owned(), kind: known.kind });
        Shape { root, types: types.collect() }
    }

    fn name_dates(&mut self) {
        // The innermost value has rejected the samples itself, so it comes first.
        let mut attempts: Vec<_> = self.attempts.iter().collect();
        attempts.sort_by_key(|(path, _)| Reverse(path.steps.len()));
        for (ValuePath { owner, steps }, accepted) in attempts {
            let Some(((id, variant), (field, steps))) = owner.zip(steps.split_first()) else { continue };
            let field = self.types[id].kind.fields_of(variant).and_then(|fields| fields.get_mut(*field as usize));
            if let Some(field) = field {
                meaning::name_by_sample(&mut field.form, steps, *accepted);
            }
        }
    }
}

fn enumeration(variants: &[&str]) -> Kind {
    Kind::Enum(variants.iter().map(|name| Variant { name: (*name).to_owned(), fields: Vec::new() }).collect())
}
