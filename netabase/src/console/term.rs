//! Finds the index or filter that can decide a condition or a search.

use serde_json::Value;

use super::check::Check;
use super::filter::{Condition, Filter, Operator};
use super::model::{Folding, Index, Model, Part, Role};
use super::refused;
use crate::error::Result;
use crate::handle::JsonQuery;
use crate::schema::{KeyForm, ValueType, ValueTypeInternal as _, key_from_json, key_from_text};

/// The scope of a search in all fields.
pub(super) const ALL_FIELDS: &str = "*";

/// A condition or the search, with the ways to decide it.
pub(super) struct Term<'m> {
    pub(super) selection: Option<Selection<'m>>,
    /// An error counts only if the selection does not decide the term.
    pub(super) check: Option<Result<Check<'m>>>,
}

pub(super) struct Selection<'m> {
    pub(super) index: &'m Index,
    pub(super) range: Range,
    pub(super) is_negated: bool,
    /// Otherwise it selects more records than its term.
    pub(super) is_exact: bool,
}

pub(super) enum Range {
    Equals(Value),
    Starts(String),
    From(Value),
    Below(Value),
    All,
}

/// Returns the fields that the search box can search with an index: first those with words, then those with a prefix.
pub(super) fn scopes(model: &Model) -> Vec<(&str, &Index)> {
    let with_words = model.indexes.iter().filter_map(|index| {
        Some((index.parts.last().filter(|part| part.folding == Folding::Words)?.field.as_deref()?, index))
    });
    let with_prefix = model.record.fields().iter().filter_map(|(name, _)| {
        let texts = model.led_by(name).filter(|index| is_text(&index.parts[0]));
        Some((name.as_str(), texts.min_by_key(|index| index.parts[0].folding != Folding::Lowercase)?))
    });
    let mut scopes: Vec<(&str, &Index)> = Vec::new();
    for (field, index) in with_words.chain(with_prefix) {
        if scopes.iter().all(|(known, _)| *known != field) {
            scopes.push((field, index));
        }
    }
    scopes
}

/// Returns the field and the index of the search. `None` if there is no search, or if it is in all fields.
pub(super) fn scope<'m>(model: &'m Model, filter: &Filter) -> Option<(&'m str, &'m Index)> {
    let chosen = scopes(model).into_iter().find(|(field, _)| filter.scope.is_empty() || *field == filter.scope);
    chosen.filter(|_| !filter.search.is_empty())
}

/// Returns the value that a condition requires in this field of an index.
fn given(filter: &Filter, part: &Part) -> Option<Value> {
    let is_on_part = |condition: &&Condition| condition.operator == Operator::Equals && part.is_of(&condition.subject);
    operand(part, filter.conditions.iter().find(is_on_part)?).ok().filter(|_| part.folding == Folding::None)
}

/// An index of words helps only if conditions give the fields before the words. Names those that are missing.
pub(super) fn advice(model: &Model, filter: &Filter) -> Option<String> {
    let (_, index) = scope(model, filter)?;
    let (_, leading) = index.parts.split_last().filter(|(last, _)| last.folding == Folding::Words)?;
    let missing = leading.iter().filter(|part| given(filter, part).is_none());
    let missing: Option<Vec<_>> =
        missing.map(|part| part.field.as_deref().filter(|_| part.folding == Folding::None)).collect();
    let fields = missing.filter(|missing| !missing.is_empty())?.join("` and `");
    Some(format!("To search with the index `{}`, add the condition \"is\" for `{fields}`.", index.name))
}

fn is_text(part: &Part) -> bool {
    part.form == KeyForm::Text || part.folding == Folding::Lowercase
}

