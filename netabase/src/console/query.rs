//! Translates a filter into one query. The node chooses the rows to read.
//!
//! A query names a field by its index or filter. A condition on another field becomes a [`Matcher`]. So does one in the directory of
//! a stopped node, which lacks the Rust types that compute index keys.

use serde_json::Value;

use super::filter::{ALL_FIELDS, Condition, Filter, Operator};
use super::layout::Site;
use super::matcher::Matcher;
use super::model::{Folding, Index, KEY, Model, Part, Role};
use super::refused;
use crate::error::Result;
use crate::handle::{JsonEntry, JsonQuery, Page, PageToken};
use crate::schema::{KeyForm, ValueType, ValueTypeInternal as _, key_from_json, key_from_text};

/// The most records that a node returns at once.
pub(super) const STEP_RECORDS: usize = 256;
/// One request reads no more steps than this.
const STEPS_MAX: usize = 40;
/// A step that the node ends early, after 1 MiB or 4,096 rejected records, counts as this many.
const LONG_STEP: usize = 4;

pub(super) struct ListQuery<'m> {
    site: &'m Site,
    model: &'m Model,
    pub(super) order: &'m Index,
    pub(super) json: JsonQuery,
    pub(super) matchers: Vec<Matcher<'m>>,
}

impl<'m> ListQuery<'m> {
    pub(super) fn new(site: &'m Site, model: &'m Model, filter: &Filter) -> Result<Self> {
        let mut conditions = Vec::from_iter(&filter.conditions);
        let named = conditions.iter().filter(|it| !it.is_negated()).find_map(|it| it.index()).unwrap_or(KEY);
        let order = model.index(if filter.index.is_empty() { named } else { &filter.index })?;

        // A directory can read a range of the index that gives the order, although it cannot check that as a condition.
        let is_range = |it: &mut &Condition| it.index() == Some(&order.name) && !it.is_negated();
        let range = conditions.extract_if(.., is_range).next();
        let mut json = match range {
            Some(range) => select(order, range, key_from_text(&order.form, &range.value))?,
            None if site.is_directory() || order.has_words() || model.is_complete(order) => Index::rows(&order.name),
            None => JsonQuery::all(),
        };
        // With several keys per record, each end of a range may be met by another key.
        let is_other_end = |it: &mut &Condition| {
            let operators =
                range.filter(|_| is_range(it) && !order.has_many).map(|first| [first.operator, it.operator]);
            operators.is_some_and(|both| both.contains(&Operator::From) && both.contains(&Operator::Below))
        };
        if let Some(end) = conditions.extract_if(.., is_other_end).next() {
            let value = key_from_text(&order.form, &end.value);
            json = if end.operator == Operator::From { json.from(value) } else { json.below(value) };
        }

        if order.role != Role::Key && !order.has_words() {
            json = json.order_by(&order.name);
        }
        if filter.reverse {
            json = json.reverse();
        }

        let query = ListQuery { site, model, order, json, matchers: Vec::new() };
        let query = conditions.into_iter().try_fold(query, Self::with_condition)?;
        if filter.search.is_empty() { Ok(query) } else { query.with_search(filter) }
    }

    fn with_condition(mut self, condition: &Condition) -> Result<Self> {
        let model = self.model;
        let field = model.paths().into_iter().find(|(path, _)| path.join(".") == condition.subject);
        let selected = if let Some((path, of)) = field {
            let indexes = model.led_by(&condition.subject);
            let index = indexes.filter(|it| self.can_check(it) && can_express(it, of, condition.operator));
            let index = index.min_by_key(|it| (it.parts[0].folding != Folding::None, it.parts.len()));
            // A `lowercase` index also selects the other spellings.
            if index.is_none_or(|it| it.parts[0].folding != Folding::None) {
                self.matchers.push(Matcher::of(path, of, condition)?);
            }
            let Some(index) = index else { return Ok(self) };
            select(index, condition, index.value(vec![operand(&index.parts[0], condition)?]))?
        } else {
            let index = model.index(condition.index().unwrap_or(&condition.subject))?;
            select(index, condition, key_from_text(&index.form, &condition.value))?
        };

        self.json = if condition.is_negated() { self.json.and_not(selected) } else { self.json.and(selected) };
        Ok(self)
    }

    fn with_search(mut self, filter: &Filter) -> Result<Self> {
        let text = filter.search.as_str();
        let Some((field, index)) = self.model.scope(&filter.scope) else {
            if !["", ALL_FIELDS].contains(&filter.scope.as_str()) {
                return Err(refused(format!("`{}` has no index to search in: search in all fields", filter.scope)));
            }
            self.matchers.push(Matcher::search(Vec::new(), &self.model.record, text, Folding::Words));
            return Ok(self);
        };

        let rows = Index::rows(&index.name);
        let selected = if index.has_words() {
            let value =
                |part: &Part| if part.folding == Folding::Words { Some(text.into()) } else { given(filter, part) };
            index.parts.iter().map(value).collect::<Option<_>>().map(|fields| rows.equals(index.value(fields)))
        } else {
            Some(rows.starts_with(text))
        };
        if let Some(selected) = selected.filter(|_| self.can_check(index)) {
            self.json = self.json.and(selected);
        } else {
            let folding = if index.has_words() { Folding::Words } else { index.parts[0].folding };
            self.matchers.push(Matcher::search(vec![field], self.model.record.member(field), text, folding));
        }
        Ok(self)
    }

