//! Creates, changes and removes records, if editing is on.

use axum::Form;
use axum::extract::Query;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::Value;

use super::layout::{Site, error_notice, status_of};
use super::record::RecordName;
use super::values::fields;
use crate::error::{Error, Result};
use crate::handle::JsonType;

#[derive(Deserialize)]
pub(super) struct Draft {
    #[serde(rename = "type")]
    record_type: String,
    /// `None` for a new record.
    key: Option<String>,
    /// The hash of the record that the form began with.
    #[serde(default)]
    before: String,
    #[serde(default)]
    json: String,
}

pub(super) async fn show(site: Site, Query(mut draft): Query<Draft>) -> Response {
    let filled = fill(&site, &mut draft).await;
    site.page(Some(&draft.record_type), filled.map(|()| form(&site, &draft, None)))
}

pub(super) async fn save(site: Site, Form(draft): Form<Draft>) -> Response {
    match store(&site, &draft).await {
        Ok(key) => Redirect::to(&site.record_link("record", &draft.record_type, &key)).into_response(),
        Err(error) => (status_of(&error), site.page(Some(&draft.record_type), Ok(form(&site, &draft, Some(&error)))))
            .into_response(),
    }
}

pub(super) async fn remove(site: Site, Query(RecordName { record_type, key }): Query<RecordName>) -> Response {
    let removal = async {
        check_editing(&site)?;
        let key = site.records().parse_key(&record_type, None, &key)?;
        site.records().remove_record(&record_type, &key).await.map(|_| key)
    };
    match removal.await {
        Ok(key) => Redirect::to(&site.record_link("record", &record_type, &key)).into_response(),
        Err(error) => site.page(Some(&record_type), Err(error)),
    }
}

fn check_editing(site: &Site) -> Result<()> {
    let reason = "this console is read-only: start it with `editing(true)` or `--edit`";
    if site.console().editing { Ok(()) } else { Err(Error::NotAuthorized { reason: reason.into() }) }
}

impl Draft {
    fn key(&self, site: &Site) -> Result<Option<Value>> {
        self.key.as_ref().map(|key| site.records().parse_key(&self.record_type, None, key)).transpose()
    }
}

async fn fill(site: &Site, draft: &mut Draft) -> Result<()> {
    check_editing(site)?;
    let record_type = site.records().describe(&draft.record_type)?;
    let record = match draft.key(site)? {
        Some(key) => site.records().get_record(&record_type.name, &key).await?,
        None => None,
    };
    draft.before = hash(record.as_ref());
    let empty = || record_type.fields.iter().map(|field| (field.clone(), Value::Null)).collect();
    draft.json = in_order(&record_type, &record.unwrap_or_else(empty));
    Ok(())
}

/// Stores the record and returns its key. Refuses a form that has been open while the record changed. That is no transaction: a
/// write in the milliseconds between the check and this one is replaced.
async fn store(site: &Site, draft: &Draft) -> Result<Value> {
    check_editing(site)?;
    let refused = |reason: &str| Error::InvalidCall { call: "edit", reason: reason.into() };
    let record =
        serde_json::from_str(&draft.json).map_err(|error| refused(&format!("This is not valid JSON: {error}.")))?;
    let key = site.records().key_of(&draft.record_type, &record).await?;
    if !site.records().describe(&draft.record_type)?.eventual {
        site.console().inspector.catch_up().await?;
    }
    let is_unchanged = hash(site.records().get_record(&draft.record_type, &key).await?.as_ref()) == draft.before;
    match draft.key(site)? {
        Some(edited_key) if edited_key != key => {
            Err(refused("The key cannot change: create a new record, and remove this one."))
        }
        Some(_) if !is_unchanged => {
            Err(refused("The record has changed since you opened it: cancel, and edit it again."))
        }
        None if !is_unchanged => Err(refused("A record with this key exists: edit that one, or choose another key.")),
        _ => site.records().put_record(&draft.record_type, &record).await.map(|_| key),
    }
}

fn hash(record: Option<&Value>) -> String {
    record.map(|record| blake3::hash(record.to_string().as_bytes()).to_string()).unwrap_or_default()
}

/// Returns indented JSON with the fields in the order of the type.
fn in_order(record_type: &JsonType, record: &Value) -> String {
    if !record.is_object() {
        return format!("{record:#}");
    }
    let lines: Vec<_> = fields(record_type, record)
        .into_iter()
        .map(|(name, value)| format!("{}: {value:#}", Value::from(name)))
        .collect();
    format!("{{\n  {}\n}}", lines.join(",\n").replace('\n', "\n  "))
}

fn form(site: &Site, draft: &Draft, error: Option<&Error>) -> Markup {
    let (title, back) = match draft.key(site) {
        Ok(Some(key)) => ("Edit record", site.record_link("record", &draft.record_type, &key)),
        _ => ("New record", site.type_link("records", &draft.record_type)),
    };
    html! {
        header { div { a href=(site.type_link("records", &draft.record_type)) { "← " (draft.record_type) } h1 { (title) } } }
        @if let Some(error) = error { (error_notice(error)) }
        form.editor.stack method="post" action=(site.path("edit")) {
            input type="hidden" name="type" value=(draft.record_type);
            input type="hidden" name="before" value=(draft.before);
            @if let Some(key) = &draft.key { input type="hidden" name="key" value=(key); }
            textarea name="json" rows="16" spellcheck="false" aria-label="The record as JSON" autofocus { (draft.json) }
            div.actions { button #save .primary { "Save" } a.button href=(back) { "Cancel" } }
        }
    }
}
