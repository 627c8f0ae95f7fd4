//! One record, with its history.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::Site;
use super::values::{fields, key_text, number, short, whole};
use crate::error::Result;
use crate::handle::{JsonType, JsonWrite};

const WRITES_MAX: usize = 20;

#[derive(Deserialize)]
pub(super) struct RecordName {
    #[serde(rename = "type")]
    pub(super) record_type: String,
    pub(super) key: String,
}

pub(super) async fn show(site: Site, Query(name): Query<RecordName>) -> Response {
    site.page(Some(&name.record_type), content(&site, &name).await)
}

async fn content(site: &Site, name: &RecordName) -> Result<Markup> {
    let (records, type_name) = (site.records(), &name.record_type);
    let (record_type, key) = (records.describe(type_name)?, records.parse_key(type_name, None, &name.key)?);
    let record = records.get_record(type_name, &key).await?;
    let history = records.history(type_name, Some(&key), WRITES_MAX).await?;
    Ok(html! {
        header {
            div { a href=(site.type_link("records", type_name)) { "← " (type_name) } h1 { (key_text(&record_type, &key)) } }
            div #actions .actions data-live {
                @if site.console().editing && record.is_some() {
                    form method="post" action=(site.record_link("remove", type_name, &key)) data-confirm="Remove this record?" {
                        button #remove .danger { "Remove" }
                    }
                    a #edit .button.primary href=(site.record_link("edit", type_name, &key)) { "Edit" }
                }
            }
        }
        div.columns {
            section #record .card data-live {
                h2 { "Fields" }
                @if let Some(record) = &record {
                    dl.rows.fields { @for (name, value) in fields(&record_type, record) { div { dt { (name) } dd { (whole(value)) } } } }
                } @else {
                    p.empty { "There is no record with this key." }
                }
            }
            section #history .card data-live {
                h2 { "History" }
                ol.rows.history { @for write in &history { (show_write(&record_type, write)) } }
                p.note { "Up to " (WRITES_MAX) " writes from the last 64 MiB of changes." }
            }
        }
    })
}

fn show_write(record_type: &JsonType, write: &JsonWrite) -> Markup {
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
                    @for (name, new) in fields(record_type, after) {
                        @let old = if before.is_object() { &before[name] } else { before };
                        @if old != new { p { span.muted { (name) } del { (short(old)) } ins { (short(new)) } } }
                    }
                }
                (Some(record), None) | (None, Some(record)) => { details { summary { "The record" } (whole(record)) } }
                (None, None) => {}
            }
        }
    }
}
