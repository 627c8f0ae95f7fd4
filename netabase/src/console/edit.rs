//! Creates and changes records, if editing is on.

use std::collections::BTreeMap;

use axum::Form;
use axum::extract::Query;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::Value;

use super::controls::Controls;
use super::inputs::{Inputs, Slot, child};
use super::layout::{Section, Site, error_notice, status_of};
use super::model::Model;
use super::refused;
use super::values::json_lines;
use crate::error::{Error, Result};
use crate::handle::JsonQuery;
use crate::schema::ValueTypeInternal as _;

#[derive(Deserialize)]
pub(super) struct Request {
    #[serde(rename = "type")]
    record_type: String,
    key: Option<String>,
    /// `json` for one box with the whole record.
    #[serde(rename = "as", default)]
    format: String,
}

#[derive(Deserialize)]
pub(super) struct Submission {
    #[serde(rename = "type")]
    record_type: String,
    key: Option<String>,
    #[serde(default)]
    before: String,
    /// The path of a list to which the user adds an element, instead of saving.
    add: Option<String>,
    #[serde(flatten)]
    inputs: BTreeMap<String, String>,
}

struct Draft {
    model: Model,
    /// `None` for a new record.
    key: Option<Value>,
    /// The hash of the record that the form began with.
    before: String,
    inputs: Inputs,
}

pub(super) async fn show(site: Site, Query(request): Query<Request>) -> Response {
    let form = async {
        let mut draft = Draft::new(&site, &request.record_type, request.key.as_deref())?;
        draft.fill(&site, request.format == "json").await?;
        Ok(draft.form(&site, None, None))
    };
    site.page(Section::Records(&request.record_type), form.await)
}

pub(super) async fn save(site: Site, Form(submission): Form<Submission>) -> Response {
    let Submission { record_type, key, before, add, inputs } = submission;
    let page = |content| site.page(Section::Records(&record_type), content);
    let mut draft = match Draft::new(&site, &record_type, key.as_deref()) {
        Ok(draft) => Draft { before, inputs: Inputs::received(inputs), ..draft },
        Err(error) => return page(Err(error)),
    };
    if let Some(list) = add {
        let added = draft.inputs.add_element(&list);
        return page(Ok(draft.form(&site, None, Some(&added))));
    }
    match draft.store(&site).await {
        Ok(key) => Redirect::to(&site.record_link("record", &record_type, &key)).into_response(),
        Err(error) => (status_of(&error), page(Ok(draft.form(&site, Some(&error), None)))).into_response(),
    }
}

impl Draft {
    fn new(site: &Site, record_type: &str, key: Option<&str>) -> Result<Draft> {
        site.check_editing()?;
        let key = key.map(|key| site.records().parse_key(record_type, None, key)).transpose()?;
        Ok(Draft {
            model: Model::of(site.records(), record_type)?,
            key,
            before: String::new(),
            inputs: Inputs::default(),
        })
    }

    async fn fill(&mut self, site: &Site, as_json: bool) -> Result<()> {
        let Draft { model, inputs, .. } = self;
        let record = match &self.key {
            Some(key) => {
                // Unlike a page, this refuses a part of a key.
                site.records().get_record(&model.name, key).await?;
                let query = JsonQuery::all().equals(key.clone()).limit(1);
                site.records().page(&model.name, &query, None).await?.records.pop()
            }
            None => None,
        };
        if let Some(entry) = record.as_ref().filter(|entry| entry.version != model.version) {
            return Err(refused(format!(
                "This record has version {}, and only your program can convert it to version {}: wait for that, or replace it with `netabase put`.",
                entry.version, model.version
            )));
        }
        let record = record.map(|entry| entry.record);
        self.before = hash(record.as_ref());
        let generated = model.generated.as_ref().filter(|_| self.key.is_none());
        match (record, generated) {
            (Some(record), _) if as_json => inputs.set(Slot::Json, "", json_lines(&model.record, &record)),
            (Some(record), _) => {
                inputs.fill(&model.record, "", &record);
                for (name, of, value) in model.record.members(&record).into_iter().filter(|it| model.is_key(it.0)) {
                    inputs.fix(of, &child("", name), value);
                }
            }
            (None, _) if as_json => {
                let mut blank = model.record.blank();
                blank.as_object_mut().zip(generated).and_then(|(fields, name)| fields.remove(name));
                inputs.set(Slot::Json, "", json_lines(&model.record, &blank));
            }
            (None, Some(name)) => inputs.set(Slot::Generated, &child("", name), "on"),
            (None, None) => {}
        }
        Ok(())
    }

    /// Stores the record and returns its key. Refuses a form that has been open while the record changed.
    async fn store(&self, site: &Site) -> Result<Value> {
        let (records, name) = (site.records(), &self.model.name);
        let mut record = self.inputs.read(&self.model.record, "")?;
        if self.key.is_none() && self.model.generated.as_ref().is_some_and(|field| record[field].is_null()) {
            record = records.with_new_key(name, record).await?;
        }
        // Checked once, since a default may differ each time.
        let checked = records
            .check_records(name, std::slice::from_ref(&record))
            .await?
            .pop()
            .expect("each record has a result")?;
        let key = checked.key().clone();
        if self.key.as_ref().is_some_and(|edited_key| *edited_key != key) {
            let remedy =
                if self.model.is_eventual { "run `netabase move`" } else { "create a new record, and remove this one" };
            return Err(refused(format!("The key cannot change here: {remedy}.")));
        }

        if records.put_checked_if(&record, checked, |stored| hash(stored.as_ref()) == self.before).await? {
            Ok(key)
        } else if self.key.is_some() {
            Err(refused("The record has changed since you opened it: cancel, and edit it again."))
        } else {
            Err(refused("A record with this key exists: edit that one, or choose another key."))
        }
    }

    fn form(&self, site: &Site, error: Option<&Error>, added: Option<&str>) -> Markup {
        let Draft { model, key, inputs, .. } = self;
        let link = |page, of_type| {
            key.as_ref()
                .map_or_else(|| site.type_link(of_type, &model.name), |key| site.record_link(page, &model.name, key))
        };
        html! {
            header.editor {
                div {
                    a href=(site.type_link("records", &model.name)) { "← " (model.name) }
                    h1 { @if let Some(key) = key { "Edit " (model.name) " " (model.show_key(key)) } @else { "New " (model.name) } }
                }
                @if !inputs.has(Slot::Json, "") { a #as-json .button href={ (link("edit", "edit")) "&as=json" } { "Edit as JSON" } }
            }
            @if let Some(error) = error { div.editor { (error_notice(error)) } }
            form.editor.stack autocomplete="off" method="post" action=(site.path("edit")) {
                // Enter presses the first button, which must not be that of a list.
                button hidden {}
                input type="hidden" name="type" value=(model.name);
                input type="hidden" name="before" value=(self.before);
                @if let Some(key) = key { input type="hidden" name="key" value=(key.to_string()); }
                div.card.controls { (Controls { site, model, inputs, added }.record()) }
                div.actions { button #save .primary { "Save" } a.button href=(link("record", "records")) { "Cancel" } }
            }
        }
    }
}

fn hash(record: Option<&Value>) -> String {
    record.map(|record| blake3::hash(record.to_string().as_bytes()).to_string()).unwrap_or_default()
}
