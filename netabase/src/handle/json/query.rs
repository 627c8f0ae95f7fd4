//! Queries whose values are JSON.

mod nulls;
mod plan;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(super) use self::plan::{form_or_key, index_named, stored_name};
use crate::schema::{GroupOrder, SortDirection};

/// Which records to read, in which order, and how many. All fields are optional, also in JSON: `{"index": "city", "equals":
/// "Paris", "limit": 10}`.
///
/// | Rust | JSON |
/// | --- | --- |
/// | `by_title("crash sta")` | `{"index": "title", "equals": "crash sta"}` |
/// | `leading(7).then(2..)` | `{"leading": 7, "from": 2}` |
/// | `and(by_stars(2..))` | `{"and": [{"index": "stars", "from": 2}]}` |
/// | `by_assignee(None)` | `{"index": "assignee", "missing": true}` |
/// | `by_author(any_of([7, 8]))` | `{"index": "author", "any_of": [7, 8]}` |
/// | `by_author(9).or(by_tags("tea"))` | `{"or": [{"index": "author", "equals": 9}, {"index": "tags", "equals": "tea"}]}` |
/// | `by_author(matching(User::by_city("Oslo")))` | `{"index": "author", "matching": {"index": "city", "equals": "Oslo"}}` |
/// | `order_by(Article::by_stars)` | `{"order_by": "stars"}` |
/// | `then_by(Article::by_stars, Descending)` | `{"then_by": ["-stars"]}`, with or without `"reverse"` |
/// | `User::referred_by(Article::by_author, query)` | `{"referred_by": {"type": "article", "index": "author", "query": {}}}` |
/// | `order_groups_by(GroupOrder::Sum)` | `{"order_groups_by": "sum"}` |
/// | `offset(40)` | `{"offset": 40}` |
///
/// In one object, `or` applies last. Write `a.or(b).and(c)` as `{"and": [{"or": [a, b]}, c]}`. An inner query is
/// [only a condition](crate::Query#inner-queries).
///
/// `"equals": null` is refused: use `"missing": true`. For the order of the keys, name no `index`, and put the
/// conditions into `and`. JSON has no `load`. Read the referenced records with `get_records`.
///
/// On the command line, conditions, word search and ranges over elements need a running cluster. They do not work with
/// `--dir`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[must_use = "a query reads nothing until you pass it to `records.query(..)`"]
pub struct JsonQuery {
    pub(super) index: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    equals: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    starts_with: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    below: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    above: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    through: Option<Value>,
    reverse: bool,
    limit: Option<usize>,
    after: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leading: Option<Value>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    missing: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    and: Vec<JsonQuery>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    and_not: Vec<JsonQuery>,
    #[serde(skip_serializing_if = "Option::is_none")]
    or: Option<Vec<JsonQuery>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    any_of: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    matching: Option<Box<JsonQuery>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    order_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<usize>,
    /// A name with a `-` before it sorts in descending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    then_by: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    referred_by: Option<Box<Referrers>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    order_groups_by: Option<GroupOrder>,
    /// An option that was `null` in JSON, and therefore excludes nothing.
    #[serde(skip)]
    null_option: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Referrers {
    #[serde(rename = "type")]
    record_type: String,
    index: String,
    #[serde(default)]
    query: JsonQuery,
}

impl JsonQuery {
    /// Selects all records, in key order.
    pub fn all() -> Self {
        JsonQuery::default()
    }

    /// Selects all records in this index, such as `city`, in its order. With a filter, the order is that of the keys. The name
    /// can begin with `by_`, like its function.
    pub fn index(name: impl Into<String>) -> Self {
        JsonQuery { index: Some(name.into()), ..JsonQuery::default() }
    }

    /// Selects the records to which one of `referrers` refers, as [`Record::referred_by`](crate::Record::referred_by) does. In JSON:
    /// `{"referred_by": {"type": "booking", "index": "member", "query": {}}}`.
    pub fn referred_by(record_type: impl Into<String>, index: impl Into<String>, referrers: JsonQuery) -> Self {
        let referrers = Referrers { record_type: record_type.into(), index: index.into(), query: referrers };
        JsonQuery { referred_by: Some(referrers.into()), ..JsonQuery::default() }
    }

    /// Selects the records with this value in the index, or this key. An array can have the first fields of several. In an
    /// index of words, this searches for the words of a text.
    pub fn equals(mut self, value: impl Into<Value>) -> Self {
        self.equals = Some(value.into());
        self
    }

    /// Selects the records whose value in the index, or whose key, begins with this text.
    pub fn starts_with(mut self, text: impl Into<String>) -> Self {
        self.starts_with = Some(text.into());
        self
    }

    /// Selects the records from this value on.
    pub fn from(mut self, value: impl Into<Value>) -> Self {
        self.from = Some(value.into());
        self
    }

    /// Selects the records before this value.
    pub fn below(mut self, value: impl Into<Value>) -> Self {
        self.below = Some(value.into());
        self
    }

    /// Selects the records after this value.
    pub fn above(mut self, value: impl Into<Value>) -> Self {
        self.above = Some(value.into());
        self
    }

    /// Selects the records up to and including this value.
    pub fn through(mut self, value: impl Into<Value>) -> Self {
        self.through = Some(value.into());
        self
    }

