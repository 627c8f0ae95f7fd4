//! What tools must know about the fields of a version, although its shape does not show it.
//!
//! The stored bytes do not depend on these notes, so no fingerprint covers them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ValueFormat;
use crate::schema::codec::Encoding;
use crate::schema::merge;
use crate::schema::outline::Outline;
use crate::schema::shape::{Form, Meaning, Shape};

/// The number of a type in the shape, and the position of a field among those of all its variants.
pub(crate) type FieldPlace = (u32, u32);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FieldNotes {
    /// The fields that contain a text with a meaning, each with its form in `Mode::Described`.
    pub(crate) meanings: Vec<(FieldPlace, Form)>,
    /// The rest is only for a version in JSON. These fields have no default.
    pub(crate) required: Vec<FieldPlace>,
    /// serde leaves these out while they have their default.
    pub(crate) skipped: Vec<FieldPlace>,
    /// The types that write a field which they do not read, such as a `tag`.
    pub(crate) with_more_fields: Vec<u32>,
}

/// What happens to a record whose JSON lacks a field. Of two types with the same name, the greater result counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Absence {
    Refused,
    Defaulted,
    Skipped,
}

/// The name of a struct or a variant, and that of its field.
type FieldName = (&'static str, &'static str);

impl FieldNotes {
    pub(crate) fn is_empty(&self) -> bool {
        *self == FieldNotes::default()
    }

    /// `samples` together have all variants. There are none if a field rejects every sample, and no field is then known as required.
    pub(super) fn of(format: &ValueFormat, described: Option<&Shape>, samples: &[Outline]) -> FieldNotes {
        let mut notes = FieldNotes::default();
        if let Some(described) = described {
            notes.meanings = meanings(&format.shape, described);
        }
        if format.encoding == Encoding::Json {
            notes.add_absences(&format.shape, &absences(format, samples));
        }
        notes
    }

    fn add_absences(&mut self, shape: &Shape, absences: &BTreeMap<FieldName, Absence>) {
        for (id, known) in (0..).zip(&shape.types) {
            let fields = known.kind.fields();
            let names: Vec<_> =
                fields.iter().map(|(variant, it)| (variant.unwrap_or(&known.name), &*it.name)).collect();
            let owners: BTreeSet<&str> = names.iter().map(|(owner, _)| *owner).collect();

            let written = absences.iter().filter(|((owner, _), _)| owners.contains(owner));
            for (name, absence) in written {
                match ((0..).zip(&names).find(|(_, read)| *read == name), absence) {
                    (Some((position, _)), Absence::Refused) => self.required.push((id, position)),
                    (Some((position, _)), Absence::Skipped) => self.skipped.push((id, position)),
                    (Some(_), Absence::Defaulted) => {}
                    (None, _) => self.with_more_fields.push(id),
                }
            }
        }
        self.with_more_fields.dedup();
    }
}

/// Pairs the fields of both shapes by their names.
fn meanings(stored: &Shape, described: &Shape) -> Vec<(FieldPlace, Form)> {
    let mut found = BTreeMap::new();
    let mut visited = BTreeSet::new();
    let mut pairs = vec![(&stored.root, &described.root)];
    while let Some((ours, theirs)) = pairs.pop() {
        let Form::Type(id) = ours else {
            pairs.extend(ours.children().into_iter().zip(theirs.children()));
            continue;
        };
        let known = &stored.types[*id as usize];
        if merge::TYPE_NAMES.contains(&&*known.name) {
            // JSON shows only its first part, the value.
            pairs.extend(known.kind.forms().first().map(|value| (*value, theirs)));
            continue;
        }
        let Form::Type(their_id) = theirs else { continue };
        if !visited.insert(id) {
            continue;
        }

        let their_fields = described.types[*their_id as usize].kind.fields();
        for (position, (variant, field)) in (0..).zip(known.kind.fields()) {
            let same = their_fields.iter().find(|(other, their)| *other == variant && their.name == field.name);
            let Some((_, their)) = same else { continue };
            pairs.push((&field.form, &their.form));
            if their.form.has(&|form| Meaning::of(form).is_some()) {
                found.insert((*id, position), their.form.clone());
            }
        }
    }
    found.into_iter().collect()
}

/// Leaves out each field of the samples in turn, and lets the Rust type read the rest.
fn absences(format: &ValueFormat, samples: &[Outline]) -> BTreeMap<FieldName, Absence> {
    let mut absences = BTreeMap::new();
    let mut tried = BTreeSet::new();
    for sample in samples.iter().filter(|sample| read_again(format, sample).is_some()) {
        for (owner, fields) in sample.structs() {
            // Most samples differ in one variant only.
            if !tried.insert((owner, fields.clone())) {
                continue;
            }
            for field in &fields {
                let absence = match read_again(format, &sample.without_field(owner, &fields, field)) {
                    None => Absence::Refused,
                    Some(read) if read.skips(owner, field) => Absence::Skipped,
                    Some(_) => Absence::Defaulted,
                };
                let known = absences.entry((owner, *field)).or_insert(absence);
                *known = absence.max(*known);
            }
        }
    }
    absences
}

fn read_again(format: &ValueFormat, outline: &Outline) -> Option<Outline> {
    format.outline_of(&format.payload(outline).ok()?).ok().map(|(read, _)| read)
}
