//! Shows an outline as a writer sees it that lacks some nested fields. A variant with fields counts as a struct here.

use crate::schema::outline::{Outline, WrittenField};
use crate::schema::shape::Added;

/// The name of a type, and that of its variant.
pub(super) type Owner = (&'static str, Option<&'static str>);

/// Has the nested fields that attributes have added after the version of the writer.
#[derive(Clone, Copy, Default)]
pub(super) struct Sight(pub(super) &'static [Added]);

impl Sight {
    pub(super) fn lacks(self, owner: Owner, field: &str) -> bool {
        self.0.iter().any(|added| added.is(owner, field))
    }

    /// Returns the value without the lacking fields, in a form that can be compared.
    pub(super) fn seen(self, value: &Outline) -> Outline {
        let mut seen = value.clone();
        self.hide(&mut seen);
        seen.with_sorted_maps()
    }

    fn hide(self, value: &mut Outline) {
        if let Some((owner, fields)) = owner_of(value).zip(named_fields_mut(value)) {
            fields.retain(|(name, _)| !self.lacks(owner, name));
        }
        match named_fields_mut(value) {
            Some(fields) => fields.iter_mut().flat_map(|(_, part)| part).for_each(|part| self.hide(part)),
            None => value.parts_mut().into_iter().for_each(|part| self.hide(part)),
        }
    }

    /// Returns the `id` of a struct, which may be wrapped.
    pub(super) fn id(self, value: &Outline) -> Option<&Outline> {
        let value = unwrapped(value);
        let owner = owner_of(value)?;
        let (_, id) = named_fields(value)?.iter().find(|(name, _)| is_id(name) && !self.lacks(owner, name))?;
        id.as_ref().filter(|id| **id != Outline::Option(None))
    }

    /// Returns what a value would have kept if it had moved: its `id`, or all else. Both come with the name of its type.
    pub(super) fn traces(self, value: &Outline) -> impl Iterator<Item = (Option<&'static str>, Outline)> {
        let value = unwrapped(value);
        let mut rest = self.seen(value);
        named_fields_mut(&mut rest).into_iter().for_each(|fields| fields.retain(|(name, _)| !is_id(name)));

        let name = owner_of(value).map(|(name, _)| name);
        self.id(value).cloned().into_iter().chain([rest]).map(move |trace| (name, trace))
    }
}

/// Serde may have renamed the field to `Id`, `ID` or `_id`.
fn is_id(field: &str) -> bool {
    field.trim_start_matches('_').eq_ignore_ascii_case("id")
}

fn unwrapped(value: &Outline) -> &Outline {
    match value {
        Outline::Option(Some(inner)) | Outline::Newtype(inner) => unwrapped(inner),
        Outline::Variant(variant) => match &variant.fields {
            Some(Outline::Newtype(inner)) => unwrapped(inner),
            _ => value,
        },
        _ => value,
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