impl<'m> Term<'m> {
    pub(super) fn search(model: &'m Model, filter: &Filter) -> Result<Term<'m>> {
        let text = &filter.search;
        let Some((field, index)) = scope(model, filter) else {
            if !["", ALL_FIELDS].contains(&filter.scope.as_str()) {
                return Err(refused(format!("`{}` has no index to search in: search in all fields", filter.scope)));
            }
            return Ok(Term { selection: None, check: Some(Ok(Check::words(Vec::new(), &model.record, text))) });
        };
        let of = model.record.member(field);
        let (range, check) = match &index.parts[..] {
            [leading @ .., last] if last.folding == Folding::Words => {
                let fields = leading.iter().map(|part| given(filter, part)).chain([Some(text.as_str().into())]);
                let fields: Option<Vec<_>> = fields.collect();
                (fields.map(|fields| Range::Equals(index.value(fields))), Check::words(vec![field], of, text))
            }
            parts => {
                let ignores_case = parts[0].folding == Folding::Lowercase;
                (Some(Range::Starts(text.clone())), Check::prefix(vec![field], of, text, ignores_case))
            }
        };
        let selection = range.map(|range| Selection { index, range, is_negated: false, is_exact: true });
        Ok(Term { selection, check: Some(Ok(check)) })
    }

    pub(super) fn condition(model: &'m Model, condition: &Condition) -> Result<Term<'m>> {
        let (name, paths) = (&condition.subject, model.paths());
        if let Some((path, of)) = paths.iter().find(|(path, _)| path.join(".") == *name) {
            let indexes = model.led_by(path[0]).filter(|_| path.len() == 1);
            let selections = indexes.filter_map(|index| Selection::on_field(of.kind(), index, condition).transpose());
            let selections = selections.collect::<Result<Vec<_>>>()?;
            let selection = selections.into_iter().min_by_key(|it| (it.index.role == Role::Filter, !it.is_exact));
            return Ok(Term { selection, check: Some(Check::of(path.clone(), of, condition)) });
        }
        let index = condition.index().and_then(|name| model.index(name)).ok_or_else(|| {
            let name = condition.index().unwrap_or(name);
            refused(format!("`{}` has no field or index `{name}`: remove this condition", model.name))
        })?;
        let value = key_from_text(&index.form, &condition.value);
        let selection = Selection::new(index, condition.operator, value, condition.value.clone());
        let selection =
            selection.ok_or_else(|| refused("`contains` needs a field: choose one instead of the index"))?;
        Ok(Term { selection: Some(selection), check: None })
    }
}

/// Returns the value of a condition as a field of an index.
fn operand(part: &Part, condition: &Condition) -> Result<Value> {
    let value = key_from_text(&part.form, &condition.value);
    key_from_json(&part.form, &value).map_err(|reason| refused(format!("`{}`: {reason}", condition.subject)))?;
    Ok(value)
}

impl<'m> Selection<'m> {
    fn new(index: &'m Index, operator: Operator, value: Value, text: String) -> Option<Selection<'m>> {
        let range = match operator {
            Operator::Equals | Operator::Differs => Range::Equals(value),
            Operator::Starts => Range::Starts(text),
            Operator::From => Range::From(value),
            Operator::Below => Range::Below(value),
            Operator::IsNone | Operator::IsSome => Range::All,
            Operator::Contains => return None,
        };
        Some(Selection {
            index,
            range,
            is_negated: matches!(operator, Operator::Differs | Operator::IsNone),
            is_exact: true,
        })
    }

    /// Returns `None` if this index does not help with the condition on its first field.
    fn on_field(kind: &ValueType, index: &'m Index, condition: &Condition) -> Result<Option<Selection<'m>>> {
        let (part, operator) = (&index.parts[0], condition.operator);
        let is_exact = part.folding == Folding::None;
        let value = match operator {
            // There, `None` is a value below all others.
            _ if matches!(part.form, KeyForm::Option(_)) => return Ok(None),
            Operator::Equals => operand(part, condition)?,
            _ if !is_exact => return Ok(None),
            Operator::Differs | Operator::From | Operator::Below => operand(part, condition)?,
            Operator::Starts if is_text(part) => Value::Null,
            // An empty list has no rows either.
            Operator::IsNone | Operator::IsSome
                if matches!(kind, ValueType::Option(some) if !matches!(some.kind(), ValueType::List(_)))
                    && !index.has_many =>
            {
                Value::Null
            }
            _ => return Ok(None),
        };
        let selection = Selection::new(index, operator, index.value(vec![value]), condition.text());
        Ok(selection.map(|selection| Selection { is_exact, ..selection }))
    }

    /// Whether this is the other end of a range.
    pub(super) fn completes(&self, first: &Selection<'_>) -> bool {
        self.index.name == first.index.name
            && matches!(
                (&self.range, &first.range),
                (Range::From(_), Range::Below(_)) | (Range::Below(_), Range::From(_))
            )
    }
}

impl Range {
    /// A smaller number probably selects fewer rows.
    pub(super) fn width(&self) -> u8 {
        match self {
            Range::Equals(_) => 0,
            Range::Starts(_) => 1,
            Range::From(_) | Range::Below(_) => 2,
            Range::All => 3,
        }
    }

    pub(super) fn narrow(&self, query: JsonQuery) -> JsonQuery {
        match self {
            Range::Equals(value) => query.equals(value.clone()),
            Range::Starts(text) => query.starts_with(text),
            Range::From(value) => query.from(value.clone()),
            Range::Below(value) => query.below(value.clone()),
            Range::All => query,
        }
    }
}
