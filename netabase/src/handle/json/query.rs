//! Queries whose values are JSON.

use std::ops::Bound;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{RecordType, invalid};
use crate::error::Result;
use crate::schema::{
    After, IndexId, KeyForm, Plan, Question, VersionDescriptor, key_from_json, successor, text_prefix,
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
    reverse: bool,
    limit: Option<usize>,
    after: Option<Value>,
}

impl JsonQuery {
    /// Selects all records, in key order.
    pub fn all() -> Self {
        JsonQuery::default()
    }

    /// Selects all records in this index, such as `city`, in its order.
    pub fn index(name: impl Into<String>) -> Self {
        JsonQuery { index: Some(name.into()), ..JsonQuery::default() }
    }

    /// Selects the records with this value in the index, or this key. An array can have the first fields of several.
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

    pub(super) fn plan(&self, record_type: RecordType<'_>, version: &VersionDescriptor) -> Result<Plan> {
        let form = record_type.form(version, self.index.as_deref())?;
        let prefix = match (&self.equals, &self.starts_with) {
            (Some(_), Some(_)) => return Err(invalid("`equals` excludes `starts_with`: remove one".to_owned())),
            (Some(value), None) => Some(("equals", bytes("equals", form, value)?)),
            (None, Some(text)) => {
                let prefix = text_prefix(form, text).map_err(|reason| invalid(format!("`starts_with`: {reason}")))?;
                Some(("starts_with", prefix))
            }
            (None, None) => None,
        };
        let (lower, upper) = match prefix {
            Some((_, prefix)) if self.from.is_none() && self.below.is_none() => {
                (Bound::Included(prefix.clone()), successor(prefix))
            }
            Some((name, _)) => return Err(invalid(format!("`{name}` excludes `from` and `below`: remove it or them"))),
            None => {
                let from = self.from.as_ref().map(|value| bytes("from", form, value)).transpose()?;
                let below = self.below.as_ref().map(|value| bytes("below", form, value)).transpose()?;
                // An inverted range becomes an empty one.
                let below = below.map(|below| below.max(from.clone().unwrap_or_default()));
                (from.map_or(Bound::Unbounded, Bound::Included), below.map_or(Bound::Unbounded, Bound::Excluded))
            }
        };
        let after = self.after.as_ref().map(|record| self.position_of(record_type, version, record)).transpose()?;
        Ok(Plan {
            record: record_type.id,
            index: self.index.as_deref().map(IndexId::named),
            lower,
            upper,
            limit: self.limit,
            reverse: self.reverse,
            after,
        })
    }

    fn position_of(&self, record_type: RecordType<'_>, version: &VersionDescriptor, record: &Value) -> Result<After> {
        let mut value = record_type.encode(version, record, None)?;
        if record_type.is_draft(&value) {
            let completed = record_type.vtable.answer(Question::Complete, &value);
            value = completed.map_err(|reason| record_type.codec_error(reason))?;
        }
        let (vtable, rows) =
            record_type.vtable.stored_rows(&value).map_err(|reason| record_type.codec_error(reason))?;
        let Some(name) = &self.index else { return Ok(After::Key(rows.key)) };
        let position = vtable.indexes.iter().position(|index| index.name == name);
        let index_key = position.and_then(|position| rows.index_keys.into_iter().nth(position)).flatten();
        let index_key =
            index_key.ok_or_else(|| invalid(format!("`after`: the record is not in the index `{name}`")))?;
        Ok(After::Row { index_key, key: rows.key })
    }
}

fn bytes(option: &str, form: &KeyForm, value: &Value) -> Result<Vec<u8>> {
    key_from_json(form, value).map_err(|reason| invalid(format!("`{option}`: {reason}")))
}
