//! Says how a program declares the changes for which it is refused.
//!
//! Invariants:
//! - The steps cover all changes of a record type, under one new version. So the program starts after it has followed them once.
//! - A step that erases values says so, and how to keep them. A rename is always offered before it.
//! - A step corrects an attribute that a field already has, since a second one would not compile or have no effect.

use super::field_names::to_snake_case;
use super::field_remedy::FieldRemedy;
use super::index_remedy::index_steps;
use super::type_remedy::TypeChanges;
use super::{Descriptor, RecordDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::expiry::EXPIRY;
use crate::schema::key::KeyForm;
use crate::schema::shape::{Change, Difference, Form, Member};

pub(super) const MIGRATION_STEP: &str = "a migration step (`Migrations::for_each`)";

/// Says what to do with a program whose newest version of a record type is `newest`, and that lacks a version in use.
pub fn missing_version_remedy(newest: u8, missing: u8) -> String {
    if missing > newest {
        format!(
            "this program is older than the data: run a release with version {missing}. If you have deleted what that version \
             has added, put it back with its `since`, and declare it `retired`, which erases its values. In an agreed type, \
             {MIGRATION_STEP} can copy them first"
        )
    } else {
        format!("this program no longer reads version {missing}: first run a release that converts those records")
    }
}

/// The last version in which a record type of the program differs from the stored one.
pub(super) struct Mismatch<'d> {
    pub(super) program: &'d RecordDescriptor,
    pub(super) stored: &'d RecordDescriptor,
    pub(super) ours: &'d VersionDescriptor,
    pub(super) theirs: &'d VersionDescriptor,
    pub(super) differences: Vec<Difference<'d>>,
    /// Migration steps cannot read or write such a type.
    pub(super) is_eventual: bool,
}

impl<'d> Mismatch<'d> {
    pub(super) fn find(program: &'d RecordDescriptor, stored: &'d RecordDescriptor, is_eventual: bool) -> Option<Self> {
        let mut pairs = program.versions.iter().filter_map(|ours| Some((ours, stored.version(ours.version)?)));
        let (ours, theirs) = pairs.rfind(|(ours, theirs)| !ours.is_same(theirs))?;
        Some(Mismatch {
            program,
            stored,
            ours,
            theirs,
            differences: ours.shape.differences(&theirs.shape),
            is_eventual,
        })
    }

