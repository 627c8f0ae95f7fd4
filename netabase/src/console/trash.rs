//! Lists the removed records of a type with merged fields, and restores one if editing is on.

use axum::extract::Query;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::Value;

use super::layout::{Section, Site};
use super::model::Model;
use super::refused;
use super::values::{counted, short};
use crate::error::Result;
use crate::handle::JsonQuery;

const SHOWN_MAX: usize = 100;

#[derive(Deserialize)]
pub(super) struct Request {
    #[serde(rename = "type")]
    record_type: String,
    #[serde(default)]
    key: String,
}

pub(super) async fn show(site: Site, Query(request): Query<Request>) -> Response {
    site.page(Section::Records(&request.record_type), content(&site, &request.record_type).await)
}

pub(super) async fn restore(site: Site, Query(Request { record_type, key }): Query<Request>) -> Response {
    let restore = async {
        site.check_editing()?;
        let records = site.records();
        let key = records.parse_key(&record_type, None, &key)?;
        // A second click finds the record back already.
        let is_restored = records.restore_from_trash(&record_type, &key).await?.is_some();
        if !is_restored && records.get_record(&record_type, &key).await?.is_none() {
            return Err(refused("This record is no longer in the trash: copy it from a backup."));
        }
        Ok(Redirect::to(&site.record_link("record", &record_type, &key)).into_response())
    };
    restore.await.unwrap_or_else(|error| site.page(Section::Records(&record_type), Err(error)))
}

async fn content(site: &Site, name: &str) -> Result<Markup> {
    let model = Model::of(site.records(), name)?;
    let removed = site.records().trash(name, &JsonQuery::all()).await?;
    let mut shown = Vec::new();
    for removed in removed.iter().take(SHOWN_MAX) {
        shown.push((site.records().key_of(name, removed.record()).await?, removed.record()));
    }

    let row = |(key, record): &(Value, &Value)| {
        html! {
            tr {
                td.key { (model.show_key(key)) }
                td { (short(&model.record, record)) }
                @if site.console().editing {
                    td { form method="post" action=(site.record_link("trash", name, key)) { button { "Restore" } } }
                }
            }
        }
    };
    Ok(html! {
        header { div { a href=(site.type_link("records", name)) { "← " (name) } h1 { "Trash" } } }
        p.muted {
            (counted(removed.len() as u64, "record")) ", the last removal first. Each one stays for 30 days."
            @if removed.len() > SHOWN_MAX { " " code { "netabase trash" } " also lists those after the first " (SHOWN_MAX) "." }
        }
        @if !shown.is_empty() { div.card.scroll { table { tbody { @for entry in &shown { (row(entry)) } } } } }
    })
}
