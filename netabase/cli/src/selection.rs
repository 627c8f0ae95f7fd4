//! Turns the options that select records into a query.

use netabase::{JsonQuery, JsonRecords};
use serde_json::Value;

use crate::arguments::Selection;
use crate::failure::{Failure, Result};

impl Selection {
    pub(crate) fn query(&self, records: &JsonRecords, reverse: bool) -> Result<JsonQuery> {
        let first = |text| records.parse_key(&self.record_type, self.index.as_deref(), text);
        let value = |text| if self.leading.is_some() { Ok(later_field(text)) } else { first(text) };
        let mut query = self.index.as_ref().map_or_else(JsonQuery::all, JsonQuery::index);
        if let Some(text) = &self.leading {
            query = query.leading(first(text)?);
        }
        if let Some(text) = &self.equals {
            query = query.equals(value(text)?);
        }
        if let Some(text) = &self.starts_with {
            query = query.starts_with(text);
        }
        if let Some(text) = &self.from {
            query = query.from(value(text)?);
        }
        if let Some(text) = &self.below {
            query = query.below(value(text)?);
        }
        for condition in &self.conditions {
            query = self.with_condition(records, query, condition)?;
        }
        Ok(if reverse { query.reverse() } else { query })
    }

    fn with_condition(&self, records: &JsonRecords, query: JsonQuery, condition: &str) -> Result<JsonQuery> {
        if let Some(name) = condition.strip_prefix('!') {
            return Ok(query.and_not(JsonQuery::index(name)));
        }
        let (name, comparison) = condition.split_at(condition.find(['=', '!', '<', '>']).unwrap_or(condition.len()));
        let (name, signs) = (name.trim(), ["=", "!=", ">=", "<=", "<", ""]);
        let (other, value) = (JsonQuery::index(name), |text| records.parse_key(&self.record_type, Some(name), text));
        Ok(match signs.into_iter().find_map(|sign| Some((sign, comparison.strip_prefix(sign)?.trim()))) {
            Some(("", "")) => query.and(other),
            Some(("=", text)) => query.and(other.equals(value(text)?)),
            Some(("!=", text)) => query.and_not(other.equals(value(text)?)),
            Some((">=", text)) => query.and(other.from(value(text)?)),
            Some(("<", text)) => query.and(other.below(value(text)?)),
            _ => return Err(Failure::Usage(format!("`--where {condition}` is not supported: use =, !=, >= or <"))),
        })
    }
}

/// Numbers stay text: fields of numbers accept that, and fields of text need it.
fn later_field(text: &str) -> Value {
    serde_json::from_str(text).ok().filter(|json: &Value| !json.is_number()).unwrap_or_else(|| text.into())
}
