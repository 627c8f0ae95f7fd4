//! The records of one type: a filter, its query plan, and one page of the result.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::filter::{ALL_FIELDS, Filter};
use super::filter_form;
use super::layout::{Section, Site, error_notice};
use super::model::{Index, Model};
use super::query::{ListQuery, advice};
use super::references::References;
use super::values::{SHORT_ELEMENTS_MAX, counted, prose, short, visible};
use crate::error::Result;
use crate::handle::{JsonEntry, Page, QueryPlan};
use crate::schema::{ValueType, ValueTypeInternal as _};

const PAGE_RECORDS: usize = 25;
/// A list counts no more rows than this, since an open page repeats it.
const COUNTED_MAX: usize = 50_000;

#[derive(Deserialize)]
pub(super) struct Outcome {
    /// The number of records that the user has just removed.
    removed: Option<u64>,
}

/// One page of a result.
struct List<'l> {
    model: &'l Model,
    filter: &'l Filter,
    query: ListQuery<'l>,
    found: Page<JsonEntry>,
    plan: Option<QueryPlan>,
    /// The number of records on all pages, if it is cheap to count them.
    total: Option<u64>,
}

pub(super) async fn show(site: Site, Query(filter): Query<Filter>, Query(outcome): Query<Outcome>) -> Response {
    site.page(Section::Records(&filter.record_type), content(&site, &filter, outcome.removed).await)
}

