//! Finds a struct anywhere in a record, for a writer that has moved it to another list. Its identity is its `id`.
//! An element of a list without one has its first text.

use std::collections::{BTreeMap, BTreeSet};

use super::Outline;
use super::origins::{differences, first_text, id};

/// The structs inside of a record. `None` where an identity repeats.
pub(super) struct ByIdentity<'o>(BTreeMap<(&'static str, Outline), Option<&'o Outline>>);

impl<'o> ByIdentity<'o> {
    pub(super) fn of(record: &'o Outline) -> ByIdentity<'o> {
        let mut structs = BTreeMap::new();
        let mut with_local_ids = BTreeSet::new();
        for part in record.movable_structs() {
            let Some(key @ (name, _)) = type_and_identity(part) else { continue };
            let repeat = |first: &mut Option<&Outline>| {
                // If different structs have one id, each list has its own numbers.
                if first.take().is_some_and(|first| first != part) && id(part).is_some() {
                    with_local_ids.insert(name);
                }
            };
            structs.entry(key).and_modify(repeat).or_insert(Some(part));
        }
        structs.retain(|(name, _), _| !with_local_ids.contains(name));
        ByIdentity(structs)
    }

    /// Returns the struct with the type and the identity of this one.
    pub(super) fn get(&self, other: &Outline) -> Option<&'o Outline> {
        *self.0.get(&type_and_identity(other)?)?
    }
}

fn type_and_identity(part: &Outline) -> Option<(&'static str, Outline)> {
    let Outline::Struct(name, _) = part else { return None };
    Some((name, id(part).or_else(|| first_text(part))?.clone()))
}

/// Returns whether another struct has taken the place of this one. If all else is equal, also a text, its id was only corrected.
pub(super) fn is_another(now: &Outline, earlier: &Outline) -> bool {
    has_other_id(now, earlier) && (differences(now, earlier) > 1 || first_text(now).is_none())
}

pub(super) fn has_other_id(now: &Outline, earlier: &Outline) -> bool {
    id(now).zip(id(earlier)).is_some_and(|(now, earlier)| now != earlier)
}

impl Outline {
    /// Returns the structs at any depth that have an id, or are elements of a list.
    pub(super) fn movable_structs(&self) -> Vec<&Outline> {
        let mut structs = Vec::new();
        let mut unvisited = vec![self];
        while let Some(outer) = unvisited.pop() {
            for (_, part) in outer.parts() {
                if matches!(part, Outline::Struct(..)) && (matches!(outer, Outline::Seq(_)) || id(part).is_some()) {
                    structs.push(part);
                }
                unvisited.push(part);
            }
        }
        structs
    }

    /// Visits the parts at any depth, the outer ones first.
    pub(super) fn for_each_part(&mut self, visit: &mut dyn FnMut(&mut Outline)) {
        for part in self.parts_mut() {
            visit(part);
            part.for_each_part(visit);
        }
    }
}
