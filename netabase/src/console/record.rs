//! One record, with its history and the records that refer to it.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::{Section, Site};
use super::model::Model;
use super::references::References;
use super::values::{number, short, visible, whole};
use crate::error::Result;
use crate::handle::JsonWrite;
use crate::schema::{ValueType, ValueTypeInternal as _};

const WRITES_MAX: usize = 20;

#[derive(Deserialize)]
pub(super) struct RecordName {
    #[serde(rename = "type")]
    record_type: String,
    key: String,
}

pub(super) async fn show(site: Site, Query(name): Query<RecordName>) -> Response {
    site.page(Section::Records(&name.record_type), content(&site, &name).await)
}

async fn content(site: &Site, name: &RecordName) -> Result<Markup> {
    let (records, type_name) = (site.records(), &name.record_type);
    let (model, key) = (Model::of(records, type_name)?, records.parse_key(type_name, None, &name.key)?);
    let record = records.get_record(type_name, &key).await?;
    let history = records.history(type_name, Some(&key), WRITES_MAX + 1).await?;
    let history_start = records.history_start(type_name).await?;
    let references = References::of(site, &model)?;
    let (referring, question) = (references.referring(&key).await, references.confirmation("Remove this record?"));
    Ok(html! {
        header {
            div { a href=(site.type_link("records", type_name)) { "← " (type_name) } h1 { (model.name) " " (model.show_key(&key)) } }
            div #actions .actions data-live {
                @if site.console().editing && record.is_some() {
                    form method="post" action=(site.record_link("remove", type_name, &key)) data-confirm=(question) {
                        button #remove .danger { "Remove" }
                    }
                    a #edit .button.primary href=(site.record_link("edit", type_name, &key)) { "Edit" }
                }
            }
        }
        div.columns {
            div.stack {
                section #record .card data-live {
                    h2 { "Fields" }
                    @if let Some(record) = &record {
                        dl.rows.fields {
                            @for (name, of, value) in model.record.members(record) {
                                @let links = references.links(name, value, usize::MAX);
                                div { dt { (visible(name)) } dd { (links.unwrap_or_else(|| whole(of, value))) } }
                            }
                        }
                    } @else {
                        p.empty { "There is no record with this key." }
                    }
                }
                @if !referring.is_empty() {
                    section.card { h2 { "Referred to by" } ul #referring .rows data-live { @for row in &referring { (row) } } }
                }
            }
            section #history .card data-live {
                h2 { "History" }
                ol.rows.history { @for write in history.iter().take(WRITES_MAX) { (show_write(&model.record, write)) } }
                p.note {
                    @match history_start {
                        _ if history.len() > WRITES_MAX => { "These are the last " (WRITES_MAX) " writes." }
                        0 | 1 => { "These are all writes on this node." }
                        round => { "The history was cut: it lacks the writes before round " (number(round)) "." }
                    }
                }
            }
        }
    })
}

fn show_write(record_type: &ValueType, write: &JsonWrite) -> Markup {
    let (class, label) = match (&write.previous, &write.record) {
        (None, _) => ("good", "Created"),
        (_, None) => ("bad", "Removed"),
        (before, after) if before == after => ("neutral", "Stored unchanged"),
        _ => ("accent", "Changed"),
    };
    html! {
        li {
            header { span.badge.(class) { (label) } span.muted { "round " (number(write.round)) } }
            @match (&write.previous, &write.record) {
                (Some(before), Some(after)) => {
                    @for (name, of, new) in record_type.members(after) {
                        @let old = if before.is_object() { &before[name] } else { before };
                        @if old != new { p { span.muted { (visible(name)) } del { (short(of, old)) } ins { (short(of, new)) } } }
                    }
                }
                (Some(record), None) | (None, Some(record)) => { details { summary { "The record" } (whole(record_type, record)) } }
                (None, None) => {}
            }
        }
    }
}