    fn can_check(&self, index: &Index) -> bool {
        index.role == Role::Key || !self.site.is_directory()
    }

    /// Returns about this many records after the token. It returns fewer if the result ends, or after [`STEPS_MAX`] steps.
    pub(super) async fn read(&self, mut after: Option<PageToken>, wanted: usize) -> Result<Page<JsonEntry>> {
        let mut found = Vec::new();
        let mut steps = 0;
        loop {
            let missing = wanted - found.len();
            let limit = if self.matchers.is_empty() { missing } else { STEP_RECORDS };
            let mut page = self.step(after.as_ref(), limit).await?;
            steps += if page.records.len() < limit { LONG_STEP } else { 1 };

            let end = (1..page.records.len()).filter(|end| self.accepts(&page.records[end - 1])).nth(missing - 1);
            if let Some(end) = end {
                // Only the end of a step has a token.
                page = self.step(after.as_ref(), end).await?;
            }

            found.extend(page.records.into_iter().filter(|entry| self.accepts(entry)));
            if page.next.is_none() || found.len() >= wanted || steps >= STEPS_MAX {
                page.records = found;
                return Ok(page);
            }
            after = page.next;
        }
    }

    /// Returns the next records of the node. The caller must check them with [`accepts`](Self::accepts).
    pub(super) async fn step(&self, after: Option<&PageToken>, limit: usize) -> Result<Page<JsonEntry>> {
        // A local read never waits, and the node may share this thread.
        tokio::task::yield_now().await;
        self.site.records().page(&self.model.name, &self.json.clone().limit(limit), after).await
    }

    pub(super) fn accepts(&self, entry: &JsonEntry) -> bool {
        self.matchers.iter().all(|matcher| matcher.accepts(&entry.record))
    }
}

/// Returns the query for a condition, without its negation.
fn select(index: &Index, condition: &Condition, value: Value) -> Result<JsonQuery> {
    let rows = Index::rows(&index.name);
    Ok(match condition.operator {
        Operator::Equals | Operator::Differs => rows.equals(value),
        Operator::Starts if condition.index().is_some() => rows.starts_with(&condition.value),
        Operator::Starts => rows.starts_with(condition.text()),
        Operator::From => rows.from(value),
        Operator::Below => rows.below(value),
        Operator::IsNone | Operator::IsSome => rows,
        Operator::Contains => return Err(refused("`contains` needs a field: choose one instead of the index")),
    })
}

/// Whether an operator means the same for an index as for its first field, which has this type.
fn can_express(index: &Index, of: &ValueType, operator: Operator) -> bool {
    let part = &index.parts[0];
    match operator {
        // There, `None` is a value below all others.
        _ if matches!(part.form, KeyForm::Option(_)) => false,
        _ if part.folding != Folding::None => operator == Operator::Equals,
        Operator::Equals | Operator::Differs | Operator::From | Operator::Below => true,
        Operator::Starts => part.form == KeyForm::Text,
        // An empty list has no rows either.
        Operator::IsNone | Operator::IsSome => !index.has_many && !matches!(of.required(), ValueType::List(_)),
        Operator::Contains => false,
    }
}

/// Returns the value of a condition as a field of an index.
fn operand(part: &Part, condition: &Condition) -> Result<Value> {
    let value = key_from_text(&part.form, &condition.value);
    if !matches!(condition.operator, Operator::IsNone | Operator::IsSome) {
        key_from_json(&part.form, &value).map_err(|reason| refused(format!("`{}`: {reason}", condition.subject)))?;
    }
    Ok(value)
}

/// Returns the value that a condition requires in this field of an index.
fn given(filter: &Filter, part: &Part) -> Option<Value> {
    let is_on_part = |condition: &&Condition| condition.operator == Operator::Equals && part.is_of(&condition.subject);
    operand(part, filter.conditions.iter().find(is_on_part)?).ok().filter(|_| part.folding == Folding::None)
}

/// An index of words helps only if conditions give the fields before the words. Names the first one that is missing.
pub(super) fn advice(model: &Model, filter: &Filter) -> Option<String> {
    let (_, index) = model.scope(&filter.scope).filter(|(_, index)| index.has_words() && !filter.search.is_empty())?;
    let missing = index.parts.iter().find(|part| given(filter, part).is_none())?;
    let field = missing.field.as_ref().filter(|_| missing.folding == Folding::None)?;
    Some(format!("To search with the index `{}`, add the condition \"is\" for `{field}`.", index.name))
}
