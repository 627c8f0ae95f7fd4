//! Runs the passes of a trace until they have reached every part of the type.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::mode::{Mode, PassAborted};
use super::names::Names;
use super::tracer::Tracer;
use super::walk::{PassResult, TypeWalk, ValuePath};
use super::{Form, IDENTIFIER, Kind, ParsedField, Shape, UNTRACED};
use crate::schema::outline::Outline;

/// The maximum number of passes, far above what any real type needs.
const PASSES_MAX: u32 = 1_000_000;

pub(crate) struct Traced {
    pub(crate) shape: Shape,
    /// Values that together have every variant. There are none if a field rejects every sample, and in `Mode::Released`.
    pub(crate) samples: Vec<Outline>,
    /// All names of each field that has aliases.
    pub(crate) field_aliases: Vec<&'static [&'static str]>,
    pub(crate) parsed_fields: BTreeSet<ParsedField>,
}

/// Traces the type that `sample` reads. Returns `None` if `Mode::Released` refuses the type, or if it is too large.
///
/// Takes a function, so that this is compiled once and not for each record type. For the same reason, the generic functions of
/// the tracer only call the visitor.
pub(crate) fn trace(mode: Mode, sample: &Sample<'_>) -> Option<Traced> {
    let (walk, mut root, mut samples) = (RefCell::new(TypeWalk::new(mode)), Form::Unseen, Vec::new());
    run(&walk, &mut root, &mut |tracer| sample(tracer, None))?;
    if mode != Mode::Released {
        walk.borrow_mut().mark_unseen_variants();
        // Many of the passes above ended early. These know which samples are accepted.
        walk.borrow_mut().forget_seen_variants();
        run(&walk, &mut root, &mut |tracer| sample(tracer, Some(&mut samples)))?;
        walk.borrow_mut().name_variants(&|owner, name| {
            let is_it = |part: &Outline| matches!(part, Outline::Variant(it) if it.owner == owner && it.name == name);
            samples.iter().any(|sample| sample.find(&is_it).is_some())
        });
    }
    let mut walk = walk.into_inner();
    let parsed_fields = walk.parsed_fields();
    let names = walk.field_names.values().flat_map(Names::groups).map(|(names, _)| names);
    let field_aliases = names.filter(|names| names.len() > 1).collect();
    Some(Traced { shape: without_identifiers(walk.finish(root)).numbered(), samples, field_aliases, parsed_fields })
}

/// Reads a value from the tracer, adds its outline to the list, and returns whether there was a value.
type Sample<'s> = dyn Fn(Tracer<'_, '_>, Option<&mut Vec<Outline>>) -> bool + 's;

fn run(walk: &RefCell<TypeWalk>, root: &mut Form, read: &mut dyn FnMut(Tracer<'_, '_>) -> bool) -> Option<()> {
    let is_json = walk.borrow().mode.is_human_readable();
    for _ in 0..PASSES_MAX {
        walk.borrow_mut().begin_pass();
        let (path, mut seen) = (ValuePath::root(), Form::Unseen);
        let attempt = walk.borrow().attempt(&path, 0);
        let tracer = Tracer { walk, path: path.clone(), attempt, depth: 0, is_json, form: Some(&mut seen) };
        let Ok(has_value) = catch_unwind(AssertUnwindSafe(|| read(tracer))) else {
            walk.borrow_mut().avoid_last_value()?;
            continue;
        };
        root.merge(seen);
        let mut walk = walk.borrow_mut();
        if !has_value {
            walk.rejected(&path, &PassAborted::default());
        }
        match walk.signal {
            PassResult::Refused => return None,
            PassResult::None | PassResult::DeadEnd if !walk.progress => return Some(()),
            _ => {}
        }
    }
    None
}

/// Marks the maps and structs as untraced in which a name decides about the rest: the passes have seen only one of its cases.
fn without_identifiers(mut shape: Shape) -> Shape {
    fn is_identifier(form: &Form) -> bool {
        matches!(form, Form::Leaf(name) if name == IDENTIFIER)
    }
    fn mark(form: &mut Form, has_identifier: &[bool]) {
        let is_untraced = match &*form {
            Form::Map(key, _) => is_identifier(key),
            Form::Type(id) => has_identifier[*id as usize],
            form => is_identifier(form),
        };
        if is_untraced {
            *form = Form::Leaf(UNTRACED.to_owned());
        }
        form.children_mut().into_iter().for_each(|child| mark(child, has_identifier));
    }
    let has_identifier = |kind: &Kind| matches!(kind, Kind::Struct(_)) && kind.forms().into_iter().any(is_identifier);
    let has_identifier: Vec<bool> = shape.types.iter().map(|known| has_identifier(&known.kind)).collect();
    let forms = shape.types.iter_mut().flat_map(|known| known.kind.forms_mut());
    forms.chain([&mut shape.root]).for_each(|form| mark(form, &has_identifier));
    shape
}
