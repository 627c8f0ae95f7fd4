//! A record type for the pages: its fields, and the key, indexes and filters that cover each of them.

use maud::{Markup, html};
use serde_json::Value;

use super::layout::Site;
use super::refused;
use super::values::short;
use crate::error::Result;
use crate::handle::{JsonQuery, JsonRecords};
use crate::schema::{EXPIRY, IndexDescriptor, KeyForm, ValueType, ValueTypeInternal as _, is_same_word};

/// The name of the key among the indexes. No index can have it.
pub(super) const KEY: &str = "(key)";

pub(super) struct Model {
    pub(super) name: String,
    pub(super) version: u8,
    pub(super) is_eventual: bool,
    pub(super) has_trash: bool,
    pub(super) record: ValueType,
    /// The field of a generated key.
    pub(super) generated: Option<String>,
    /// The key, then the indexes, then the filters.
    pub(super) indexes: Vec<Index>,
}

pub(super) struct Index {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) form: KeyForm,
    /// Never empty.
    pub(super) parts: Vec<Part>,
    /// Whether a record can have several keys in it, or none.
    pub(super) has_many: bool,
    /// The record type whose keys are its values.
    pub(super) target: Option<String>,
    pub(super) on_removal: crate::schema::OnRemoval,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    Key,
    Unique,
    Index,
    Filter,
}

/// One field of an index.
pub(super) struct Part {
    /// As it is declared, such as `words(title)`.
    pub(super) label: String,
    /// The name in JSON. `None` for a computed key, and if serde gives the field an unrelated name.
    pub(super) field: Option<String>,
    pub(super) folding: Folding,
    pub(super) form: KeyForm,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Folding {
    None,
    Lowercase,
    Words,
}

impl Model {
    pub(super) fn of(records: &JsonRecords, name: &str) -> Result<Model> {
        let described = records.describe(name)?;
        let version = records.catalog.descriptor().version(name, described.version);
        let version = version.ok_or_else(|| refused(format!("the schema does not describe `{name}`")))?;
        let record = version.named_type();
        let index = |index: &IndexDescriptor, role, labels: Vec<String>| {
            let is_whole = labels.len() == 1 && !matches!(index.form, KeyForm::Fields(_));
            let forms = if is_whole { vec![&index.form] } else { index.form.fields() };
            Index {
                name: index.name.clone(),
                role,
                form: index.form.clone(),
                parts: labels.into_iter().zip(forms).map(|(label, form)| Part::new(&record, label, form)).collect(),
                has_many: version.for_tools.many.contains(&index.name),
                target: index.target().map(str::to_owned),
                on_removal: index.on_removal(),
            }
        };
        let key = IndexDescriptor { name: KEY.to_owned(), unique: true, form: version.key.clone() };
        let mut indexes = vec![index(&key, Role::Key, described.key)];
        for known in version.indexes.iter().filter(|known| known.name != EXPIRY) {
            indexes.push(index(known, if known.unique { Role::Unique } else { Role::Index }, known.fields()));
        }
        indexes.extend(version.for_tools.filters.iter().map(|known| index(known, Role::Filter, known.fields())));
        if indexes.iter().any(|index| index.parts.is_empty()) {
            return Err(refused(format!("the schema describes a key or an index of `{name}` without fields")));
        }
        let (generated, is_eventual) = (version.for_tools.generated.clone(), described.eventual);
        let has_trash = version.has_merged_fields();
        Ok(Model {
            name: described.name,
            version: described.version,
            is_eventual,
            has_trash,
            record,
            generated,
            indexes,
        })
    }

    pub(super) fn all(records: &JsonRecords) -> Result<Vec<Model>> {
        records.types()?.iter().map(|known| Model::of(records, &known.name)).collect()
    }

    pub(super) fn key(&self) -> &Index {
        &self.indexes[0]
    }

    pub(super) fn is_key(&self, field: &str) -> bool {
        self.key().parts.iter().any(|part| part.is_of(field))
    }

    pub(super) fn index(&self, name: &str) -> Result<&Index> {
        let index = self.indexes.iter().find(|index| index.name == name);
        index.ok_or_else(|| refused(format!("`{}` has no field or index `{name}`: choose another one", self.name)))
    }

    /// Returns the fields that the search box can search with an index: for words, or else for the start of a text.
    pub(super) fn scopes(&self) -> impl Iterator<Item = (&str, &Index)> {
        self.record.fields().iter().filter_map(|(name, _)| {
            let is_words = |part: &Part| part.folding == Folding::Words && part.is_of(name);
            let words = self.indexes.iter().find(|index| index.parts.last().is_some_and(is_words));
            let lowercase = self.led_by(name).find(|index| index.parts[0].folding == Folding::Lowercase);
            let text = self.led_by(name).find(|index| index.parts[0].form == KeyForm::Text);
            Some((name.as_str(), words.or(lowercase).or(text)?))
        })
    }