async fn content(site: &Site, filter: &Filter, removed: Option<u64>) -> Result<Markup> {
    let model = Model::of(site.records(), &filter.record_type)?;
    let references = References::of(site, &model)?;
    let list = List::read(site, &model, filter).await;
    let question = references.confirmation("Remove the selected records?");
    Ok(html! {
        header {
            div { h1 { (model.name) } p.muted { (model.summary()) } }
            div.actions {
                @if list.is_ok() {
                    a #download .button href=(site.link("download", filter.first_page())) title="The whole result as JSON Lines" {
                        "Download"
                    }
                }
                @if model.has_trash && !site.is_directory() { a #trash .button href=(site.type_link("trash", &model.name)) { "Trash" } }
                @if site.console().editing { a #new .button href=(site.type_link("edit", &model.name)) { "New record" } }
            }
        }
        @if let Some(removed) = removed { p.notice.good role="status" { "Removed " (counted(removed, "record")) "." } }
        (filter_form::show(site, &model, filter))
        // After "Back", a browser would tick the rows that now have the positions of the removed ones.
        form.card.result autocomplete="off" method="post" action=(site.link("remove", filter)) data-confirm=(question) {
            div #plan .plan data-live {
                @match &list {
                    Ok(list) => (list.summary(site)),
                    Err(error) => (error_notice(error)),
                }
            }
            div #records .scroll data-live { @if let Ok(list) = &list { (list.table(site, &references)) } }
            div #pager .pager data-live {
                @if !filter.page.is_empty() { a.button href=(site.link("records", filter.first_page())) { "First page" } }
                @if let Ok(list @ List { found: Page { next: Some(next), .. }, .. }) = &list {
                    a.button rel="next" href=(site.link("records", Filter { page: next.to_string(), ..filter.clone() })) {
                        @if list.has_paused() { "Continue the scan" } @else { "Next page" }
                    }
                }
            }
            @if site.console().editing { div.selection { span { " selected" } button #remove .danger { "Remove" } } }
        }
    })
}

impl<'l> List<'l> {
    async fn read(site: &'l Site, model: &'l Model, filter: &'l Filter) -> Result<List<'l>> {
        let query = ListQuery::new(site, model, filter)?;
        let after = (!filter.page.is_empty()).then(|| filter.page.parse()).transpose()?;
        let found = query.read(after, PAGE_RECORDS).await?;
        let mut list = List { model, filter, query, found, plan: None, total: None };

        // `explain` runs the query from its start, and never pauses. Only a finished first page shows that this ends soon.
        if !list.has_conditions() || (filter.page.is_empty() && !list.has_paused()) {
            let first = |records| list.query.json.clone().limit(records);
            let plan = site.records().explain(&model.name, &first(PAGE_RECORDS)).await?;
            if list.query.matchers.is_empty() && plan.rows <= COUNTED_MAX as u64 {
                list.total = Some(site.records().count(&model.name, &first(COUNTED_MAX)).await?);
            }
            list.plan = Some(plan);
        }
        Ok(list)
    }

    fn has_conditions(&self) -> bool {
        !(self.filter.search.is_empty() && self.filter.conditions.is_empty())
    }

    /// Whether the limit of a request has ended the page before it was full.
    fn has_paused(&self) -> bool {
        self.has_conditions() && self.found.next.is_some() && self.found.records.len() < PAGE_RECORDS
    }

    fn summary(&self, site: &Site) -> Markup {
        let List { query, found, .. } = self;
        let scanned = query.matchers.iter().map(|matcher| match matcher.path.join(".") {
            path if path.is_empty() => "all fields".to_owned(),
            path => format!("`{path}`"),
        });
        let mut scanned: Vec<_> = scanned.collect();
        scanned.dedup();
        let sorted =
            Some(query.order).filter(|it| (site.is_directory() || it.has_words()) && !self.model.is_complete(it));
        html! {
            strong {
                @if let Some(total) = self.total {
                    (counted(total, "record")) @if total >= COUNTED_MAX as u64 { " or more" }
                } @else {
                    (counted(found.records.len() as u64, "record"))
                    @if found.next.is_some() || !self.filter.page.is_empty() { " on this page" }
                }
            }
            @if let Some(plan) = &self.plan {
                span.muted {
                    "Plan: read "
                    @if let Some(index) = plan.index { "the index " code { (index) } } @else { "the keys" }
                    " (" (visible(&plan.range)) ")"
                    @if plan.reverse { " from the end" }
                    @if plan.index.is_some() { ", then look up each record" }
                    @if !plan.conditions.is_empty() { ", and check " code { (plan.conditions.join(", ")) } }
                    @if plan.sorts { ", then sort" }
                }
            }
            @if !scanned.is_empty() {
                p.hint { "This is a scan: the console reads each of these records to check " (prose(&scanned.join(", "))) "." }
            }
            @if let Some(advice) = advice(self.model, self.filter) { p.hint { (prose(&advice)) } }
            @if let Some(index) = sorted { p.hint { "Records without a value in the index " code { (index.name) } " are not listed." } }
            @if self.has_paused() { p.notice.warning { "The scan has paused before the end. More records may match." } }
        }
    }

    /// Shows the title of a column. It is a link if an index or a filter can sort by it.
    fn heading(&self, site: &Site, title: &str, index: Option<&Index>, is_number: bool) -> Markup {
        let is_current = index.is_some_and(|index| index.name == self.query.order.name);
        let direction = if self.filter.reverse { "descending" } else { "ascending" };
        html! {
            th.number[is_number] aria-sort=[is_current.then_some(direction)] {
                @if let Some(index) = index.filter(|index| index.can_sort(site)) {
                    @let reverse = is_current && !self.filter.reverse;
                    a href=(site.link("records", Filter { index: index.name.clone(), reverse, ..self.filter.first_page() })) { (title) }
                } @else {
                    (title)
                }
            }
        }
    }

    fn table(&self, site: &Site, references: &References<'_>) -> Markup {
        let (model, editing) = (self.model, site.console().editing);
        if self.found.records.is_empty() {
            return html! {
                p.empty {
                    @if self.has_paused() { "No record has matched so far." }
                    @else if !self.filter.page.is_empty() { "There are no more records." }
                    @else if self.filter.selects_all() { "There are no records yet." }
                    @else { "No record matches." }
                    @if !self.filter.search.is_empty() && model.scope(&self.filter.scope).is_some() {
                        @let everywhere = Filter { scope: ALL_FIELDS.to_owned(), ..self.filter.first_page() };
                        " " a #everywhere href=(site.link("records", everywhere)) { "Search in all fields" }
                    }
                }
            };
        }
        // A field of the key gets its own column only for its links.
        let is_column = |name: &str| !model.is_key(name) || model.reference(name).is_some();
        let columns: Vec<_> = model.record.fields().iter().filter(|(name, _)| is_column(name)).collect();
        let is_number = |name: &str, of: &ValueType| {
            matches!(of.required(), ValueType::Integer | ValueType::Float) && model.reference(name).is_none()
        };
        html! {
            table {
                thead {
                    tr {
                        @if editing { th.pick { input #all type="checkbox" aria-label="Select all records on this page"; } }
                        (self.heading(site, &model.key().labels().replace(", ", " / "), Some(model.key()), false))
                        @for (name, of) in &columns { (self.heading(site, name, model.sorted_by(name), is_number(name, of))) }
                        @if model.record.fields().is_empty() { th { "value" } }
                    }
                }
                tbody {
                    @for JsonEntry { key, record, .. } in &self.found.records {
                        tr {
                            @if editing { td.pick { input type="checkbox" name="key" value=(key.to_string()) aria-label="Select"; } }
                            td.key { a href=(site.record_link("record", &model.name, key)) { (model.show_key(key)) } }
                            @if model.record.fields().iter().any(|(name, _)| record.get(name).is_some()) {
                                @for (name, of) in &columns {
                                    td.number[is_number(name, of)] data-label=(name) {
                                        @if let Some(value) = record.get(name) {
                                            (references.links(name, value, SHORT_ELEMENTS_MAX).unwrap_or_else(|| short(of, value)))
                                        }
                                    }
                                }
                            } @else {
                                td colspan=(columns.len().max(1)) { (short(&model.record, record)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
