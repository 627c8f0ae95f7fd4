//! Turns the options that select records into a query.

use netabase::{JsonQuery, JsonRecords};
use serde_json::Value;

use crate::arguments::Selection;
use crate::failure::{Failure, Result};

impl Selection {
    pub(crate) fn query(&self, records: &JsonRecords, reverse: bool) -> Result<JsonQuery> {
        let index = self.index.as_deref().map(|name| self.stored_name(records, name)).transpose()?;
        let first = |text| records.parse_key(&self.record_type, index, text);
        let value = |text| if self.leading.is_some() { Ok(later_field(text)) } else { first(text) };
        let mut query = index.map_or_else(JsonQuery::all, JsonQuery::index);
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

    /// Returns the name of an index or a filter without the `by_` of its function in Rust.
    fn stored_name<'n>(&self, records: &JsonRecords, name: &'n str) -> Result<&'n str> {
        let known = records.describe(&self.record_type)?;
        let exists = |name: &str| known.indexes.iter().chain(&known.filters).any(|index| index.name == name);
        Ok(name.strip_prefix("by_").filter(|stored| exists(stored) && !exists(name)).unwrap_or(name))
    }

    fn with_condition(&self, records: &JsonRecords, query: JsonQuery, condition: &str) -> Result<JsonQuery> {
        if let Some(name) = condition.strip_prefix('!') {
            return Ok(query.and_not(JsonQuery::index(self.stored_name(records, name)?)));
        }
        let (name, comparison) = condition.split_at(condition.find(['=', '!', '<', '>']).unwrap_or(condition.len()));
        let (name, signs) = (self.stored_name(records, name.trim())?, ["=", "!=", ">=", "<=", "<", ""]);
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
