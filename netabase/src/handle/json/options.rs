//! Queries from named options in text, as a command line or a URL has them.

use serde_json::Value;

use super::{JsonQuery, JsonRecords, invalid};
use crate::error::Result;

impl JsonRecords {
    /// Parses a query from options that a person has typed. Values are read as [`parse_key`](Self::parse_key) reads them.
    /// The name of an index can begin with `by_`, like its function.
    ///
    /// | Name | Value |
    /// |---|---|
    /// | `index`, `equals`, `starts_with`, `from`, `below`, `leading` | as for these methods of [`JsonQuery`] |
    /// | `where`, any number of times | a condition on an index or a filter: `NAME=VALUE`, also with `!=`, `>=` and `<`. `NAME` alone needs any value, and `!NAME` none |
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) for another name, one that is given twice, and an unknown record type
    /// or index.
    pub fn parse_query(&self, record_type: &str, options: &[(&str, &str)]) -> Result<JsonQuery> {
        let given = |wanted| options.iter().filter(move |(name, _)| *name == wanted).map(|(_, text)| *text);
        let index = given("index").next();
        let has_leading = given("leading").next().is_some();
        let first = |text| self.parse_key(record_type, index, text);
        let value = |text| if has_leading { Ok(later_field(text)) } else { first(text) };
        let mut query = index.map_or_else(JsonQuery::all, JsonQuery::index);
        for &(name, text) in options {
            query = match name {
                "where" => self.with_condition(record_type, query, text)?,
                _ if given(name).nth(1).is_some() => {
                    return Err(invalid(format!("`{name}` is given twice: remove one")));
                }
                "index" => query,
                "leading" => query.leading(first(text)?),
                "equals" => query.equals(value(text)?),
                "starts_with" => query.starts_with(text),
                "from" => query.from(value(text)?),
                "below" => query.below(value(text)?),
                _ => {
                    let known = "index, equals, starts_with, from, below, leading or where";
                    return Err(invalid(format!("`{name}` does not select records: use {known}")));
                }
            };
        }
        Ok(query)
    }

    fn with_condition(&self, record_type: &str, query: JsonQuery, condition: &str) -> Result<JsonQuery> {
        if let Some(name) = condition.strip_prefix('!') {
            return Ok(query.and_not(JsonQuery::index(name)));
        }
        let (name, comparison) = condition.split_at(condition.find(['=', '!', '<', '>']).unwrap_or(condition.len()));
        let (name, signs) = (name.trim(), ["=", "!=", ">=", "<=", "<", ""]);
        let (other, value) = (JsonQuery::index(name), |text| self.parse_key(record_type, Some(name), text));
        Ok(match signs.into_iter().find_map(|sign| Some((sign, comparison.strip_prefix(sign)?.trim()))) {
            Some(("", "")) => query.and(other),
            Some(("=", text)) => query.and(other.equals(value(text)?)),
            Some(("!=", text)) => query.and_not(other.equals(value(text)?)),
            Some((">=", text)) => query.and(other.from(value(text)?)),
            Some(("<", text)) => query.and(other.below(value(text)?)),
            _ => return Err(invalid(format!("the condition `{condition}` is not supported: use =, !=, >= or <"))),
        })
    }
}

/// Numbers stay text: fields of numbers accept that, and fields of text need it.
fn later_field(text: &str) -> Value {
    serde_json::from_str(text).ok().filter(|json: &Value| !json.is_number()).unwrap_or_else(|| text.into())
}
