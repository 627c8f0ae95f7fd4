//! Finds a struct with an `id` anywhere in a record, for a writer that has moved it to another list.

use std::collections::BTreeMap;

use super::Outline;
use super::origins::id;

/// The structs inside of a record by their type and id. `None` where these are not unique.
pub(super) struct ById<'o>(BTreeMap<(&'static str, Outline), Option<&'o Outline>>);

impl<'o> ById<'o> {
    pub(super) fn of(record: &'o Outline) -> ById<'o> {
        let mut structs = BTreeMap::new();
        for part in record.nested_structs() {
            if let Some(key) = type_and_id(part) {
                structs.entry(key).and_modify(|repeated| *repeated = None).or_insert(Some(part));
            }
        }
        ById(structs)
    }

    /// Returns the only struct with the type and the id of this one.
    pub(super) fn get(&self, other: &Outline) -> Option<&'o Outline> {
        *self.0.get(&type_and_id(other)?)?
    }
}

fn type_and_id(part: &Outline) -> Option<(&'static str, Outline)> {
    let Outline::Struct(name, _) = part else { return None };
    Some((name, id(part)?.clone()))
}

impl Outline {
    pub(super) fn nested_structs(&self) -> Vec<&Outline> {
        let mut structs = Vec::new();
        let mut parts = self.parts();
        while let Some((_, part)) = parts.pop() {
            structs.extend(matches!(part, Outline::Struct(..)).then_some(part));
            parts.extend(part.parts());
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
