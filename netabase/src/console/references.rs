//! Links along references, in both directions.

use maud::{Markup, html};
use serde_json::Value;

use super::filter::{Condition, Filter};
use super::layout::Site;
use super::model::{Index, Model};
use super::values::{counted, list, short};
use crate::error::Result;
use crate::handle::JsonType;
use crate::schema::{KeyForm, ValueTypeInternal as _, key_from_json, key_to_json};

/// A page counts no more referring records than this, since it repeats that while it is open.
const COUNTED_MAX: usize = 1_000;

/// The references from and to one record type.
pub(super) struct References<'r> {
    site: &'r Site,
    model: &'r Model,
    related: Vec<Model>,
}

/// A field may spell a key in another way than its own record does. Their bytes are equal.
fn convert(value: &Value, from: &KeyForm, to: &KeyForm) -> Option<Value> {
    key_to_json(to, &key_from_json(from, value).ok()?).ok()
}

impl<'r> References<'r> {
    pub(super) fn of(site: &'r Site, model: &'r Model) -> Result<Self> {
        let types = site.records().types()?;
        let is_related = |known: &&JsonType| {
            model.indexes.iter().any(|index| index.target.as_ref() == Some(&known.name))
                || known.indexes.iter().any(|index| index.references.as_ref() == Some(&model.name))
        };
        let related = types.iter().filter(is_related).map(|known| Model::of(site.records(), &known.name));
        Ok(References { site, model, related: related.collect::<Result<_>>()? })
    }

    /// Shows the value of a field as links. `None` if it refers to nothing.
    pub(super) fn links(&self, field: &str, value: &Value, elements_max: usize) -> Option<Markup> {
        let index = self.model.reference(field).filter(|_| !value.is_null())?;
        let target = self.related.iter().find(|known| index.target.as_ref() == Some(&known.name))?;
        let link = |value: &Value| match convert(value, &index.parts[0].form, &target.key().form) {
            Some(key) => html! {
                a.reference href=(self.site.record_link("record", &target.name, &key)) {
                    small { (target.name) } " " (target.show_key(&key))
                }
            },
            None => short(self.model.record.member(field).single(), value),
        };
        match value.as_array().filter(|_| index.has_many) {
            Some(elements) => (!elements.is_empty()).then(|| list(elements, elements_max, link)),
            None => Some(link(value)),
        }
    }

    fn incoming(&self) -> impl Iterator<Item = (&Model, &Index)> {
        let indexes = self.related.iter().flat_map(|source| source.indexes.iter().map(move |index| (source, index)));
        indexes.filter(|(_, index)| index.target.as_ref() == Some(&self.model.name))
    }

    /// Returns a row for each field that can refer to this record, with a link to the records that do.
    pub(super) async fn referring(&self, key: &Value) -> Vec<Markup> {
        let mut rows = Vec::new();
        for (source, index) in self.incoming().collect::<Vec<_>>() {
            let Some(value) = convert(key, &self.model.key().form, &index.parts[0].form) else { continue };
            let query = Index::rows(&index.name).equals(value.clone()).limit(COUNTED_MAX);
            let count = self.site.records().count(&source.name, &query).await.ok();
            let subject = index.parts[0].field.clone().unwrap_or_else(|| Condition::subject_of(&index.name));
            let filter = Filter { conditions: vec![Condition::equals(subject, &value)], ..Filter::of(&source.name) };
            rows.push(html! {
                li {
                    a.name href=(self.site.link("records", filter)) { (source.name) }
                    span.muted { "by " (index.labels()) }
                    @if let Some(count) = count {
                        span.count { (counted(count, "record")) @if count >= COUNTED_MAX as u64 { " or more" } }
                    }
                }
            });
        }
        rows
    }

    /// Adds a warning about cascades to the question before a removal.
    pub(super) fn confirmation(&self, question: &str) -> String {
        let mut names: Vec<_> = self
            .incoming()
            .filter(|(_, index)| index.on_removal == crate::schema::OnRemoval::Cascade)
            .map(|(it, _)| &*it.name)
            .collect();
        names.dedup();
        if names.is_empty() {
            return question.to_owned();
        }
        format!("{question} This also removes the referring records in {}, with their cascades.", names.join(", "))
    }
}
