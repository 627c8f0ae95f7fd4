//! The page with the schema: the fields, indexes and references of each record type.

use axum::response::Response;
use maud::{Markup, html};

use super::filter::Filter;
use super::layout::{Section, Site};
use super::model::{Index, Model, Role};
use crate::schema::{ValueType, ValueTypeInternal as _};

pub(super) async fn show(site: Site) -> Response {
    let content = Model::all(site.records()).map(|models| {
        html! {
            header { h1 { "Schema" } }
            div.schema { @for model in &models { (card(&site, model)) } }
        }
    });
    site.page(Section::Schema, content)
}

fn card(site: &Site, model: &Model) -> Markup {
    html! {
        section.card id={ "type-" (model.name) } {
            header { h2 { a href=(site.type_link("records", &model.name)) { (model.name) } } small { (model.summary()) } }
            dl.rows.fields {
                @for (name, of) in model.record.fields() {
                    div {
                        dt { (name) }
                        dd {
                            code { (of.name()) } " "
                            @if model.is_key(name) { span.badge.accent { "key" } " " }
                            @if model.generated.as_ref() == Some(name) { span.badge.neutral { "generated" } " " }
                            @if let Some(index) = model.reference(name) { (reference(index)) }
                            (contents(of))
                        }
                    }
                }
                @if model.record.fields().is_empty() { div { dt { "value" } dd { code { (model.record.name()) } (contents(&model.record)) } } }
            }
            div.tags.note { (index_tags(site, model)) }
        }
    }
}

/// Shows the key, the indexes and the filters. Those that give an order are links to the records.
pub(super) fn index_tags(site: &Site, model: &Model) -> Markup {
    html! {
        @for index in &model.indexes {
            @let link = site.link("records", Filter { index: index.name.clone(), ..Filter::of(&model.name) });
            a.tag href=[(!matches!(index.role, Role::Filter)).then_some(link)] {
                @match index.role {
                    Role::Key => { small { "key" } (index.labels()) }
                    Role::Unique => { small { "unique" } (index.title()) }
                    Role::Index => { small { "index" } (index.title()) }
                    Role::Filter => { small { "filter" } (index.title()) }
                }
            }
        }
    }
}

fn reference(index: &Index) -> Markup {
    html! {
        @if let Some(target) = &index.target {
            a href={ "#type-" (target) } { "→ " (target) } " "
            small { (index.on_removal.word()) }
        }
    }
}

/// Lists the fields and variants that the name of a type does not show.
fn contents(of: &ValueType) -> Markup {
    let entry = |name: &str, of: Option<&ValueType>| {
        html! { li { (name) @if let Some(of) = of { " " code.muted { (of.name()) } (contents(of)) } } }
    };
    html! {
        @match of.kind() {
            ValueType::Option(inner) | ValueType::List(inner) | ValueType::Map(inner) => (contents(inner)),
            ValueType::Struct(fields) => { ul.nested { @for (name, of) in fields { (entry(name, Some(of))) } } }
            ValueType::Enum(variants) => { ul.nested.variants { @for (name, of) in variants { (entry(name, of.as_ref())) } } }
            ValueType::Tuple(elements) if !of.name().starts_with(['(', '[']) => {
                ul.nested { @for (position, of) in elements.iter().enumerate() { (entry(&position.to_string(), Some(of))) } }
            }
            ValueType::Tuple(elements) if of.name().starts_with('[') => { @if let Some(first) = elements.first() { (contents(first)) } }
            ValueType::Tuple(elements) => { @for element in elements { (contents(element)) } }
            _ => {}
        }
    }
}
