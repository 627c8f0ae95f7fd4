//! Shows an outline as a writer sees it that lacks some nested fields. A variant with fields counts as a struct here.

use super::{Outline, WrittenField};

/// The name of a type, and that of its variant.
pub(super) type Owner = (&'static str, Option<&'static str>);

#[derive(Clone, Copy)]
pub(super) struct Sight<'s> {
    pub(super) lacks: &'s dyn Fn(Owner, &str) -> bool,
}

impl Sight<'_> {
    /// Returns the value without the lacking fields, in a form that can be compared.
    pub(super) fn seen(self, value: &Outline) -> Outline {
        let mut seen = value.clone();
        seen.for_each_struct(&mut |part| {
            if let Some((owner, fields)) = owner_of(part).zip(named_fields_mut(part)) {
                fields.retain(|(name, _)| !(self.lacks)(owner, name));
            }
        });
        seen.with_sorted_maps()
    }

    /// Returns the values in this one, with `None` for a field that is lacking or was skipped.
    pub(super) fn parts(self, value: &Outline) -> Vec<Option<&Outline>> {
        match owner_of(value).zip(named_fields(value)) {
            Some((owner, fields)) => {
                fields.iter().map(|(name, part)| part.as_ref().filter(|_| !(self.lacks)(owner, name))).collect()
            }
            None => value.parts().into_iter().map(|(_, part)| Some(part)).collect(),
        }
    }

    /// Returns the structs inside of this value, at any depth.
    pub(super) fn structs_in(self, value: &Outline) -> Vec<&Outline> {
        let mut structs = Vec::new();
        let mut unvisited = vec![value];
        while let Some(outer) = unvisited.pop() {
            let parts = self.parts(outer).into_iter().flatten();
            structs.extend(parts.clone().filter(|part| owner_of(part).is_some()));
            unvisited.extend(parts);
        }
        structs
    }
}

impl Outline {
    pub(super) fn inner_structs(&self) -> Vec<&Outline> {
        Sight { lacks: &|_, _| false }.structs_in(self)
    }

    /// Visits this value if it is a struct, and then those inside of it.
    pub(super) fn for_each_struct(&mut self, visit: &mut dyn FnMut(&mut Outline)) {
        if owner_of(self).is_some() {
            visit(self);
        }
        match named_fields_mut(self) {
            Some(fields) => fields.iter_mut().flat_map(|(_, part)| part).for_each(|part| part.for_each_struct(visit)),
            None => self.parts_mut().into_iter().for_each(|part| part.for_each_struct(visit)),
        }
    }
}

/// Returns `None` if the value is no struct.
pub(super) fn owner_of(value: &Outline) -> Option<Owner> {
    match value {
        Outline::Struct(name, _) => Some((name, None)),
        Outline::Variant(variant) if variant.fields.is_some() => Some((variant.owner, Some(variant.name))),
        _ => None,
    }
}

pub(super) fn named_fields(value: &Outline) -> Option<&[WrittenField]> {
    match value {
        Outline::Struct(_, fields) => Some(fields),
        Outline::Variant(variant) => named_fields(variant.fields.as_ref()?),
        _ => None,
    }
}

pub(super) fn named_fields_mut(value: &mut Outline) -> Option<&mut Vec<WrittenField>> {
    match value {
        Outline::Struct(_, fields) => Some(fields),
        Outline::Variant(variant) => named_fields_mut(variant.fields.as_mut()?),
        _ => None,
    }
}
