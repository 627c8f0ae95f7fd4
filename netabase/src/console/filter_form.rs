//! The form above a list: the search box, the conditions and the order.

use maud::{Markup, html};

use super::filter::{ALL_FIELDS, Condition, Filter, OPERATORS};
use super::layout::Site;
use super::model::{Folding, Index, Model, Part};
use super::values::escaped;

pub(super) fn show(site: &Site, model: &Model, filter: &Filter) -> Markup {
    let scopes = Vec::from_iter(model.scopes());
    let scope = model.scope(&filter.scope).map_or(ALL_FIELDS, |(field, _)| field);
    let without = |position| {
        let mut filter = filter.first_page();
        filter.conditions.remove(position);
        site.link("records", filter)
    };
    html! {
        form.filter action=(site.path("records")) role="search" {
            input type="hidden" name="type" value=(model.name);
            div.search {
                input type="search" name="search" value=(filter.search) aria-label="Search" placeholder="Search" autocapitalize="off";
                @if !scopes.is_empty() {
                    select name="in" aria-label="Where to search" {
                        @for (field, index) in &scopes {
                            option value=(field) selected[*field == scope] {
                                @if index.has_words() { "Words in " } @else { "Start of " } (field)
                            }
                        }
                        option value=(ALL_FIELDS) selected[scope == ALL_FIELDS] { "Words in any field" }
                    }
                }
                button #apply .primary { "Search" }
            }
            @for (position, condition) in filter.conditions.iter().enumerate() {
                div.condition {
                    (condition_inputs(model, Some(condition)))
                    a.button href=(without(position)) aria-label="Remove this condition" title="Remove this condition" { "×" }
                }
            }
            div.last {
                div #next-condition .condition { (condition_inputs(model, None)) button { "Add" } }
                div.order {
                    select name="index" aria-label="Order" {
                        option value="" { "Default order" }
                        @for index in model.indexes.iter().filter(|it| it.can_sort(site) || it.name == filter.index) {
                            option value=(index.name) selected[index.name == filter.index] { "By " (index.title()) }
                        }
                    }
                    select name="reverse" aria-label="Direction" {
                        option value="false" { "Ascending" }
                        option value="true" selected[filter.reverse] { "Descending" }
                    }
                }
            }
        }
    }
}

fn condition_inputs(model: &Model, condition: Option<&Condition>) -> Markup {
    let subject = condition.map_or("", |condition| &condition.subject);
    let fields: Vec<_> = model.paths().into_iter().map(|(path, _)| path.join(".")).collect();
    // A condition on a field uses the other indexes.
    let is_special = |index: &Index| !matches!(&index.parts[..], [Part { field: Some(_), folding: Folding::None, .. }]);
    let indexes = model.indexes.iter().map(|index| (Condition::subject_of(&index.name), index));
    let indexes: Vec<_> = indexes.filter(|(name, index)| is_special(index) || name == subject).collect();
    let is_listed = fields.iter().chain(indexes.iter().map(|(name, _)| name)).any(|name| name == subject);
    html! {
        select name="where" aria-label="Field" {
            @if !is_listed { option value=(subject) { @if subject.is_empty() { "Add a condition…" } @else { (escaped(subject)) } } }
            @for field in &fields { option value=(field) selected[field == subject] { (field) } }
            @if !indexes.is_empty() {
                optgroup label="Indexes" {
                    @for (name, index) in &indexes { option value=(name) selected[name == subject] { (index.title()) } }
                }
            }
        }
        select name="op" aria-label="Comparison" {
            @for (operator, name, label) in OPERATORS {
                option value=(name) selected[condition.is_some_and(|it| it.operator == operator)] { (label) }
            }
        }
        input name="val" value=[condition.map(|it| &it.value)] aria-label="Value" placeholder="Value" autocapitalize="off";
    }
}
