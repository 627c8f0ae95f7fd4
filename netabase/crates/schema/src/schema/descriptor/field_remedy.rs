//! Says how a refused program declares the fields that it has added to a record, renamed or deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::VersionDescriptor;
use super::field_names::{Case, to_snake_case};
use super::remedy::{MIGRATION_STEP, Mismatch, place, serde_rename};
use super::type_remedy::{Conversion, KEEP_WITH, TypedField};
use crate::schema::expiry::EXPIRY;
use crate::schema::shape::{Change, Form, Member};

/// A field that looks new, but may replace a stored one.
struct Successor<'d> {
    version: &'d VersionDescriptor,
    /// serde's name in that version.
    name: &'d str,
    /// A `since` that leaves it out of the version that differs.
    since: Option<u8>,
}

pub(super) struct FieldRemedy<'d> {
    mismatch: &'d Mismatch<'d>,
}

impl<'d> FieldRemedy<'d> {
    pub(super) fn new(mismatch: &'d Mismatch<'d>) -> Self {
        FieldRemedy { mismatch }
    }

    pub(super) fn addition(&self, new: &Member<'_>) -> String {
        let Mismatch { program, ours, .. } = *self.mismatch;
        let field = ours.rust_name(new.name);
        let indexes = || ours.indexes.iter().filter(|index| index.covers_only(field));
        let mut condition = String::new();
        match new.form() {
            Some(Form::Option(_)) => {}
            _ if indexes().any(|index| index.unique || index.name == EXPIRY) => {
                condition += ", and make it an `Option`";
            }
            form => {
                if matches!(form, Some(Form::Type(_))) {
                    condition += ". Its type needs a `Default`";
                }
                if indexes().any(|index| index.target().is_some() && !ours.for_tools.many.contains(&index.name)) {
                    condition += ". Its default refers to no record, so make it an `Option`, or set it in ";
                    condition += MIGRATION_STEP;
                }
            }
        }

        let attribute = format!("#[netabase(since = {})]", self.mismatch.next());
        let field = self.mismatch.name_in_source(new.name);
        match program.life_of(ours, new.name).since {
            Some(taken) => format!("write `{attribute}` on `{field}` instead of `since = {taken}`{condition}"),
            None => format!("add `{attribute}` to `{field}`{condition}"),
        }
    }

    pub(super) fn rename(&self, old: &Member<'_>, new: &Member<'_>) -> String {
        let Mismatch { program, ours, .. } = *self.mismatch;
        let from = self.mismatch.stored_rust_name(old.name);
        let to = ours.rust_name(new.name);
        let mut attributes = Vec::from_iter((from != to).then(|| self.renamed(&from)));
        // `renamed` changes the name in Rust, from which serde derives the stored one.
        if !ours.cases().any(|case| case.apply(&from) == old.name && case.apply(to) == new.name) {
            attributes.push(serde_rename(old.name));
        }

        let attributes = attributes.join(" ");
        let field = self.mismatch.name_in_source(new.name);
        if from == to {
            return format!("write `{attributes}` on `{field}`: the records have that name");
        }
        let life = program.life_of(ours, new.name);
        if let Some(later) = life.renamed.iter().find(|version| **version > ours.version) {
            return format!(
                "if `{field}` was `{from}`, write `#[netabase(renamed({later}, from = \"{from}\"))]` on it instead of \
                 `from = \"{to}\"`. If not, put `{from}` back"
            );
        }

        let others = self.mismatch.added().filter(|other| other.form() == new.form());
        let others = others.map(|other| self.mismatch.name_in_source(other.name));
        let others = String::from_iter(others.map(|other| format!(" or `{other}`")));
        let declared = self.successions(old, self.declared_as_new());
        let declared = String::from_iter(declared.iter().map(|step| format!(". If {step}")));
        format!(
            "if `{from}` was renamed, add `{attributes}` to its new name, `{field}`{others}{declared}. If it was deleted, {}. \
             If `{field}` is a new field, {}",
            self.retirement(old),
            self.addition(new)
        )
    }