    pub(super) fn newest(&self) -> &'d VersionDescriptor {
        self.program.versions.last().unwrap_or(self.ours)
    }

    pub(super) fn newest_stored(&self) -> u8 {
        self.stored.versions.last().unwrap_or(self.theirs).version
    }

    /// Returns the version that has the changes. It is a stored one if the user has deleted their attributes.
    pub(super) fn next(&self) -> u8 {
        let is_in_the_past = self.ours.version < self.newest_stored();
        if is_in_the_past { self.ours.version + 1 } else { self.newest().version.saturating_add(1) }
    }

    pub(super) fn steps(&self, schema: &Descriptor, stored_schema: &Descriptor) -> Vec<String> {
        let types = TypeChanges::of(self, stored_schema);
        if let Some(step) = self.only_step(&types) {
            return vec![step];
        }

        let mut differences = Vec::from_iter(&self.differences);
        differences.retain(|difference| !difference.path.first().is_some_and(|field| types.converts(field)));
        differences.sort_by_key(|difference| match difference.change {
            Change::Renamed { .. } => 0,
            Change::Reordered(_) => 1,
            _ => 2,
        });
        let mut steps = FieldRemedy::new(self).renames_in_rust();
        steps.extend(differences.into_iter().filter_map(|difference| self.step(difference)));
        steps.extend(types.steps(self));

        match (self.ours.encoding, self.theirs.encoding) {
            (Encoding::Bincode, Encoding::Json) => steps.push("add `#[netabase(json)]` to the record".to_owned()),
            (Encoding::Json, Encoding::Bincode) => {
                steps.push(format!(
                    "add `#[netabase(json(since = {}))]` to the record, and delete any other `json`",
                    self.next()
                ));
            }
            _ => {}
        }
        steps.extend(index_steps(schema, self));
        steps
    }

    /// Returns the remedy if attributes on fields cannot declare all changes.
    fn only_step(&self, types: &TypeChanges<'_>) -> Option<String> {
        let Mismatch { ours, theirs, .. } = *self;
        let newest = self.newest();
        if newest.version < self.newest_stored() {
            return Some(missing_version_remedy(newest.version, self.newest_stored()));
        }
        if let Some(kept) = ours.struct_name().filter(|name| Some(*name) != newest.struct_name()) {
            return Some(format!(
                "`{kept}` reads the stored records: undo this change in it, with copies of changed types"
            ));
        }

        // An enum in the key can get a variant.
        let has_nested_change = self.differences.iter().any(|difference| !difference.path.is_empty());
        if !theirs.key_fields.iter().map(|field| self.successor_of(field)).eq(ours.key_fields.iter().cloned())
            || (ours.key.bare() != theirs.key.bare() && !has_nested_change)
            || types.converts_key()
        {
            return Some(self.new_key());
        }

        // `rename_all` holds for all versions of a struct, and so does a `rename` on each field.
        if self.has_other_spelling() {
            let undo = "undo the new spelling of the fields, such as a `rename_all`";
            if !ours.shape.merged_parts().is_empty() {
                return Some(format!("{undo}: a record with a merged field keeps it"));
            }
            return Some(format!("{undo}. To store the new names instead, {}", self.conversion()));
        }

        // `retyped` needs field names. A type such as `Uuid` has another shape in JSON.
        let has_other_unnamed_type = ours.struct_fields().first().is_none_or(|field| field.name == "0")
            && ours.encoding == theirs.encoding
            && self.differences.iter().any(|difference| matches!(difference.change, Change::Retyped { .. }));
        (has_other_unnamed_type || self.has_other_ttl()).then(|| self.conversion())
    }

    fn new_key(&self) -> String {
        let copy = if self.is_eventual {
            "in your program".to_owned()
        } else {
            format!(
                "in {MIGRATION_STEP}. With `#[netabase(retired)]` on the old variant of the schema, the old records are erased after that step. \
                 Name the step there in `moved_by`"
            )
        };
        format!(
            "no version can change the key: undo that change. For the new key, add a record type with \
             another name, and copy the records {copy}"
        )
    }

    fn has_other_spelling(&self) -> bool {
        self.changes_of_record().filter(|change| change.is_respelling()).any(|change| {
            let Change::Renamed { old, new } = change else { return false };
            self.stored_rust_name(old.name) == self.ours.rust_name(new.name)
        })
    }

    fn has_other_ttl(&self) -> bool {
        let field = |version: &VersionDescriptor| version.indexes.iter().find(|it| it.name == EXPIRY)?.fields().pop();
        field(self.ours).filter(|field| !self.is_added(field)) != field(self.theirs).map(|it| self.successor_of(&it))
    }

    fn conversion(&self) -> String {
        let name = self.newest().struct_name().unwrap_or("Record");
        let old = format!("{name}V{}", self.newest_stored());
        format!(
            "copy the struct of the last release as `{old}`, with the old form of each changed type. In `{name}`, delete each \
             `since`, `renamed` and `retyped`, and what is retired, and write `#[netabase(version = {}, from = {old}, into = {old})]` on it. \
             Implement `From` in both directions: a value that it does not copy is erased, also by a put during a trial",
            self.newest_stored().saturating_add(1)
        )
    }

    fn step(&self, Difference { owner, path, change }: &Difference<'_>) -> Option<String> {
        let next = self.next();
        let fields = FieldRemedy::new(self);
        Some(match (change, path.is_empty()) {
            (Change::Retyped { .. }, _) => return None,
            (Change::Renamed { old, new }, true) => fields.rename(old, new),
            (Change::Removed(old), true) => fields.other_renames(owner, old) + &fields.removal(old),
            (Change::Added(new), true) => fields.addition(new) + self.unless_renamed(owner, new),
            (Change::Reordered(names), true) => {
                let names = Vec::from_iter(names.iter().map(|name| self.name_in_source(name)));
                format!("restore the order `{}` in `{owner}`", names.join(", "))
            }
            (Change::Reordered(names), false) => format!("restore the order `{}` in `{owner}`", names.join(", ")),
            (Change::Renamed { old, new }, false) => self.nested_rename(owner, old.name, new),
            (Change::Removed(old), false) => {
                format!("keep `{}` {} in `{owner}`: stored records have it", old.declaration, place(old.previous))
            }
            (Change::Added(new), false) => {
                let has_default = match new.form() {
                    None | Some(Form::Option(_)) => true,
                    Some(Form::Leaf(_) | Form::Seq(_) | Form::Map(..)) => self.ours.encoding == Encoding::Bincode,
                    Some(_) => false,
                };
                let default = if has_default { "" } else { ", and `#[serde(default)]` to that field" };
                let taken = self
                    .nested_since(owner, new.name)
                    .map(|taken| format!(". Delete that name from `since({taken}, …)`"));
                format!("add `#[netabase(since({next}, \"{owner}::{}\"))]` to the record{default}", new.name)
                    + &taken.unwrap_or_default()
                    + self.unless_renamed(owner, new)
            }
        })
    }

    /// Returns the version in which the program already declares a nested field or a variant as new.
    fn nested_since(&self, owner: &str, name: &str) -> Option<u8> {
        let adds =
            |it: &Difference<'_>| it.owner == owner && matches!(&it.change, Change::Added(new) if new.name == name);
        let mut pairs = self.program.versions.windows(2).filter(|pair| pair[1].for_tools.former_fields.is_some());
        pairs.find(|pair| pair[1].shape.differences(&pair[0].shape).iter().any(adds)).map(|pair| pair[1].version)
    }

    /// Only the user knows which new member has replaced an old one.
    fn unless_renamed(&self, owner: &str, added: &Member<'_>) -> &'static str {
        let may_be_renamed = self.changes_in(owner).any(|change| match change {
            Change::Renamed { new, .. } => new.form() == added.form(),
            other => matches!(other, Change::Removed(_)),
        });
        if may_be_renamed { ". Skip this line if that is a new name for stored values" } else { "" }
    }

    fn nested_rename(&self, owner: &str, old: &str, new: &Member<'_>) -> String {
        let mut keys = self.theirs.indexes.iter().map(|index| &index.form).chain([&self.theirs.key]);
        if keys.any(|key| has_variant(key, old)) {
            return format!("keep the name `{old}` in `{owner}`: a key or an index stores it");
        }

        let others = String::from_iter(self.changes_in(owner).filter_map(|change| match change {
            Change::Added(other) if other.form() == new.form() => Some(format!(" or `{}`", other.name)),
            _ => None,
        }));
        format!(
            "if `{old}` was renamed, add `{}` to its new name, `{}`{others}, in `{owner}`. Otherwise keep `{old}`",
            serde_rename(old),
            new.name
        )
    }

    pub(super) fn changes_in(&self, owner: &str) -> impl Iterator<Item = &Change<'d>> {
        self.differences.iter().filter(move |difference| difference.owner == owner).map(|difference| &difference.change)
    }

    fn changes_of_record(&self) -> impl Iterator<Item = &Change<'d>> {
        self.differences.iter().filter(|difference| difference.path.is_empty()).map(|difference| &difference.change)
    }

    pub(super) fn added(&self) -> impl Iterator<Item = &Member<'d>> {
        self.changes_of_record().filter_map(|change| if let Change::Added(new) = change { Some(new) } else { None })
    }

    /// Takes the name in Rust.
    pub(super) fn is_added(&self, field: &str) -> bool {
        self.added().any(|new| self.ours.rust_name(new.name) == field)
    }

    /// A directory of an earlier release has only serde's names.
    pub(super) fn stored_rust_name(&self, serde_name: &str) -> String {
        to_snake_case(self.theirs.rust_name(serde_name))
    }

    /// Follows serde's name of a stored field through a probable rename.
    pub(super) fn new_serde_name(&self, stored: &'d str) -> &'d str {
        let renamed = self.changes_of_record().find_map(|change| match change {
            Change::Renamed { old, new } if old.name == stored => Some(new.name),
            _ => None,
        });
        renamed.unwrap_or(stored)
    }

    /// Follows the name in Rust of a stored field to the program's form of the same version.
    fn successor_of(&self, field: &str) -> String {
        let stored = self.theirs.struct_fields().iter().find(|stored| self.stored_rust_name(&stored.name) == field);
        let successor = stored.map(|stored| self.new_serde_name(&stored.name)).filter(|name| self.ours.has_field(name));
        successor.map_or(field, |name| self.ours.rust_name(name)).to_owned()
    }

    /// Follows it further, to the struct that the user sees.
    pub(super) fn stored_name_in_source(&self, field: &str) -> String {
        self.program.later_rust_name(&self.successor_of(field), self.ours.version..=u8::MAX)
    }

    pub(super) fn name_in_source(&self, serde_name: &str) -> String {
        self.program.later_rust_name(self.ours.rust_name(serde_name), self.ours.version..=u8::MAX)
    }
}

fn has_variant(key: &KeyForm, variant: &str) -> bool {
    match key {
        KeyForm::Variants(names) => names.iter().any(|name| to_snake_case(name) == to_snake_case(variant)),
        KeyForm::Spelled(_, inner) | KeyForm::Option(inner) => has_variant(inner, variant),
        KeyForm::Tuple(parts) => parts.iter().any(|part| has_variant(part, variant)),
        KeyForm::Fields(parts) => parts.iter().any(|(_, part)| has_variant(part, variant)),
        _ => false,
    }
}

pub(super) fn serde_rename(name: &str) -> String {
    format!("#[serde(rename = \"{name}\")]")
}

pub(super) fn place(previous: Option<&str>) -> String {
    previous.map_or("at the top".to_owned(), |previous| format!("below `{previous}`"))
}
