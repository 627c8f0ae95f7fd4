//! Totals whose values are JSON.

use serde::Serialize;
use serde_json::Value;

use super::query::{form_or_key, index_named};
use super::{JsonQuery, JsonRecords};
#[cfg(doc)]
use crate::Netabase;
use crate::error::Result;
use crate::read::execute::Totals;
use crate::schema::{
    EncodedGroups, EncodedTotals, Key, KeyForm, Plan, RecordVtable, Sum, Summand, Totalled, key_to_json,
};

/// The totals of one field, like [`Totals`](crate::Totals). Returned by [`JsonRecords::totals`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JsonTotals {
    /// The number of records.
    pub count: u64,
    /// How many of them have a value.
    pub values: u64,
    /// `null` unless the values are numbers.
    pub sum: Value,
    /// `null` if no record has a value.
    pub min: Value,
    /// `null` if no record has a value.
    pub max: Value,
}

impl JsonRecords {
    /// Returns the totals of the index or filter `of`, as [`Netabase::totals`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`Netabase::totals`] and of [`query`](Self::query), and an overflow of the sum.
    pub async fn totals(&self, record_type: &str, query: &JsonQuery, of: &str) -> Result<JsonTotals> {
        let read = self.totals_read(record_type, query, None, of)?;
        read.of_all(self.source(self.record_type(record_type)?).read(read.plan.clone(), read.vtable, Totals {}).await?)
    }

    /// Returns them for each value of the index or filter `by`, as [`Netabase::totals_by`] does. The records without a value have the
    /// group `null`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`Netabase::totals_by`] and of [`totals`](Self::totals).
    pub async fn totals_by(
        &self,
        record_type: &str,
        query: &JsonQuery,
        by: &str,
        of: &str,
    ) -> Result<Vec<(Value, JsonTotals)>> {
        let read = self.totals_read(record_type, query, Some(by), of)?;
        read.of_groups(
            self.source(self.record_type(record_type)?).read(read.plan.clone(), read.vtable, Totals {}).await?,
        )
    }

    pub(super) fn totals_read(
        &self,
        record_type: &str,
        query: &JsonQuery,
        by: Option<&str>,
        of: &str,
    ) -> Result<TotalsRead> {
        let record_type = self.record_type(record_type)?;
        let version = self.read_version(record_type)?;
        let form = |index| form_or_key(version, Some(index)).clone();
        let of = index_named(record_type, version, of)?;
        let by = by.map(|name| index_named(record_type, version, name)).transpose()?;

        let totalled =
            Totalled { of: Some(of), summand: Summand::of(&form(of)), by: by.map(|by| (Some(by), form(by))) };
        let plan = match by {
            Some(_) => query.plan_by(self, record_type, version, by)?,
            None => query.plan(self, record_type, version)?,
        };
        let plan = plan.with_totals(totalled, form);
        Ok(TotalsRead { plan, vtable: record_type.vtable, values: form(of), groups: by.map(form) })
    }
}

/// A plan for totals, and the layouts in its result.
pub(super) struct TotalsRead {
    pub(super) plan: Plan,
    pub(super) vtable: &'static RecordVtable,
    values: KeyForm,
    groups: Option<KeyForm>,
}

impl TotalsRead {
    pub(super) fn of_all(&self, mut groups: EncodedGroups) -> Result<JsonTotals> {
        self.totals(groups.pop().map_or_else(|| EncodedTotals::new(Summand::of(&self.values)), |(_, totals)| totals))
    }

    pub(super) fn of_groups(&self, groups: EncodedGroups) -> Result<Vec<(Value, JsonTotals)>> {
        let name = |group: &[u8]| {
            self.groups.as_ref().filter(|_| !group.is_empty()).map_or(Ok(Value::Null), |form| self.json(form, group))
        };
        groups.into_iter().map(|(group, totals)| Ok((name(&group)?, self.totals(totals)?))).collect()
    }

    fn totals(&self, EncodedTotals { count, values, ends, sum }: EncodedTotals) -> Result<JsonTotals> {
        let sum = match sum {
            Sum::None => Value::Null,
            Sum::Integer(sum) => self.json(&i128::form(), &sum.to_bytes())?,
            Sum::Float(sum) => self.json(&f64::form(), &sum.to_bytes())?,
            Sum::Decimal(whole, fraction) => self.json(&self.values, &(whole, fraction).to_bytes())?,
            Sum::Overflow => return Err(Sum::overflow("i128")),
        };
        let (min, max) = match ends {
            Some((min, max)) => (self.json(&self.values, &min)?, self.json(&self.values, &max)?),
            None => (Value::Null, Value::Null),
        };
        Ok(JsonTotals { count, values, sum, min, max })
    }

    fn json(&self, form: &KeyForm, key: &[u8]) -> Result<Value> {
        // A reference or a computed index has a list of one field. Like `count_by`, show that without an array.
        let form = if let [only] = form.tuple()[..] { only } else { form };
        key_to_json(form, key)
            .map_err(|error| crate::Error::Codec { record: self.vtable.name.to_owned(), reason: error.to_string() })
    }
}
