//! The records of one type: a filter, its query plan, and one page of the result.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::layout::{Site, error_notice};
use super::values::{key_text, number, short};
use crate::error::Result;
use crate::handle::{JsonEntry, JsonQuery, JsonRecords, JsonType, Page, PageToken, QueryPlan};

const PAGE_RECORDS: usize = 25;
/// The plan counts no more rows than this, since an open page repeats it.
const COUNTED_MAX: usize = 50_000;

/// The query string of the page. An empty value is not set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    #[serde(rename = "type")]
    record_type: String,
    index: String,
    operator: String,
    value: String,
    reverse: bool,
    page: Option<PageToken>,
}

const OPERATORS: [(&str, &str); 4] =
    [("equals", "is"), ("starts", "starts with"), ("from", "is at least"), ("below", "is below")];

impl Filter {
    fn query(&self, records: &JsonRecords) -> Result<JsonQuery> {
        let index = Some(self.index.as_str()).filter(|index| !index.is_empty());
        let query = index.map_or_else(JsonQuery::all, JsonQuery::index);
        let query = if self.reverse { query.reverse() } else { query };
        let value = records.parse_key(&self.record_type, index, &self.value)?;
        Ok(match self.operator.as_str() {
            _ if self.value.is_empty() => query,
            "starts" => query.starts_with(&self.value),
            "from" => query.from(value),
            "below" => query.below(value),
            _ => query.equals(value),
        })
    }

    async fn read(&self, records: &JsonRecords) -> Result<(Page<JsonEntry>, QueryPlan)> {
        let query = self.query(records)?;
        let page = records.page(&self.record_type, &query.clone().limit(PAGE_RECORDS), self.page.as_ref()).await?;
        Ok((page, records.explain(&self.record_type, &query.limit(COUNTED_MAX)).await?))
    }
}

pub(super) async fn show(site: Site, Query(filter): Query<Filter>) -> Response {
    site.page(Some(&filter.record_type), content(&site, &filter).await)
}

async fn content(site: &Site, filter: &Filter) -> Result<Markup> {
    let record_type = site.records().describe(&filter.record_type)?;
    let result = filter.read(site.records()).await;
    let link = |page| site.link("records", Filter { page, ..filter.clone() });
    Ok(html! {
        header {
            div {
                h1 { (record_type.name) }
                p.muted {
                    "Version " (record_type.version) " · "
                    @if record_type.eventual { "eventually consistent" } @else { "written by consensus" }
                }
            }
            @if site.console().editing { a #new .button href=(site.type_link("edit", &record_type.name)) { "New record" } }
        }
        (form(site, &record_type, filter))
        section.card {
            div #plan .plan data-live {
                @match &result {
                    Ok((_, plan)) => (show_plan(plan)),
                    Err(error) => (error_notice(error)),
                }
            }
            div #records .scroll data-live { @if let Ok((page, _)) = &result { (table(site, &record_type, &page.records)) } }
            div #pager .pager data-live {
                @if filter.page.is_some() { a.button href=(link(None)) { "First page" } }
                @if let Ok((Page { next: Some(next), .. }, _)) = result { a.button rel="next" href=(link(Some(next))) { "Next page" } }
            }
        }
    })
}

fn form(site: &Site, record_type: &JsonType, filter: &Filter) -> Markup {
    html! {
        form.filter action=(site.path("records")) {
            input type="hidden" name="type" value=(record_type.name);
            select name="index" aria-label="Key or index" {
                option value="" { (record_type.key.join(", ")) " (key)" }
                @for index in &record_type.indexes {
                    option value=(index.name) selected[index.name == filter.index] { (index.fields.join(", ")) }
                }
            }
            select name="operator" aria-label="Comparison" {
                @for (name, label) in OPERATORS { option value=(name) selected[name == filter.operator] { (label) } }
            }
            input name="value" value=(filter.value) aria-label="Value" autocapitalize="off"
                placeholder=r#"A value, or ["a", 1] for several fields"#;
            select name="reverse" aria-label="Order" {
                option value="false" { "Ascending" }
                option value="true" selected[filter.reverse] { "Descending" }
            }
            button.primary { "Filter" }
        }
    }
}

fn show_plan(plan: &QueryPlan) -> Markup {
    html! {
        strong {
            (number(plan.rows))
            @if plan.rows == 1 { " record" } @else { " records" }
            @if plan.rows >= COUNTED_MAX as u64 { " or more" }
        }
        span.muted {
            "Plan: scan "
            @if let Some(index) = plan.index { "the index " code { (index) } } @else { "the keys" }
            " (" (plan.range) ")"
            @if plan.reverse { " from the end" }
            @if plan.index.is_some() { ", then look up each record" }
        }
    }
}

fn table(site: &Site, record_type: &JsonType, entries: &[JsonEntry]) -> Markup {
    let Some(first) = entries.first() else { return html! { p.empty { "No record matches." } } };
    let columns: Vec<_> = record_type.fields.iter().filter(|field| !record_type.key.contains(field)).collect();
    let is_number = |field: &str| first.record.get(field).is_some_and(Value::is_number);
    html! {
        table {
            thead { tr { th { (record_type.key.join(" / ")) } @for field in &columns { th.number[is_number(field)] { (field) } } } }
            tbody {
                @for JsonEntry { key, record, .. } in entries {
                    tr {
                        td { a href=(site.record_link("record", &record_type.name, key)) { (short(&key_text(record_type, key).into())) } }
                        @if record_type.fields.iter().any(|field| record.get(field).is_some()) {
                            @for field in &columns { td.number[is_number(field)] data-label=(field) { (short(&record[field])) } }
                        } @else {
                            td colspan=(columns.len().max(1)) { (short(record)) }
                        }
                    }
                }
            }
        }
    }
}