    /// Returns the steps for fields that have kept serde's name. The name in Rust is stored, too, if a key or an index has it.
    pub(super) fn renames_in_rust(&self) -> Vec<String> {
        let Mismatch { ours, theirs, .. } = *self.mismatch;
        let kept = theirs.struct_fields().iter().filter(|field| ours.has_field(&field.name));
        let step = |name: &str| {
            let from = self.mismatch.stored_rust_name(name);
            let is_renamed = from != ours.rust_name(name) && theirs.is_in_a_key(&from);
            is_renamed.then(|| format!("add `{}` to `{}`", self.renamed(&from), self.mismatch.name_in_source(name)))
        };
        kept.filter_map(|field| step(&field.name)).collect()
    }

    fn renamed(&self, from: &str) -> String {
        format!("#[netabase(renamed({}, from = \"{from}\"))]", self.mismatch.next())
    }

    /// A new name may belong to this field, and not to the one for which another line offers it.
    pub(super) fn other_renames(&self, owner: &str, old: &Member<'_>) -> String {
        let from = self.mismatch.stored_rust_name(old.name);
        let names = Vec::from_iter(self.mismatch.changes_in(owner).filter_map(|change| match change {
            Change::Renamed { old: other, new } if other.form() == old.form() => {
                Some(self.mismatch.name_in_source(new.name))
            }
            _ => None,
        }));
        if names.is_empty() {
            return String::new();
        }
        format!(
            "if it is `{from}` that was renamed to `{}`, add `{}` there. Otherwise ",
            names.join("` or `"),
            self.renamed(&from)
        )
    }

    pub(super) fn removal(&self, old: &Member<'_>) -> String {
        let Mismatch { program, ours, .. } = *self.mismatch;
        let field = self.mismatch.stored_rust_name(old.name);
        let mut versions = program.versions.iter().filter(|it| it.struct_name() == ours.struct_name());
        if let Some(version) = versions.rfind(|version| version.has_field(old.name)) {
            // The struct still has the field, with an attribute that leaves it out of a stored version.
            let life = program.life_of(version, old.name);
            if let Some(taken) = life.retired.filter(|retired| *retired <= ours.version) {
                let attribute = format!("#[netabase(retired = {})]", self.mismatch.next());
                return format!("write `{attribute}` on `{field}` instead of `retired = {taken}`. {}", self.erasure());
            }
            if let Some(since) = life.since.filter(|since| *since > ours.version) {
                let successor = Successor { version, name: old.name, since: Some(since) };
                return format!("the records already have `{field}`: {}", self.succession(old, &successor));
            }
        }

        let added = self.mismatch.added().map(|new| Successor { version: ours, name: new.name, since: None });
        let successions = self.successions(old, added.chain(self.declared_as_new()).collect());
        if successions.is_empty() {
            return self.retirement(old);
        }
        format!("if {}. Otherwise {}", successions.join(". If "), self.retirement(old))
    }

    /// Returns a condition and a step for each group of fields that would need the same attributes.
    fn successions(&self, old: &Member<'_>, successors: Vec<Successor<'_>>) -> Vec<String> {
        let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for successor in successors {
            let Successor { version, name, .. } = successor;
            let name = self.mismatch.program.later_rust_name(version.rust_name(name), version.version..=u8::MAX);
            groups.entry(self.succession(old, &successor)).or_default().push(name);
        }

        let field = self.mismatch.stored_rust_name(old.name);
        groups
            .iter()
            .map(|(step, names)| format!("`{field}` was renamed to `{}`, {step}", names.join("` or `")))
            .collect()
    }

    /// Says how a field that looks new takes over the values of a stored one.
    fn succession(&self, old: &Member<'_>, successor: &Successor<'_>) -> String {
        // Without its `since`, that version might be unused, and no later one would compile.
        let version =
            successor.since.filter(|since| *since > self.mismatch.newest_stored()).unwrap_or(self.mismatch.next());
        let mut items = self.history_of(old.name);
        if successor.name != old.name {
            items.push(format!("renamed({version}, from = \"{}\")", self.mismatch.stored_rust_name(old.name)));
        }

        let mut explanation = self.former_with(old).to_owned();
        let types =
            TypedField::find(self.mismatch.theirs, old.name).zip(TypedField::find(successor.version, successor.name));
        if let Some((old, new)) = types.filter(|(old, new)| old.rust_type() != new.rust_type()) {
            let conversion = Conversion::new(version, old, new);
            items.push(conversion.item);
            explanation += &conversion.explanation;
        }

        if items.is_empty() {
            return "delete its `since`".to_owned();
        }
        format!(
            "write `#[netabase({})]` on it, instead of any `since`, `renamed` or `retyped`{explanation}",
            items.join(", ")
        )
    }

