//! Removes the record that the URL names, or the records that are selected in a list, if editing is on.

use axum::body::Bytes;
use axum::extract::Query;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::Deserialize;
use serde_json::Value;

use super::filter::Filter;
use super::layout::{Section, Site, error_notice, status_of};
use super::model::Model;
use super::refused;
use super::values::counted;
use crate::error::Result;

#[derive(Deserialize)]
pub(super) struct Single {
    key: Option<String>,
}

pub(super) async fn submit(
    site: Site,
    Query(filter): Query<Filter>,
    Query(single): Query<Single>,
    form: Bytes,
) -> Response {
    let removal = remove(&site, &filter, single.key, &form).await;
    removal.unwrap_or_else(|error| site.page(Section::Records(&filter.record_type), Err(error)))
}

/// Removes the records one by one, and stops at the first failure.
async fn remove(site: &Site, filter: &Filter, single: Option<String>, form: &[u8]) -> Result<Response> {
    site.check_editing()?;
    let model = Model::of(site.records(), &filter.record_type)?;
    let is_single = single.is_some();
    let keys = single.map_or_else(|| selected(form), |key| vec![key]);
    let keys =
        keys.iter().map(|key| site.records().parse_key(&model.name, None, key)).collect::<Result<Vec<Value>>>()?;
    let first = keys.first().ok_or_else(|| refused("No record is selected: go back, and select some."))?;
    let back = if is_single { site.record_link("record", &model.name, first) } else { site.link("records", filter) };
    for (removed, key) in keys.iter().enumerate() {
        let Err(error) = site.records().remove_record(&model.name, key).await else { continue };
        let content = html! {
            header { div { a href=(back) { "← Back" } h1 { "The removal has failed" } } }
            p {
                @if !is_single { "Removed " (removed) " of " (counted(keys.len() as u64, "record")) ". " }
                "The removal stopped at " a href=(site.record_link("record", &model.name, key)) { (model.name) " " (model.show_key(key)) } "."
            }
            (error_notice(&error))
        };
        return Ok((status_of(&error), site.page(Section::Records(&model.name), Ok(content))).into_response());
    }
    Ok(Redirect::to(&if is_single { back } else { format!("{back}&removed={}", keys.len()) }).into_response())
}

fn selected(form: &[u8]) -> Vec<String> {
    let inputs: Vec<(String, String)> = serde_urlencoded::from_bytes(form).unwrap_or_default();
    inputs.into_iter().filter(|(name, _)| name == "key").map(|(_, key)| key).collect()
}
