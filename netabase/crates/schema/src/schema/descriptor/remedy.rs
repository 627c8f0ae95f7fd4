//! Says how a program declares a change for which it is refused.
//!
//! For an index, the remedy is its whole history: as the data has it in the stored versions, and as the program has it afterwards.
//!
//! ```text
//! version  1: stored   2: stored   3: the program
//! email    -           index       unique           ─▶  index(since = 2, retired = 3), unique(since = 3)
//! ```

use std::collections::BTreeSet;

use super::declaration::{Declaration, Place, declarations};
use super::{Descriptor, RecordDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::shape::{Field, Kind};

/// Says what to do with a program whose newest version of a record type is `newest`, and that lacks a version in use.
pub fn missing_version_remedy(newest: u8, missing: u8) -> String {
    if missing > newest {
        format!("this program is older than the data: run a release with version {missing}")
    } else {
        format!("this program no longer reads version {missing}: first run a release that converts those records")
    }
}

/// A declaration, and the versions that have it.
struct Period {
    declaration: Declaration,
    since: Option<u8>,
    retired: Option<u8>,
}

impl Descriptor {
    /// Returns the remedy for the first version in which a record type of this program differs from the stored one. `None` if the
    /// change needs `version` and `from`.
    pub(super) fn remedy(&self, program: &RecordDescriptor, stored: &RecordDescriptor, version: u8) -> Option<String> {
        let ours = program.version(version)?;
        let theirs = stored.version(version)?;
        let newest = program.versions.last()?;
        let newest_stored = stored.versions.last()?.version;
        let next = newest.version.checked_add(1)?;

        if newest.version < newest_stored {
            return Some(missing_version_remedy(newest.version, newest_stored));
        }
        if ours.encoding == Encoding::Bincode && theirs.encoding == Encoding::Json {
            return Some("add `#[netabase(json)]` to the record".to_owned());
        }
        if let Some(kept) = ours.struct_name().filter(|name| Some(*name) != newest.struct_name()) {
            return Some(format!(
                "`{kept}` reads the stored records: undo this change in it, with copies of changed types"
            ));
        }
        if ours.key.bare() != theirs.key.bare()
            && ours.shape.remedy(&theirs.shape, next).is_none()
            && ours.key_fields == theirs.key_fields
        {
            return Some(
                "no version can change the key: add a record type with another name, and copy the records".to_owned(),
            );
        }
        if ours.encoding != theirs.encoding {
            return Some(format!("add `#[netabase(json(since = {next}))]` to the record"));
        }
        if ours.shape.difference(&theirs.shape).is_some() {
            return ours.shape.remedy(&theirs.shape, next);
        }
        self.index_remedy(program, stored, next)
    }

    fn index_remedy(&self, program: &RecordDescriptor, stored: &RecordDescriptor, next: u8) -> Option<String> {
        let newest = program.versions.last()?;
        let declared = |version: &VersionDescriptor| {
            declarations(self, version, &|field| program.newest_name_of(field, version.version))
        };

        let mut history = Vec::new();
        let mut changed = BTreeSet::new();
        for version in program.versions.iter().filter(|version| version.struct_name() == newest.struct_name()) {
            let wanted = declared(stored.version(version.version).unwrap_or(version));
            changed.extend(declared(version).symmetric_difference(&wanted).map(|it| it.place.clone()));
            history.push((version.version, wanted));
        }
        history.push((next, declared(newest)));

        let periods = periods(&history);
        let steps: Vec<_> = changed.iter().map(|place| step(place, &periods)).collect();
        (!steps.is_empty()).then(|| steps.join(", and "))
    }
}

fn periods(history: &[(u8, BTreeSet<Declaration>)]) -> Vec<Period> {
    let mut periods: Vec<Period> = Vec::new();
    for (position, (version, declared)) in history.iter().enumerate() {
        for period in periods.iter_mut().filter(|period| !declared.contains(&period.declaration)) {
            period.retired.get_or_insert(*version);
        }
        for declaration in declared {
            if !periods.iter().any(|period| period.retired.is_none() && period.declaration == *declaration) {
                let since = (position > 0).then_some(*version);
                periods.push(Period { declaration: declaration.clone(), since, retired: None });
            }
        }
    }

    // A reference creates a plain index by itself.
    periods.retain(|Period { declaration, since, retired }| {
        let mut versions =
            history.iter().filter(|(version, _)| Some(*version) >= *since && retired.is_none_or(|end| *version < end));
        !versions.all(|(_, declared)| declared.iter().any(|other| other.implies(declaration)))
    });
    periods
}

/// Says what to write at one place.
fn step(place: &Place, periods: &[Period]) -> String {
    let here = periods.iter().filter(|period| period.declaration.place == *place);
    let items = Vec::from_iter(here.map(|period| period.declaration.text(period.since, period.retired))).join(", ");
    match place {
        Place::Field(name) | Place::Record(name) if items.is_empty() => format!("remove the index of `{name}`"),
        Place::Field(field) => format!("declare the index of the field `{field}` as `#[netabase({items})]`"),
        Place::Record(index) => format!("declare `by_{index}` on the struct as `#[netabase({items})]`"),
    }
}

impl RecordDescriptor {
    /// Follows a field of a version through later renames. A descriptor does not list them, so a field counts as renamed if it
    /// disappears while one of its type appears.
    fn newest_name_of(&self, field: &str, version: u8) -> String {
        let mut name = field;
        for pair in self.versions.windows(2).filter(|pair| pair[0].version >= version) {
            let Some(old) = pair[0].struct_fields().iter().find(|old| old.name == name) else { break };
            let gone = pair[0].fields_missing_in(&pair[1]).filter(|other| other.form == old.form);
            let new = pair[1].fields_missing_in(&pair[0]).filter(|other| other.form == old.form);
            name = gone.zip(new).find(|(gone, _)| gone.name == name).map_or(name, |(_, new)| &new.name);
        }
        name.to_owned()
    }
}

impl VersionDescriptor {
    /// The versions that the derive generates from one struct all have its name.
    pub(super) fn struct_name(&self) -> Option<&str> {
        self.shape.types.first().map(|root| root.name.as_str())
    }

    fn struct_fields(&self) -> &[Field] {
        match self.shape.types.first().map(|root| &root.kind) {
            Some(Kind::Struct(fields)) => fields,
            _ => &[],
        }
    }

    fn fields_missing_in<'v>(&'v self, other: &'v VersionDescriptor) -> impl Iterator<Item = &'v Field> {
        self.struct_fields().iter().filter(|field| other.struct_fields().iter().all(|known| known.name != field.name))
    }
}