    fn retirement(&self, old: &Member<'_>) -> String {
        let field = self.mismatch.stored_rust_name(old.name);
        let is_derived = self.mismatch.ours.cases().any(|case: Case| case.apply(&field) == old.name);
        let rename = if is_derived { String::new() } else { format!(" {}", serde_rename(old.name)) };
        let previous = Vec::from_iter(self.predecessors(&field)).join("` and `");
        let mut items = self.history_of(old.name);
        items.push(format!("retired = {}", self.mismatch.next()));
        format!(
            "put `{field}: {}` back {}, with its former type in Rust and `#[netabase({})] #[serde(skip)]{rename}`{}. {}",
            TypedField::find(self.mismatch.theirs, old.name).map_or("_".to_owned(), TypedField::rust_type),
            place(Some(&*previous).filter(|previous| !previous.is_empty())),
            items.join(", "),
            self.former_with(old),
            self.erasure()
        )
    }

    fn former_with(&self, old: &Member<'_>) -> &'static str {
        let life = self.mismatch.stored.life_of(self.mismatch.theirs, old.name);
        if life.retyped.is_empty() { "" } else { KEEP_WITH }
    }

    fn erasure(&self) -> String {
        let copier = if self.mismatch.is_eventual {
            "your program, and retire the field in a later release".to_owned()
        } else {
            format!("{MIGRATION_STEP}, and name that step in `moved_by` on the field")
        };
        format!("This erases its values: to keep them, copy them in {copier}")
    }

    /// Returns the fields that came right before this one in some version. The struct still has those that are retired.
    fn predecessors(&self, field: &str) -> BTreeSet<String> {
        let Mismatch { program, stored, ours, theirs, .. } = *self.mismatch;
        let is_of_struct = |version: &&VersionDescriptor| {
            program.version(version.version).is_some_and(|it| it.struct_name() == ours.struct_name())
        };
        let versions = stored.versions.iter().filter(|it| it.version <= theirs.version).filter(is_of_struct);
        let predecessor = |version: &VersionDescriptor| {
            let later = |name| {
                to_snake_case(&stored.later_rust_name(version.rust_name(name), version.version..=theirs.version))
            };
            let pair = version.struct_fields().windows(2).find(|pair| later(&pair[1].name) == field)?;
            Some(self.mismatch.stored_name_in_source(&later(&pair[0].name)))
        };
        versions.filter_map(predecessor).collect()
    }

    /// Returns the fields whose `since` names a version that the data lacks.
    fn declared_as_new(&self) -> Vec<Successor<'d>> {
        let version = self.mismatch.newest();
        let all = version.struct_fields().iter().map(|field| Successor {
            version,
            name: &field.name,
            since: self.mismatch.program.life_of(version, &field.name).since,
        });
        all.filter(|field| field.since > Some(self.mismatch.newest_stored())).collect()
    }

    /// Returns the attributes that a deleted field has had for the versions that the program still reads.
    fn history_of(&self, field: &str) -> Vec<String> {
        let Mismatch { program, stored, theirs, .. } = *self.mismatch;
        let mut name = field;
        let mut items = Vec::new();
        for later in stored.versions.iter().rev().filter(|later| later.version <= theirs.version) {
            let is_generated = program.version(later.version).is_some_and(|it| it.for_tools.former_fields.is_some());
            let Some(earlier) = stored.version(later.version.wrapping_sub(1)).filter(|_| is_generated) else {
                break;
            };
            let Some(former) = later.former_name(name, earlier) else {
                items.push(format!("since = {}", later.version));
                break;
            };
            if later.for_tools.retyped_fields.iter().any(|retyped| retyped == name) {
                let types = TypedField::find(earlier, former).zip(TypedField::find(later, name));
                items.extend(types.map(|(old, new)| Conversion::new(later.version, old, new).item));
            }
            if former != name {
                items.push(format!(
                    "renamed({}, from = \"{}\")",
                    later.version,
                    to_snake_case(earlier.rust_name(former))
                ));
            }
            name = former;
        }
        items.reverse();
        items
    }
}
