//! Queries from named options in text, as a command line or a URL has them.

use serde_json::Value;

use super::{JsonQuery, JsonRecords, invalid};
use crate::error::Result;
use crate::schema::SortDirection;

const SIGNS: [char; 4] = ['=', '!', '<', '>'];

impl JsonRecords {
    /// Parses a query from options that a person has typed. Values are read as [`parse_key`](Self::parse_key) reads them.
    /// The name of an index can begin with `by_`, like its function.
    ///
    /// | Name | Value |
    /// |---|---|
    /// | `index`, `equals`, `starts_with`, `from`, `above`, `below`, `through`, `leading`, `order_by`, `order_groups_by`, `offset` | as for these methods of [`JsonQuery`] |
    /// | `where`, any number of times | a condition on an index or a filter: `NAME=VALUE`, also with `!=`, `<`, `<=`, `>` and `>=`. `NAME` alone needs any value, and `!NAME` none. Or any condition as a [`JsonQuery`] in JSON: `{"or": [{"equals": 1}, {"from": 7}]}` |
    /// | `then_by` | names with commas between them. A `-` before one sorts in descending order: `due,-stars` |
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) for another name, one that is given twice, and an unknown record type
    /// or index.
    #[doc(hidden)]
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
                "order_by" => query.order_by(text),
                "then_by" => text.split(',').map(str::trim).fold(query, |query, name| match name.strip_prefix('-') {
                    Some(name) => query.then_by(name, SortDirection::Descending),
                    None => query.then_by(name, SortDirection::Ascending),
                }),
                "order_groups_by" => {
                    let unknown = |_| invalid("`order_groups_by` must be count, sum, min or max".to_owned());
                    query.order_groups_by(serde_json::from_value(text.into()).map_err(unknown)?)
                }
                "offset" => {
                    query.offset(text.parse().map_err(|_| invalid("`offset` must be a number of records".to_owned()))?)
                }
                "leading" => query.leading(first(text)?),
                "equals" => query.equals(value(text)?),
                "starts_with" => query.starts_with(text),
                "from" => query.from(value(text)?),
                "above" => query.above(value(text)?),
                "below" => query.below(value(text)?),
                "through" => query.through(value(text)?),
                _ => {
                    let known = "index, equals, starts_with, from, above, below, through, leading, where, order_by, \
                                 then_by, order_groups_by or offset";
                    return Err(invalid(format!("`{name}` does not select records: use {known}")));
                }
            };
        }
        Ok(query)
    }

    fn with_condition(&self, record_type: &str, query: JsonQuery, condition: &str) -> Result<JsonQuery> {
        if condition.trim_start().starts_with('{') {
            return Ok(query.and(json_condition(condition)?));
        }
        if let Some(name) = condition.strip_prefix('!') {
            return Ok(query.and_not(JsonQuery::index(name)));
        }
        let (name, comparison) = condition.split_at(condition.find(SIGNS).unwrap_or(condition.len()));
        // All signs in a row are the operator, so that none becomes a part of the value.
        let (operator, text) =
            comparison.split_at(comparison.find(|it| !SIGNS.contains(&it)).unwrap_or(comparison.len()));

        let other = JsonQuery::index(name.trim());
        let value = || self.parse_key(record_type, Some(name.trim()), text.trim());
        Ok(match operator {
            "" => query.and(other),
            "=" | "==" | "===" => query.and(other.equals(value()?)),
            "!=" | "!==" | "<>" => query.and_not(other.equals(value()?)),
            ">=" => query.and(other.from(value()?)),
            ">" => query.and(other.above(value()?)),
            "<" => query.and(other.below(value()?)),
            "<=" => query.and(other.through(value()?)),
            _ => {
                return Err(invalid(format!(
                    "the condition `{condition}` is not supported: use =, !=, <, <=, > or >=, and a space before a value that \
                     begins with such a sign"
                )));
            }
        })
    }
}

fn json_condition(text: &str) -> Result<JsonQuery> {
    let condition: JsonQuery =
        serde_json::from_str(text).map_err(|error| invalid(format!("the JSON in `where` is no condition: {error}")))?;
    if condition.has_order_or_limit() {
        return Err(invalid("a condition in `where` cannot sort or limit: move these options out of it".to_owned()));
    }
    Ok(condition)
}

/// Numbers stay text: fields of numbers accept that, and fields of text need it.
fn later_field(text: &str) -> Value {
    serde_json::from_str(text).ok().filter(|json: &Value| !json.is_number()).unwrap_or_else(|| text.into())
}
