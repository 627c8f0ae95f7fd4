//! The names of a record's own fields: in Rust, for serde, and in other versions.

use std::ops::RangeInclusive;

use super::declaration::split_label;
use super::{IndexDescriptor, RecordDescriptor, VersionDescriptor};
use crate::schema::shape::{Field, Kind};

/// A value of serde's `rename_all`.
#[derive(Clone, Copy)]
pub(super) enum Case {
    Snake,
    Camel,
    Pascal,
    Kebab,
    Screaming,
}

impl Case {
    pub(super) fn apply(self, field: &str) -> String {
        let capitalized = |word: &str| {
            let mut letters = word.chars();
            String::from_iter(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters))
        };
        match self {
            Case::Snake => field.to_owned(),
            Case::Camel => {
                let (first, rest) = field.split_once('_').unwrap_or((field, ""));
                first.to_owned() + &Case::Pascal.apply(rest)
            }
            Case::Pascal => field.split('_').map(capitalized).collect(),
            Case::Kebab => field.replace('_', "-"),
            Case::Screaming => field.to_ascii_uppercase(),
        }
    }
}

pub(super) fn to_snake_case(name: &str) -> String {
    let mut snake = String::new();
    let mut follows_lowercase = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && follows_lowercase {
            snake.push('_');
        }
        follows_lowercase = letter.is_ascii_lowercase() || letter.is_ascii_digit();
        snake.push(if letter.is_alphanumeric() { letter.to_ascii_lowercase() } else { '_' });
    }
    snake
}

impl IndexDescriptor {
    /// Returns the names in Rust of its fields.
    pub(super) fn sources(&self) -> Vec<String> {
        self.fields().iter().map(|label| split_label(label).1.to_owned()).collect()
    }

    pub(super) fn covers_only(&self, field: &str) -> bool {
        self.sources() == [field]
    }
}

impl VersionDescriptor {
    /// The versions that the derive generates from one struct all have its name.
    pub(in crate::schema) fn struct_name(&self) -> Option<&str> {
        self.shape.types.first().map(|root| root.name.as_str())
    }

    pub(super) fn struct_fields(&self) -> &[Field] {
        match self.shape.types.first().map(|root| &root.kind) {
            Some(Kind::Struct(fields)) => fields,
            _ => &[],
        }
    }

    pub(super) fn has_field(&self, serde_name: &str) -> bool {
        self.struct_fields().iter().any(|field| field.name == serde_name)
    }

    pub(super) fn is_in_a_key(&self, field: &str) -> bool {
        self.indexes.iter().flat_map(IndexDescriptor::sources).chain(self.key_fields.clone()).any(|it| it == field)
    }

    pub(super) fn rust_name<'n>(&'n self, serde_name: &'n str) -> &'n str {
        self.for_tools.rust_names.get(serde_name).map_or(serde_name, String::as_str)
    }

    pub(super) fn serde_name(&self, rust_name: &str) -> Option<&str> {
        self.struct_fields().iter().map(|field| &*field.name).find(|name| self.rust_name(name) == rust_name)
    }

    /// Returns the values of `rename_all` that explain the most names.
    pub(super) fn cases(&self) -> impl Iterator<Item = Case> {
        let explained = |case: Case| {
            self.struct_fields().iter().filter(|it| case.apply(self.rust_name(&it.name)) == it.name).count()
        };
        let all = [Case::Snake, Case::Camel, Case::Pascal, Case::Kebab, Case::Screaming];
        let most = all.into_iter().map(explained).max();
        all.into_iter().filter(move |case| Some(explained(*case)) == most)
    }

    /// Follows serde's name of a field from the previous version to this one. `None` if it is gone.
    pub(super) fn later_name<'n>(&'n self, field: &'n str, previous: &VersionDescriptor) -> Option<&'n str> {
        match &self.for_tools.former_fields {
            Some(former) => former.get(field).map_or(Some(field), Option::as_deref),
            None if self.has_field(field) => Some(field),
            // An earlier release has not stored its renames, so a new field of the same type counts as one.
            None => {
                let form = &previous.struct_fields().iter().find(|old| old.name == field)?.form;
                let gone = previous.struct_fields().iter().filter(|it| it.form == *form && !self.has_field(&it.name));
                let new = self.struct_fields().iter().filter(|it| it.form == *form && !previous.has_field(&it.name));
                gone.zip(new).find(|(gone, _)| gone.name == field).map(|(_, new)| &*new.name)
            }
        }
    }

    /// The reverse of [`later_name`](Self::later_name). `None` if the field is new.
    pub(super) fn former_name<'p>(&self, field: &str, previous: &'p VersionDescriptor) -> Option<&'p str> {
        previous.struct_fields().iter().map(|old| &*old.name).find(|old| self.later_name(old, previous) == Some(field))
    }
}

impl RecordDescriptor {
    /// Follows the name in Rust of a field from the first of these versions to the last one that has it.
    pub(super) fn later_rust_name(&self, field: &str, versions: RangeInclusive<u8>) -> String {
        let mut name = field;
        for pair in self.versions.windows(2).filter(|pair| pair.iter().all(|it| versions.contains(&it.version))) {
            let Some(later) = pair[0].serde_name(name).and_then(|it| pair[1].later_name(it, &pair[0])) else { break };
            name = pair[1].rust_name(later);
        }
        name.to_owned()
    }

    /// Returns the versions that attributes have declared up to this one, each after its predecessor.
    #[cfg(feature = "json")]
    fn steps_to(&self, version: u8) -> Vec<&[VersionDescriptor]> {
        let pairs = self.versions.windows(2).rev().filter(|pair| pair[1].version <= version);
        let mut steps = Vec::from_iter(pairs.take_while(|pair| pair[1].for_tools.former_fields.is_some()));
        steps.reverse();
        steps
    }

    /// Returns serde's names that only earlier versions have, each with its name in this one, or `None` if it is retired.
    #[cfg(feature = "json")]
    pub fn former_fields(&self, version: &VersionDescriptor) -> Vec<(&str, Option<&str>)> {
        let mut former: Vec<(&str, Option<&str>)> = Vec::new();
        for pair in self.steps_to(version.version) {
            for (_, name) in &mut former {
                *name = name.and_then(|name| pair[1].later_name(name, &pair[0]));
            }
            former.extend(pair[1].for_tools.former_fields.iter().flatten().map(|(old, new)| (&**old, new.as_deref())));
            // A value under an old name has the old type, and may have another unit.
            former.retain(|(_, name)| pair[1].for_tools.retyped_fields.iter().all(|retyped| Some(&**retyped) != *name));
        }
        former.retain(|(old, _)| !version.has_field(old));
        former
    }

    /// Returns the step that has moved a former field. It may have been renamed before that.
    #[cfg(feature = "json")]
    pub fn moving_step<'d>(&'d self, version: &VersionDescriptor, mut field: &'d str) -> Option<&'d str> {
        for pair in self.steps_to(version.version) {
            if let Some(step) = pair[1].for_tools.moved_fields.get(field) {
                return Some(step);
            }
            field = pair[1].later_name(field, &pair[0])?;
        }
        None
    }

    /// Returns serde's names of the fields that `since` has added up to this version.
    #[cfg(feature = "json")]
    pub fn added_fields<'v>(&'v self, version: &'v VersionDescriptor) -> Vec<&'v str> {
        let steps = self.steps_to(version.version);
        let first_name = |name: &'v str| steps.iter().try_rfold(name, |name, pair| pair[1].former_name(name, &pair[0]));
        version.struct_fields().iter().map(|field| &*field.name).filter(|name| first_name(name).is_none()).collect()
    }
}
