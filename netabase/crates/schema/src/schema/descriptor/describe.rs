//! Builds the descriptor of a record type from its vtable.

use std::collections::BTreeMap;

use super::{ForTools, IndexDescriptor, REFERS_TO, RecordDescriptor, VersionDescriptor};
use crate::schema::codec::Encoding;
use crate::schema::index::IndexVtable;
use crate::schema::key::{KeyForm, ShownRecord, Spelling};
use crate::schema::merge;
use crate::schema::record::RecordVtable;
use crate::schema::reference::Reference;
use crate::schema::shape::{Field, Form};
use crate::schema::value::ValueFormat;

/// Returns the descriptor of this version and the earlier ones, for the generated `__VTABLE`. The fields have their names in
/// Rust.
#[doc(hidden)]
pub fn describe(
    vtable: &RecordVtable,
    (key_fields, stored_fields): (&[&str], &[&str]),
    key: KeyForm,
) -> Result<RecordDescriptor, String> {
    let format = (vtable.format)()?;
    merge::check_places(&format.shape, vtable.merged.map_or(0, |fields| fields().len()))?;
    let keys = Keys { format, stored_fields, is_readable: false };
    let mut version = keys.version(vtable, key_fields, key.clone())?;
    version.hashed_shape.clone_from(&format.hashed_shape);
    version.fingerprint = match &format.released_shape {
        Some(released) => version.fingerprint_with(released),
        None => version.exact_fingerprint(),
    };

    let mut readable = Keys { is_readable: true, ..keys }.version(vtable, key_fields, key)?;
    if !readable.key_forms().eq(version.key_forms()) {
        version.for_tools.readable_keys = readable.key_forms().map(|form| form.clone()).collect();
    }

    let mut versions = vtable.before.map_or(Ok(Vec::new()), |before| (before.describe)().map(|all| all.versions))?;
    version.for_tools.former_fields = versions.last().and_then(|previous| former_fields(vtable, previous, &version));
    let retyped = vtable.retyped_fields.iter().map(|name| version.serde_name(name).unwrap_or(name).to_owned());
    version.for_tools.retyped_fields = retyped.collect();
    if let Some(previous) = versions.last() {
        for (field, step) in vtable.moved_after(previous.version) {
            version
                .for_tools
                .moved_fields
                .insert(previous.serde_name(field).unwrap_or(field).to_owned(), step.to_owned());
        }
    }
    versions.push(version);
    Ok(RecordDescriptor { name: vtable.name.to_owned(), versions })
}

fn former_fields(
    vtable: &RecordVtable,
    previous: &VersionDescriptor,
    version: &VersionDescriptor,
) -> Option<BTreeMap<String, Option<String>>> {
    let before = vtable.before.filter(|_| !vtable.has_own_from)?;
    let former = before.field_names.iter().zip(vtable.field_names).filter_map(|(old, new)| {
        let old = previous.serde_name((*old)?)?;
        let new = match new {
            Some(new) => Some(version.serde_name(new)?),
            None => None,
        };
        (Some(old) != new).then(|| (old.to_owned(), new.map(str::to_owned)))
    });
    Some(former.collect())
}

fn referring(field: &str, reference: Reference) -> String {
    format!("{field}{REFERS_TO}{} {}", reference.name, reference.rule.word())
}

/// Returns the form of the elements of a list or a set.
fn elements(form: &Form) -> Option<&Form> {
    match form {
        Form::Seq(element) if !matches!(&**element, Form::Leaf(leaf) if leaf == "u8") => Some(element),
        Form::Option(some) => elements(some),
        _ => None,
    }
}

/// Completes the forms of keys with what the shape says about their fields.
struct Keys<'k> {
    format: &'k ValueFormat,
    stored_fields: &'k [&'k str],
    /// Whether UUIDs and addresses are text, also in bincode.
    is_readable: bool,
}

