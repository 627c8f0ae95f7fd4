//! Says how a refused program declares the new types of its fields.

use std::collections::BTreeSet;

use super::remedy::Mismatch;
use super::{Descriptor, IndexDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::merge;
use crate::schema::shape::{Change, Field, FieldComparison, Form};

/// No descriptor shows the function of a `retyped`, so a hint that repeats that item cannot name it.
pub(super) const KEEP_WITH: &str = ". If a `retyped` has had a `with`, keep that";

/// A field of the record, in one version.
#[derive(Clone, Copy)]
pub(super) struct TypedField<'d> {
    version: &'d VersionDescriptor,
    position: u32,
    field: &'d Field,
}

impl<'d> TypedField<'d> {
    pub(super) fn find(version: &'d VersionDescriptor, serde_name: &str) -> Option<Self> {
        let (position, field) = (0..).zip(version.struct_fields()).find(|(_, field)| field.name == serde_name)?;
        Some(TypedField { version, position, field })
    }

    /// Returns the most common Rust type with this shape and meaning.
    pub(super) fn rust_type(self) -> String {
        let meant = self.version.for_tools.fields.meanings.iter().find(|(place, _)| *place == (0, self.position));
        // The numbers of types in a meaning belong to another shape.
        let meant = meant.map(|(_, form)| form).filter(|form| !form.has(&|part| matches!(part, Form::Type(_))));
        self.version.shape.rust_type(meant.unwrap_or(&self.field.form), "")
    }

    fn rust_name(self) -> &'d str {
        self.version.rust_name(&self.field.name)
    }

    fn is_key(self) -> bool {
        self.version.key_fields.iter().any(|key| key == self.rust_name())
    }

    fn is_merged(self) -> bool {
        merge::TYPE_NAMES.contains(&&*self.rust_type())
    }

    fn plain_index(self) -> Option<&'d IndexDescriptor> {
        let VersionDescriptor { indexes, for_tools, .. } = self.version;
        let index = indexes.iter().find(|index| index.name == self.rust_name() && index.fields() == [&*index.name])?;
        (index.target().is_none() && !for_tools.many.contains(&index.name)).then_some(index)
    }
}

/// A field whose stored values need a conversion.
struct Retyped<'d> {
    old: TypedField<'d>,
    new: TypedField<'d>,
    /// Whether only the spelling of serde's names inside of it has changed.
    is_respelled: bool,
}

/// The changed types in one record type.
#[derive(Default)]
pub(super) struct TypeChanges<'d> {
    retyped: Vec<Retyped<'d>>,
    /// New newtypes around stored values. They need no conversion, so they also work in a key.
    newtypes: BTreeSet<&'d str>,
}

impl<'d> TypeChanges<'d> {
    pub(super) fn of(mismatch: &Mismatch<'d>, stored_schema: &Descriptor) -> Self {
        // `transparent` on any other type would change the shape of the records that already have it.
        let is_new_type = |name: &str| {
            let versions = stored_schema.records().iter().flat_map(|record| &record.versions);
            versions.flat_map(|version| &version.shape.types).all(|stored| stored.name != name)
        };

        let Mismatch { ours, theirs, .. } = *mismatch;
        let mut changes = TypeChanges::default();
        for (position, field) in (0..).zip(theirs.struct_fields()) {
            let old = TypedField { version: theirs, position, field };
            let Some(new) = TypedField::find(ours, mismatch.new_serde_name(&field.name)) else { continue };
            let comparison = ours.shape.compare_field(&new.field.form, &theirs.shape, &field.form, &is_new_type);

            let has_other_type = has_other_type(old, new, &comparison);
            if has_other_type || comparison.nested.iter().any(Change::is_respelling) {
                changes.retyped.push(Retyped { old, new, is_respelled: !has_other_type });
            } else {
                changes.newtypes.extend(comparison.newtypes);
            }
        }
        changes
    }

    pub(super) fn converts(&self, serde_name: &str) -> bool {
        self.retyped.iter().any(|retyped| retyped.new.field.name == serde_name)
    }

    pub(super) fn converts_key(&self) -> bool {
        self.retyped.iter().any(|retyped| retyped.new.is_key() && !retyped.is_respelled)
    }

    pub(super) fn steps(&self, mismatch: &Mismatch<'_>) -> Vec<String> {
        let transparent = |name| format!("add `#[serde(transparent)]` to `{name}`, so that it is stored as its field");
        self.newtypes.iter().map(transparent).chain(self.retyped.iter().map(|it| it.step(mismatch))).collect()
    }
}

