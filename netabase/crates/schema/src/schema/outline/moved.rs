//! Finds a struct anywhere in a record, for a writer that has moved it to another list. Its identity is its `id`, or its first text.

use std::collections::{BTreeMap, BTreeSet};

use super::Outline;
use super::origins::{first_text, id};

/// The structs inside of a record. A type is left out if an identity repeats, since each list may then have its own ids.
pub(super) struct ByIdentity<'o>(BTreeMap<(&'static str, Outline), &'o Outline>);

impl<'o> ByIdentity<'o> {
    pub(super) fn of(record: &'o Outline) -> ByIdentity<'o> {
        let mut structs = BTreeMap::new();
        let mut repeating = BTreeSet::new();
        for part in record.nested_structs() {
            if let Some(key @ (name, _)) = type_and_identity(part)
                && structs.insert(key, part).is_some()
            {
                repeating.insert(name);
            }
        }
        structs.retain(|(name, _), _| !repeating.contains(name));
        ByIdentity(structs)
    }

    /// Returns the struct with the type and the identity of this one.
    pub(super) fn get(&self, other: &Outline) -> Option<&'o Outline> {
        self.0.get(&type_and_identity(other)?).copied()
    }
}

fn type_and_identity(part: &Outline) -> Option<(&'static str, Outline)> {
    let Outline::Struct(name, _) = part else { return None };
    Some((name, id(part).or_else(|| first_text(part))?.clone()))
}

/// Returns whether another struct has taken the place of this one.
pub(super) fn has_other_id(now: &Outline, earlier: &Outline) -> bool {
    id(now).zip(id(earlier)).is_some_and(|(now, earlier)| now != earlier)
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