impl Keys<'_> {
    fn version(&self, vtable: &RecordVtable, key_fields: &[&str], key: KeyForm) -> Result<VersionDescriptor, String> {
        let key = match (key_fields, key) {
            ([field], form) => self.of_field(field, form)?,
            (fields, KeyForm::Tuple(forms)) => {
                let forms = fields.iter().zip(forms).map(|(field, form)| self.of_field(field, form));
                KeyForm::Tuple(forms.collect::<Result<_, _>>()?)
            }
            (_, form) => form,
        };
        let indexes = vtable.indexes.iter().map(|index| self.index(index)).collect::<Result<_, _>>()?;
        let with_many = vtable.indexes.iter().filter(|index| index.many.is_some());
        let generated = key_fields.first().filter(|_| vtable.generated);
        let names =
            self.stored_fields.iter().filter_map(|&name| Some((self.field(name)?.name.clone(), name.to_owned())));
        let for_tools = ForTools {
            many: with_many.map(|index| index.name.to_owned()).collect(),
            has_computed_keys: self.format.has_computed_keys,
            filters: vtable.filters.iter().map(|filter| self.index(filter)).collect::<Result<_, _>>()?,
            generated: generated.map(|name| self.field(name).map_or(*name, |field| &field.name).to_owned()),
            fields: self.format.notes.clone(),
            rust_names: names.filter(|(serde, rust)| serde != rust).collect(),
            ..ForTools::default()
        };

        let key_fields = key_fields.iter().map(|&field| field.to_owned()).collect();
        let version = VersionDescriptor::new(vtable.version, key_fields, key, self.format.shape.clone(), indexes);
        Ok(VersionDescriptor { encoding: self.format.encoding, for_tools, ..version })
    }

    fn index(&self, index: &IndexVtable) -> Result<IndexDescriptor, String> {
        let form = match (index.form)() {
            KeyForm::Fields(fields) => {
                let fields = fields.into_iter().map(|(name, form)| Ok((name.clone(), self.of_field(&name, form)?)));
                KeyForm::Fields(fields.collect::<Result<_, String>>()?)
            }
            form => self.of_field(index.name, form)?,
        };
        // The reference is part of the layout, and so of the fingerprint: all nodes must check the same ones.
        let form = match (index.reference, form) {
            (Some(reference), KeyForm::Fields(mut fields)) => {
                fields.iter_mut().for_each(|(name, _)| *name = referring(name, reference));
                KeyForm::Fields(fields)
            }
            (Some(reference), form) => KeyForm::Fields(vec![(referring(index.name, reference), form)]),
            (None, form) => form,
        };
        Ok(IndexDescriptor { name: index.name.to_owned(), unique: index.unique, form })
    }

    fn field(&self, name: &str) -> Option<&Field> {
        let fields = self.format.shape_of_types.types.first()?.kind.fields();
        let position = self.stored_fields.iter().position(|known| *known == name)?;
        fields.get(position).filter(|_| fields.len() == self.stored_fields.len()).map(|(_, field)| *field)
    }

    fn of_field(&self, field: &str, form: KeyForm) -> Result<KeyForm, String> {
        let shape = &self.format.shape_of_types;
        let record =
            ShownRecord { shape, is_json: self.format.encoding == Encoding::Json, is_readable: self.is_readable };
        let shown = self.field(field).map(|field| elements(&field.form).unwrap_or(&field.form));
        let mut form = form.shown_as(shown.unwrap_or(&Form::Unseen), record);
        self.remove_added(&mut form).map_err(|added| {
            format!(
                "the field `{field}` is in a key or an index, whose order the variant `{added}` would change: move that \
                 variant to the end"
            )
        })?;
        Ok(form)
    }

    /// Removes the variants that later versions have added. Returns one that is not at the end of its enum.
    fn remove_added(&self, form: &mut KeyForm) -> Result<(), &'static str> {
        match form {
            KeyForm::Spelled(Spelling::Names(names), inner) => {
                self.remove_last(names)?;
                if let KeyForm::Variants(variants) = &mut **inner {
                    variants.truncate(names.len());
                }
                Ok(())
            }
            KeyForm::Variants(variants) => self.remove_last(variants),
            KeyForm::Option(inner) | KeyForm::Spelled(_, inner) => self.remove_added(inner),
            KeyForm::Tuple(forms) => forms.iter_mut().try_for_each(|form| self.remove_added(form)),
            _ => Ok(()),
        }
    }

    fn remove_last(&self, names: &mut Vec<String>) -> Result<(), &'static str> {
        let shape = &self.format.shape_of_types;
        let all = names.clone();
        let added = |name: &String| {
            self.format.added_later.iter().copied().find(|path| {
                let is_in_shape = !shape.members_at(path).is_empty();
                path.split_once("::")
                    .is_some_and(|(owner, variant)| variant == name && (!is_in_shape || shape.has_enum(owner, &all)))
            })
        };
        while names.pop_if(|last| added(last).is_some()).is_some() {}
        names.iter().find_map(added).map_or(Ok(()), Err)
    }
}
