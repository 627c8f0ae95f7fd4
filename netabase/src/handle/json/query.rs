//! Queries whose values are JSON.

use std::ops::Bound;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{RecordType, invalid};
use crate::error::Result;
use crate::schema::{
    After, Bounds, IndexId, KeyForm, Plan, Question, Search, Selector, VersionDescriptor, key_from_json, successor,
    text_prefix,
};

/// Which records to read, in which order, and how many. All fields are optional, also in JSON: `{"index": "city", "equals":
/// "Paris", "limit": 10}`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[must_use = "a query reads nothing until you pass it to `records.query(..)`"]
pub struct JsonQuery {
    pub(super) index: Option<String>,
    equals: Option<Value>,
    starts_with: Option<String>,
    from: Option<Value>,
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
        self.and.push(other);
        self
    }

    /// Keeps only the records that another query does not select.
    pub fn and_not(mut self, other: JsonQuery) -> Self {
        self.and_not.push(other);
        self
    }

    /// Reverses the order.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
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

    /// Lowers the limit to one record. A limit of 0 stays.
    pub(super) fn only_first(self) -> Self {
        let limit = self.limit.unwrap_or(1).min(1);
        self.limit(limit)
    }

    pub(super) fn plan(&self, record_type: RecordType<'_>, version: &VersionDescriptor) -> Result<Plan> {
        let known = || version.indexes.iter().chain(&version.for_tools.filters);
        let form = |id| known().find(|index| IndexId::named(&index.name) == id).map(|index| index.form.clone());
        let plan = self.search(record_type, version)?.into_plan(record_type.id, form);
        let plan = Plan { limit: self.limit, reverse: self.reverse, ..plan };
        let after =
            self.after.as_ref().map(|record| self.position_of(record_type, version, &plan, record)).transpose()?;
        Ok(Plan { after, ..plan })
    }

    /// Returns the layout of the keys by which a plan of this query is sorted.
    pub(super) fn form<'v>(
        &self,
        record_type: RecordType<'_>,
        version: &'v VersionDescriptor,
        plan: &Plan,
    ) -> Result<&'v KeyForm> {
        record_type.form(version, plan.index.and(self.index_in(version)))
    }

    fn index_in(&self, version: &VersionDescriptor) -> Option<&str> {
        self.index.as_deref().map(|name| stored_name(version, name))
    }

    fn search(&self, record_type: RecordType<'_>, version: &VersionDescriptor) -> Result<Search> {
        let name = self.index_in(version);
        let (form, index) = (record_type.form(version, name)?, name.map(IndexId::named));
        let bounds = match &self.leading {
            None => self.bounds(form)?,
            Some(leading) => {
                let fields = leading.as_array().map_or(1, Vec::len);
                let next = form.tuple().get(fields).copied();
                let next = next.ok_or_else(|| invalid("`leading` leaves no field: use `equals` instead".to_owned()))?;
                self.bounds(next)?.after_fields(&bytes("leading", form, leading)?)
            }
        };
        let is_filter = version.for_tools.filters.iter().any(|filter| Some(&*filter.name) == name);
        let mut search = match (self.missing, index) {
            (true, Some(index)) if bounds == Bounds::everything() => Search::missing_in(index),
            (true, _) => return Err(invalid("`missing` needs an `index`, and excludes its values".to_owned())),
            (false, _) if is_filter => Search::new(index, bounds).by_words(form).by_scan(),
            (false, _) => Search::new(index, bounds).by_words(form),
        };
        for other in &self.and {
            search = search.and(other.search(record_type, version)?);
        }
        for other in &self.and_not {
            search = search.and_not(other.search(record_type, version)?);
        }
        Ok(search)
    }

    fn bounds(&self, form: &KeyForm) -> Result<Bounds> {
        let prefix = match (&self.equals, &self.starts_with) {
            (Some(_), Some(_)) => return Err(invalid("`equals` excludes `starts_with`: remove one".to_owned())),
            (Some(value), None) => Some(("equals", bytes("equals", form, value)?)),
            (None, Some(text)) if form.is_words() => {
                Some(("starts_with", bytes("starts_with", form, &text[..].into())?))
            }
            (None, Some(text)) => {
                let prefix = text_prefix(form, text).map_err(|reason| invalid(format!("`starts_with`: {reason}")))?;
                Some(("starts_with", prefix))
            }
            (None, None) => None,
        };
        let has_range = [&self.from, &self.above, &self.below, &self.through].iter().any(|end| end.is_some());
        match prefix {
            Some((name, _)) if has_range => {
                Err(invalid(format!("`{name}` excludes `from` and `below`, `above` and `through`: remove it or them")))
            }
            Some((_, prefix)) => Ok(Bounds::starting_with(prefix)),
            None => self.range(form),
        }
    }

    /// A value may be the first of several fields, so the keys that equal it are all those that begin with its bytes.
    fn range(&self, form: &KeyForm) -> Result<Bounds> {
        let both = |names| Err(invalid(format!("{names} set the same end of the range: remove one")));
        let upper = match (&self.below, &self.through) {
            (Some(_), Some(_)) => return both("`below` and `through`"),
            (Some(value), None) => Bound::Excluded(bytes("below", form, value)?),
            (None, Some(value)) => successor(bytes("through", form, value)?),
            (None, None) => Bound::Unbounded,
        };
        let lower = match (&self.from, &self.above) {
            (Some(_), Some(_)) => return both("`from` and `above`"),
            (Some(value), None) => Bound::Included(bytes("from", form, value)?),
            (None, Some(value)) => {
                let excluded = bytes("above", form, value)?;
                let Bound::Excluded(next) = successor(excluded.clone()) else {
                    // Nothing is above the greatest value.
                    return Ok(Bounds::between(Bound::Included(excluded.clone()), Bound::Excluded(excluded)));
                };
                Bound::Included(next)
            }
            (None, None) => Bound::Unbounded,
        };
        Ok(Bounds::between(lower, upper))
    }

    fn position_of(
        &self,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        plan: &Plan,
        record: &Value,
    ) -> Result<After> {
        let answer = |question, value: &[u8]| {
            record_type.vtable.answer(question, value).map_err(|reason| record_type.codec_error(reason))
        };
        let mut value = record_type.encode(version, record, None)?;
        if record_type.is_draft(&value) {
            value = answer(Question::Complete, &value)?;
        }
        let key = answer(Question::Key, &value)?.to_vec();
        let Some(name) = plan.index.and(self.index_in(version)) else { return Ok(After::Key(key)) };
        let vtable = record_type.vtable.at(version.version).unwrap_or(record_type.vtable);
        let index_key = Selector::new(&Plan { conditions: Vec::new(), ..plan.clone() }, vtable)?.counted_row(&value)?;
        let index_key =
            index_key.ok_or_else(|| invalid(format!("`after`: the record is not in the index `{name}`")))?;
        Ok(After::Row { index_key, key })
    }
}

/// Returns the name of an index or a filter without the `by_` of its function in Rust.
pub(super) fn stored_name<'n>(version: &VersionDescriptor, name: &'n str) -> &'n str {
    let exists = |name: &str| version.indexes.iter().chain(&version.for_tools.filters).any(|index| index.name == name);
    name.strip_prefix("by_").filter(|stored| exists(stored) && !exists(name)).unwrap_or(name)
}

fn bytes(option: &str, form: &KeyForm, value: &Value) -> Result<Vec<u8>> {
    let bytes = key_from_json(form, value).map_err(|reason| invalid(format!("`{option}`: {reason}")))?;
    if bytes.is_empty() && value.is_array() && option != "leading" {
        return Err(invalid(format!("`{option}`: the array is empty: name a value, or remove the option")));
    }
    Ok(bytes)
}
