//! Reads a query from JSON without dropping a `null`, which would select all records.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::{JsonQuery, Referrers};
use crate::schema::GroupOrder;

/// Reads take `null` for an open end or for no list. Removals refuse it.
const OPEN: [&str; 5] = ["from", "above", "below", "through", "or"];
const SELECTING: [&str; 6] = ["referred_by", "equals", "any_of", "starts_with", "leading", "matching"];

impl<'de> Deserialize<'de> for JsonQuery {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let options = Map::deserialize(deserializer)?;
        let is_null = |name: &&str| options.get(*name) == Some(&Value::Null);
        if let Some(name) = SELECTING.into_iter().find(is_null) {
            return Err(D::Error::custom(format!(
                "`{name}` is null: give it a value or leave it out. `\"missing\": true` selects the records that an index lacks"
            )));
        }

        let null_option = OPEN.into_iter().find(is_null);
        Ok(JsonQuery { null_option, ..Options::deserialize(Value::Object(options)).map_err(D::Error::custom)? })
    }
}

impl JsonQuery {
    /// Returns an option that was `null`, at any depth.
    pub(super) fn find_null(&self) -> Option<&'static str> {
        let linked = self.matching.as_deref().into_iter().chain(self.referred_by.as_ref().map(|it| &it.query));
        let mut inner = self.and.iter().chain(&self.and_not).chain(self.or.iter().flatten()).chain(linked);
        self.null_option.or_else(|| inner.find_map(JsonQuery::find_null))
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
    order_groups_by: Option<GroupOrder>,
    #[serde(skip)]
    null_option: Option<&'static str>,
}