fn has_other_type(old: TypedField<'_>, new: TypedField<'_>, comparison: &FieldComparison<'_>) -> bool {
    let has_other_name = old.rust_type() != new.rust_type();
    if old.version.encoding != new.version.encoding {
        // A type such as `Uuid` is a text only in JSON. If one has changed, the next start compares it in the stored encoding.
        let in_json = if new.version.encoding == Encoding::Json { new } else { old };
        let may_be_text = in_json.field.form.has(&|form| match form {
            Form::Leaf(leaf) => leaf == "string" || leaf == "any",
            other => matches!(other, Form::Type(_) | Form::Unseen | Form::OneOf(_)),
        });
        return !comparison.is_same_outside
            && has_other_name
            && (!may_be_text || in_json.rust_type().contains("Decimal"));
    }
    if !comparison.is_same_outside {
        return true;
    }
    if comparison.nested.is_empty() {
        // A `String` and a date have the same shape, but other keys.
        return old.plain_index().zip(new.plain_index()).is_some_and(|(old, new)| old.form.bare() != new.form.bare());
    }
    comparison.nested.iter().any(|change| match change {
        Change::Retyped { .. } => true,
        Change::Removed(_) => has_other_name,
        _ => false,
    })
}

impl Retyped<'_> {
    fn step(&self, mismatch: &Mismatch<'_>) -> String {
        let field = mismatch.name_in_source(&self.new.field.name);
        if self.old.is_merged() || self.new.is_merged() {
            return format!("restore the type of `{field}`: no version converts a field from or to a merged type");
        }

        let next = mismatch.next();
        let old = self.old.rust_type();
        let undo_spelling = format!("undo the new spelling in `{old}`, such as a `rename_all`");
        if self.new.is_key() {
            return format!("{undo_spelling}: no version can change the key");
        }

        let life = mismatch.program.life_of(self.new.version, &self.new.field.name);
        if let Some(&later) = life.retyped.iter().find(|version| **version > self.new.version.version) {
            let converted = mismatch.program.version(later).and_then(|version| {
                let name = mismatch.program.later_rust_name(self.new.rust_name(), self.new.version.version..=later);
                TypedField::find(version, version.serde_name(&name)?)
            });
            let Conversion { item, explanation } = Conversion::new(later, self.old, converted.unwrap_or(self.new));
            return format!(
                "write `#[netabase({item})]` on `{field}` instead of `retyped({later}, …)`{explanation}{KEEP_WITH}. Repeat the serde \
                 attributes of the former type inside of it, as in `serde(with = \"module\")`"
            );
        }
        if life.retired.is_some() {
            return format!("restore the former type of `{field}`, such as `{old}`: a retired field keeps its type");
        }

        let Conversion { item, explanation } = Conversion::new(next, self.old, self.new);
        let stored = mismatch.stored.life_of(self.old.version, &self.old.field.name);
        if let Some(taken) = life.retyped.iter().find(|version| !stored.retyped.contains(version)) {
            return format!(
                "write `#[netabase({item})]` on `{field}` instead of `retyped({taken}, …)`{explanation}{KEEP_WITH}"
            );
        }

        let step = format!("add `#[netabase({item})]` to `{field}`{explanation}");
        if self.is_respelled {
            return format!("{undo_spelling}. To store the new names instead, {step}");
        }
        step
    }
}

/// The `retyped` between two types.
pub(super) struct Conversion {
    pub(super) item: String,
    /// Further sentences, each after a full stop.
    pub(super) explanation: String,
}

impl Conversion {
    pub(super) fn new(version: u8, old: TypedField<'_>, new: TypedField<'_>) -> Self {
        let mut from = old.rust_type();
        let to = new.rust_type();
        let mut explanation = String::new();
        if from == to && old.field.form.has(&|form| matches!(form, Form::Type(_))) {
            // In a module, the types keep the names that `since(2, "Address::zip")` uses.
            let module = format!("v{}", old.version.version);
            from = old.version.shape.rust_type(&old.field.form, &format!("{module}::"));
            explanation = format!(". Copy the former types of that field into a module `{module}`");
        } else if number(&from).is_none() {
            explanation += ". `from` must be its former type in Rust";
        }

        // A new name may mean a new unit: `From` would turn 3 `euros` into 3 `cents`.
        let has_from = to == format!("Option<{from}>") || is_wider(&from, &to);
        if has_from && old.field.name == new.field.name {
            return Conversion { item: format!("retyped({version}, from = {from})"), explanation };
        }
        explanation += ". Write the function `convert` from the old type to the new one";
        Conversion { item: format!("retyped({version}, from = {from}, with = convert)"), explanation }
    }
}

/// Splits `u32` into its letter and its bits.
fn number(rust_type: &str) -> Option<(&str, u8)> {
    let (letter, bits) = rust_type.split_at_checked(1)?;
    Some((letter, bits.parse().ok()?))
}

/// Returns whether the standard library has a `From` between two numbers.
fn is_wider(from: &str, to: &str) -> bool {
    let Some(((from, from_bits), (to, to_bits))) = number(from).zip(number(to)) else { return false };
    from_bits < to_bits && matches!((from, to), ("u", "u" | "i" | "f") | ("i", "i" | "f") | ("f", "f"))
}