    /// Returns `None` for a search in all fields. Without a name, only an index of words counts, so that "milk" finds "Oat milk".
    pub(super) fn scope(&self, name: &str) -> Option<(&str, &Index)> {
        self.scopes().find(|(field, index)| *field == name || (name.is_empty() && index.has_words()))
    }

    /// Returns the index that makes this field a reference.
    pub(super) fn reference(&self, field: &str) -> Option<&Index> {
        self.indexes.iter().find(|index| index.target.is_some() && index.parts[0].is_of(field))
    }

    /// Returns the indexes that are sorted by this field, and contain each record that has a value in it.
    pub(super) fn led_by<'m>(&'m self, field: &str) -> impl Iterator<Item = &'m Index> {
        self.indexes.iter().filter(move |index| {
            index.parts[0].is_of(field)
                && index.parts[0].folding != Folding::Words
                && (index.parts.len() == 1 || (index.role != Role::Filter && self.is_complete(index)))
        })
    }

    /// Whether every record has exactly one key in this index.
    pub(super) fn is_complete(&self, index: &Index) -> bool {
        let is_optional = |part: &Part| {
            part.field.as_ref().is_some_and(|field| matches!(self.record.member(field).kind(), ValueType::Option(_)))
        };
        let stores_none =
            |part: &Part| index.role == Role::Key || (index.parts.len() > 1 && part.folding == Folding::None);
        !index.has_many && index.parts.iter().all(|part| stores_none(part) || !is_optional(part))
    }

    /// Returns the index or filter by which a column can be sorted.
    pub(super) fn sorted_by(&self, field: &str) -> Option<&Index> {
        self.led_by(field).find(|index| !index.has_many)
    }

    /// Returns the fields at any depth of structs, each with the names that lead to it.
    pub(super) fn paths(&self) -> Vec<(Vec<&str>, &ValueType)> {
        fn inside<'t>(of: &'t ValueType, parents: &[&'t str]) -> Vec<(Vec<&'t str>, &'t ValueType)> {
            let with_children = |(name, of): &'t (String, ValueType)| {
                let path = [parents, &[name.as_str()]].concat();
                let children = inside(of, &path);
                std::iter::once((path, of)).chain(children)
            };
            of.fields().iter().flat_map(with_children).collect()
        }
        inside(&self.record, &[])
    }

    /// Shows each field of a key as the record does.
    pub(super) fn show_key(&self, key: &Value) -> Markup {
        let fields = key.as_array().filter(|_| self.key().parts.len() > 1);
        let fields = fields.map_or(std::slice::from_ref(key), Vec::as_slice);
        html! { @for (position, field) in fields.iter().enumerate() { @if position > 0 { " / " } (short(&ValueType::Other, field)) } }
    }

    pub(super) fn summary(&self) -> String {
        let consistency = if self.is_eventual { "eventually consistent" } else { "linearizable" };
        format!("Version {} · {consistency}", self.version)
    }
}

impl Index {
    /// Returns the query for all rows of the index with this name, or of the key.
    pub(super) fn rows(name: &str) -> JsonQuery {
        if name == KEY { JsonQuery::all() } else { JsonQuery::index(name) }
    }

    /// Returns the value that selects the rows with these first fields.
    pub(super) fn value(&self, mut fields: Vec<Value>) -> Value {
        if self.parts.len() == 1 { fields.pop().unwrap_or_default() } else { fields.into() }
    }

    pub(super) fn has_words(&self) -> bool {
        self.parts.iter().any(|part| part.folding == Folding::Words)
    }

    pub(super) fn can_sort(&self, site: &Site) -> bool {
        !self.has_words() && (self.role != Role::Filter || !site.is_directory())
    }

    pub(super) fn labels(&self) -> String {
        self.parts.iter().map(|part| &*part.label).collect::<Vec<_>>().join(", ")
    }

    /// Returns its name, with its fields unless the name says them.
    pub(super) fn title(&self) -> String {
        match self.labels() {
            labels if self.role == Role::Key => format!("{labels} {KEY}"),
            labels if labels == self.name => labels,
            labels => format!("{}: {labels}", self.name),
        }
    }
}

impl Part {
    fn new(record: &ValueType, label: String, form: &KeyForm) -> Part {
        let (folding, name) = match label.strip_suffix(')').and_then(|call| call.split_once('(')) {
            Some(("lowercase", name)) => (Folding::Lowercase, name),
            Some(("words", name)) => (Folding::Words, name),
            _ => (Folding::None, label.as_str()),
        };
        // An index has the names in Rust, which `rename_all` may have changed.
        let names = || record.fields().iter().map(|(known, _)| known);
        let field = names().find(|known| *known == name).or_else(|| names().find(|known| is_same_word(known, name)));
        Part { field: field.cloned(), folding, form: form.clone(), label }
    }

    pub(super) fn is_of(&self, field: &str) -> bool {
        self.field.as_deref() == Some(field)
    }
}
