//! Reads a query from JSON without dropping a `null`, which would select all records.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::{JsonQuery, Referrers};

/// For an end of a range, `null` means that it is open.
const SELECTING: [&str; 6] = ["referred_by", "equals", "any_of", "starts_with", "leading", "matching"];
/// The releases up to 0.1.3 write all of these for each query, with `null` for those that it lacks.
const ALWAYS_WRITTEN: [&str; 8] = ["index", "equals", "starts_with", "from", "below", "reverse", "limit", "after"];

impl<'de> Deserialize<'de> for JsonQuery {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let options = Map::deserialize(deserializer)?;
        let is_released = ALWAYS_WRITTEN.iter().all(|name| options.contains_key(*name));
        let is_null =
            |name: &&str| options.get(*name) == Some(&Value::Null) && !(is_released && ALWAYS_WRITTEN.contains(name));
        if let Some(name) = SELECTING.into_iter().find(is_null) {
            return Err(D::Error::custom(format!(
                "`{name}` is null: use `\"missing\": true` for the records without a value, or leave the option out"
            )));
        }
        Options::deserialize(Value::Object(options)).map_err(D::Error::custom)
    }
}

#[derive(Deserialize)]
#[serde(remote = "JsonQuery", default = "JsonQuery::all", deny_unknown_fields)]
struct Options {
    index: Option<String>,
    equals: Option<Value>,
    starts_with: Option<String>,
    from: Option<Value>,
    below: Option<Value>,
    above: Option<Value>,
    through: Option<Value>,
    reverse: bool,
    limit: Option<usize>,
    after: Option<Value>,
    leading: Option<Value>,
    missing: bool,
    and: Vec<JsonQuery>,
    and_not: Vec<JsonQuery>,
    or: Option<Vec<JsonQuery>>,
    any_of: Option<Vec<Value>>,
    matching: Option<Box<JsonQuery>>,
    order_by: Option<String>,
    offset: Option<usize>,
    then_by: Vec<String>,
    referred_by: Option<Box<Referrers>>,
}