    /// Selects the records with these first fields: one value, or an array. The other selections then apply to the next field.
    pub fn leading(mut self, fields: impl Into<Value>) -> Self {
        self.leading = Some(fields.into());
        self
    }

    /// Selects the records that have no value in the index, such as those with `None`. This scans all records.
    pub fn missing(mut self) -> Self {
        self.missing = true;
        self
    }

    /// Keeps only the records that another query also selects, as [`Query::and`](crate::Query::and) does.
    pub fn and(mut self, other: JsonQuery) -> Self {
        self.close_or();
        self.and.push(other);
        self
    }

    /// Keeps only the records that another query does not select.
    pub fn and_not(mut self, other: JsonQuery) -> Self {
        self.close_or();
        self.and_not.push(other);
        self
    }

    /// Selects the records that equal any of these values, as [`any_of`](crate::any_of) does.
    pub fn any_of(mut self, values: impl IntoIterator<Item = impl Into<Value>>) -> Self {
        self.any_of = Some(values.into_iter().map(Into::into).collect());
        self
    }

    /// Selects the records that refer to one of another query's, as [`matching`](crate::matching) does. The index must be a reference.
    pub fn matching(mut self, targets: JsonQuery) -> Self {
        self.matching = Some(targets.into());
        self
    }

    /// Also selects the records of another query, as [`Query::or`](crate::Query::or) does.
    pub fn or(mut self, other: JsonQuery) -> Self {
        // A list alone would stand for its entries, and not for all records.
        if self.or.is_none() && self.has_no_condition() {
            self.or = Some(vec![JsonQuery::all()]);
        }
        self.or.get_or_insert_default().push(other);
        self
    }

    /// Sorts by this index or filter, as [`Query::order_by`](crate::Query::order_by) does.
    pub fn order_by(mut self, name: impl Into<String>) -> Self {
        self.order_by = Some(name.into());
        self
    }

    /// Sorts the records that are equal so far, as [`Query::then_by`](crate::Query::then_by) does. In JSON, `"then_by": ["due",
    /// "-stars"]` sorts by ascending `due` and descending `stars`, with or without `reverse`.
    pub fn then_by(mut self, name: &str, direction: SortDirection) -> Self {
        self.then_by.push(if direction == SortDirection::Descending { format!("-{name}") } else { name.to_owned() });
        self
    }

    /// Sorts groups by a total, as [`Query::order_groups_by`](crate::Query::order_groups_by) does. In JSON: `"order_groups_by": "sum"`.
    pub fn order_groups_by(mut self, total: GroupOrder) -> Self {
        self.order_groups_by = Some(total);
        self
    }

    /// Leaves out the first records.
    pub fn offset(mut self, records: usize) -> Self {
        self.offset = Some(records);
        self
    }

    /// Reverses the order. A second call restores it.
    pub fn reverse(mut self) -> Self {
        self.reverse = !self.reverse;
        for name in &mut self.then_by {
            *name = name.strip_prefix('-').map_or_else(|| format!("-{name}"), str::to_owned);
        }
        self
    }

    /// Selects at most this number of records.
    pub fn limit(mut self, records: usize) -> Self {
        self.limit = Some(records);
        self
    }

    /// Continues after this record, the last one of the previous page.
    pub fn after(mut self, record: Value) -> Self {
        self.after = Some(record);
        self
    }

    /// Sets `reverse` as the key in JSON does, which keeps the directions in `then_by`.
    #[cfg(feature = "http")]
    pub(crate) fn with_reverse(self, reverse: bool) -> Self {
        JsonQuery { reverse, ..self }
    }

    pub(super) fn has_order_or_limit(&self) -> bool {
        self.order_by.is_some() || !self.then_by.is_empty() || self.reverse || self.limit.is_some()
    }

    /// Makes all conditions so far one condition, if they end in `or`. In one object, `or` applies after `and`.
    fn close_or(&mut self) {
        if self.or.is_some() {
            let mut conditions = std::mem::take(self);
            self.reverse = std::mem::take(&mut conditions.reverse);
            self.order_by = conditions.order_by.take();
            self.order_groups_by = conditions.order_groups_by.take();
            self.then_by = std::mem::take(&mut conditions.then_by);
            (self.limit, self.offset, self.after) =
                (conditions.limit.take(), conditions.offset.take(), conditions.after.take());
            self.and.push(conditions);
        }
    }

    /// Whether it selects by values of its index, or of the key.
    fn has_values(&self) -> bool {
        let values = [&self.equals, &self.from, &self.above, &self.below, &self.through, &self.leading];
        values.iter().any(|value| value.is_some())
            || self.starts_with.is_some()
            || self.any_of.is_some()
            || self.matching.is_some()
            || self.missing
    }

    /// Apart from `or`.
    fn has_no_condition(&self) -> bool {
        self.index.is_none()
            && !self.has_values()
            && self.and.is_empty()
            && self.and_not.is_empty()
            && self.referred_by.is_none()
    }

    /// Lowers the limit to one record. A limit of 0 stays.
    pub(super) fn only_first(self) -> Self {
        let limit = self.limit.unwrap_or(1).min(1);
        self.limit(limit)
    }
}
