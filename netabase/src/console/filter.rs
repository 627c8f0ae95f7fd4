//! Which records a list shows, as its URL says it.
//!
//! ```text
//! ?type=issue &search=crash&in=title &where=priority&op=from&val=2 &where=… &index=project&reverse=true &page=…
//! ```
//! `operator` and `value` are a condition on `index`. Links of the releases have them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::model::KEY;
use super::values::{is_hidden, json_line};
use crate::schema::ValueType;

/// In `where`, the name of an index follows this. Without it, the name is that of a field.
const INDEX_PREFIX: &str = "index:";
/// The scope of a search in all fields.
pub(super) const ALL_FIELDS: &str = "*";

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "Parameters", into = "Parameters")]
pub(super) struct Filter {
    pub(super) record_type: String,
    pub(super) search: String,
    /// The field to search in. Empty for the default.
    pub(super) scope: String,
    pub(super) conditions: Vec<Condition>,
    /// The index or filter that gives the order. If empty, the first one that a condition names does, or else the key.
    pub(super) index: String,
    pub(super) reverse: bool,
    /// A page token, or empty.
    pub(super) page: String,
}

/// The form has a link for each condition, which repeats all others.
const CONDITIONS_MAX: usize = 32;

type Parameters = Vec<(String, String)>;

#[derive(Clone)]
pub(super) struct Condition {
    pub(super) subject: String,
    pub(super) operator: Operator,
    pub(super) value: String,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Operator {
    Equals,
    Differs,
    Contains,
    Starts,
    From,
    Below,
    IsNone,
    IsSome,
}

/// Each operator with its name in a URL and its label.
pub(super) const OPERATORS: [(Operator, &str, &str); 8] = [
    (Operator::Equals, "equals", "is"),
    (Operator::Differs, "not", "is not"),
    (Operator::Contains, "contains", "contains"),
    (Operator::Starts, "starts", "starts with"),
    (Operator::From, "from", "is at least"),
    (Operator::Below, "below", "is below"),
    (Operator::IsNone, "none", "is None"),
    (Operator::IsSome, "some", "is not None"),
];

impl Operator {
    fn named(name: &str) -> Operator {
        OPERATORS.iter().find(|(_, known, _)| *known == name).map_or(Operator::Equals, |(operator, ..)| *operator)
    }

    fn name(self) -> &'static str {
        OPERATORS.iter().find(|(known, ..)| *known == self).map_or("", |(_, name, _)| name)
    }
}

impl Condition {
    /// Returns the condition that a user would enter to find this value.
    pub(super) fn equals(subject: String, value: &Value) -> Condition {
        let needs_no_quotes = |text: &&str| !text.contains(is_hidden) && serde_json::from_str::<Value>(text).is_err();
        let value =
            value.as_str().filter(needs_no_quotes).map_or_else(|| json_line(&ValueType::Other, value), str::to_owned);
        Condition { subject, operator: Operator::Equals, value }
    }

    pub(super) fn subject_of(index: &str) -> String {
        format!("{INDEX_PREFIX}{index}")
    }

    pub(super) fn index(&self) -> Option<&str> {
        self.subject.strip_prefix(INDEX_PREFIX)
    }

    pub(super) fn is_negated(&self) -> bool {
        matches!(self.operator, Operator::Differs | Operator::IsNone)
    }

    /// Returns the value as a text. In quotes, it may have the escape sequences of JSON.
    pub(super) fn text(&self) -> String {
        serde_json::from_str(&self.value).unwrap_or_else(|_| self.value.clone())
    }
}

impl Filter {
    pub(super) fn of(record_type: &str) -> Filter {
        Filter { record_type: record_type.to_owned(), ..Filter::default() }
    }

    pub(super) fn first_page(&self) -> Filter {
        Filter { page: String::new(), ..self.clone() }
    }

    pub(super) fn selects_all(&self) -> bool {
        self.search.is_empty() && self.conditions.is_empty() && self.index.is_empty()
    }
}

impl TryFrom<Parameters> for Filter {
    type Error = String;

    fn try_from(parameters: Parameters) -> Result<Filter, String> {
        let blank = |subject| Condition { subject, operator: Operator::Equals, value: String::new() };
        let (mut filter, mut on_index) = (Filter::default(), blank(String::new()));
        for (name, value) in parameters {
            match (name.as_str(), filter.conditions.last_mut()) {
                ("type", _) => filter.record_type = value,
                ("search", _) => filter.search = value.trim().to_owned(),
                ("in", _) => filter.scope = value,
                ("where", _) => filter.conditions.push(blank(value)),
                ("op", Some(condition)) => condition.operator = Operator::named(&value),
                ("val", Some(condition)) => condition.value = value,
                ("index", _) => filter.index = value,
                ("operator", _) => on_index.operator = Operator::named(&value),
                ("value", _) => on_index.value = value,
                ("reverse", _) => filter.reverse = value == "true",
                ("page", _) => filter.page = value,
                _ => {}
            }
        }
        // The form has an empty row for the next condition.
        filter.conditions.retain(|condition| !condition.subject.is_empty());
        if !on_index.value.is_empty() {
            let subject = Condition::subject_of(if filter.index.is_empty() { KEY } else { &filter.index });
            filter.conditions.insert(0, Condition { subject, ..on_index });
        }
        if filter.conditions.len() > CONDITIONS_MAX {
            return Err(format!("a list has at most {CONDITIONS_MAX} conditions: remove some"));
        }
        Ok(filter)
    }
}

impl From<Filter> for Parameters {
    fn from(filter: Filter) -> Parameters {
        let scope = if filter.search.is_empty() { String::new() } else { filter.scope };
        let mut parameters = vec![("type", filter.record_type), ("search", filter.search), ("in", scope)];
        for Condition { subject, operator, value } in filter.conditions {
            parameters.extend([("where", subject), ("op", operator.name().to_owned()), ("val", value)]);
        }
        let reverse = if filter.reverse { "true" } else { "" };
        parameters.extend([("index", filter.index), ("reverse", reverse.to_owned()), ("page", filter.page)]);
        let set = parameters.into_iter().filter(|(_, value)| !value.is_empty());
        set.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}
