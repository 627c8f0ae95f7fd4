//! Takes parts of one outline into another one of the same type.

use std::collections::BTreeMap;

use super::moved::{ByIdentity, has_other_id, is_another};
use super::origins::{id, origins};
use super::{Outline, WrittenField};
use crate::schema::shape::Added;

/// The name of a type, and that of its variant.
type Owner = (&'static str, Option<&'static str>);

impl Outline {
    /// Returns the number of fields of a record.
    pub(in crate::schema) fn top_level_parts(&self) -> usize {
        match self {
            Outline::Struct(_, fields) => fields.len(),
            Outline::Tuple(elements) => elements.len(),
            Outline::Map(entries) => entries.len(),
            _ => 0,
        }
    }

    /// Returns this record with one field of the other one. `None` if that changes nothing.
    pub(in crate::schema) fn with_part_of(&self, other: &Outline, position: usize) -> Option<Outline> {
        fn replaced<T: Clone + PartialEq>(ours: &[T], position: usize, part: &T) -> Option<Vec<T>> {
            (ours.get(position) != Some(part)).then(|| {
                let after = ours.iter().skip(position + 1);
                ours.iter().take(position).chain([part]).chain(after).cloned().collect()
            })
        }

        match (self, other) {
            (Outline::Struct(name, ours), Outline::Struct(_, theirs)) => {
                Some(Outline::Struct(name, replaced(ours, position, theirs.get(position)?)?))
            }
            (Outline::Tuple(ours), Outline::Tuple(theirs)) => {
                Some(Outline::Tuple(replaced(ours, position, theirs.get(position)?)?))
            }
            // With `flatten`, a record is a map.
            (Outline::Map(ours), Outline::Map(theirs)) => {
                let entry = theirs.get(position)?;
                let position = ours.iter().position(|(key, _)| *key == entry.0).unwrap_or(ours.len());
                Some(Outline::Map(replaced(ours, position, entry)?))
            }
            _ => None,
        }
    }

    /// Takes these nested fields from the other value, wherever both have the struct that contains them.
    pub(in crate::schema) fn keep_fields(&mut self, other: &Outline, kept: &[Added]) {
        if kept.is_empty() {
            return;
        }

        let written = self.clone();
        self.keep_in_place(other, kept);
        let [written, theirs] = [&written, other].map(ByIdentity::of);
        self.for_each_part(&mut |part| {
            if let Some(theirs) = written.get(part).and(theirs.get(part))
                && (id(part).is_some() || part.without(kept) == theirs.without(kept))
            {
                part.keep_in_place(theirs, kept);
            }
        });
    }

    fn keep_unless_replaced(&mut self, other: &Outline, kept: &[Added]) {
        let is_replaced = has_other_id(self, other) && is_another(&self.without(kept), &other.without(kept));
        if !is_replaced {
            self.keep_in_place(other, kept);
        }
    }

    fn keep_in_place(&mut self, other: &Outline, kept: &[Added]) {
        match (self, other) {
            (Outline::Option(Some(ours)), Outline::Option(Some(theirs)))
            | (Outline::Newtype(ours), Outline::Newtype(theirs)) => ours.keep_in_place(theirs, kept),
            (Outline::Tuple(ours), Outline::Tuple(theirs)) => {
                ours.iter_mut().zip(theirs).for_each(|(ours, theirs)| ours.keep_unless_replaced(theirs, kept));
            }
            (Outline::Seq(ours), Outline::Seq(theirs)) => keep_in_elements(ours, theirs, kept),
            (Outline::Map(ours), Outline::Map(theirs)) => {
                let theirs: BTreeMap<_, _> = theirs.iter().map(|(key, value)| (key, value)).collect();
                for (key, value) in ours {
                    if let Some(theirs) = theirs.get(key) {
                        value.keep_unless_replaced(theirs, kept);
                    }
                }
            }
            (Outline::Struct(name, ours), Outline::Struct(_, theirs)) => {
                keep_in_fields(ours, theirs, (name, None), kept)
            }
            (Outline::Variant(ours), Outline::Variant(theirs)) if ours.name == theirs.name => {
                let owner = (ours.owner, Some(ours.name));
                match (&mut ours.fields, &theirs.fields) {
                    (Some(Outline::Struct(_, ours)), Some(Outline::Struct(_, theirs))) => {
                        keep_in_fields(ours, theirs, owner, kept);
                    }
                    (Some(ours), Some(theirs)) => ours.keep_in_place(theirs, kept),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// Returns the value without these nested fields, in a form that can be compared.
    fn without(&self, dropped: &[Added]) -> Outline {
        let mut outline = self.clone();
        outline.drop_fields(None, dropped);
        outline.with_sorted_maps()
    }

    fn drop_fields(&mut self, variant: Option<Owner>, dropped: &[Added]) {
        let drop_in = |part: &mut Outline| part.drop_fields(None, dropped);
        match self {
            Outline::Option(Some(inner)) | Outline::Newtype(inner) => drop_in(inner),
            Outline::Seq(elements) | Outline::Tuple(elements) => elements.iter_mut().for_each(drop_in),
            Outline::Map(entries) => entries.iter_mut().map(|(_, value)| value).for_each(drop_in),
            Outline::Struct(name, fields) => {
                let owner = variant.unwrap_or((name, None));
                fields.retain(|(field, _)| !is_among(dropped, owner, field));
                fields.iter_mut().flat_map(|(_, value)| value).for_each(drop_in);
            }
            Outline::Variant(variant) => {
                let owner = (variant.owner, Some(variant.name));
                variant.fields.iter_mut().for_each(|fields| fields.drop_fields(Some(owner), dropped));
            }
            _ => {}
        }
    }
}

fn is_among(members: &[Added], owner: Owner, field: &str) -> bool {
    members.iter().any(|member| member.is(owner, field))
}

fn keep_in_fields(ours: &mut [WrittenField], theirs: &[WrittenField], owner: Owner, kept: &[Added]) {
    for ((name, ours), (_, theirs)) in ours.iter_mut().zip(theirs) {
        if is_among(kept, owner, name) {
            ours.clone_from(theirs);
        } else if let Some((ours, theirs)) = ours.as_mut().zip(theirs.as_ref()) {
            ours.keep_unless_replaced(theirs, kept);
        }
    }
}

fn keep_in_elements(ours: &mut [Outline], theirs: &[Outline], kept: &[Added]) {
    let seen = |elements: &[Outline]| Vec::from_iter(elements.iter().map(|element| element.without(kept)));
    let origins = origins(&seen(ours), &seen(theirs));
    for (element, origin) in ours.iter_mut().zip(origins) {
        if let Some(origin) = origin {
            element.keep_in_place(&theirs[origin], kept);
        }
    }
}
