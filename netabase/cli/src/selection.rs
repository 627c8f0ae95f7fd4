//! Turns the options that select and sort records into a query.

use netabase::{JsonQuery, JsonRecords};

use crate::arguments::{Order, Selection};
use crate::failure::Result;

impl Selection {
    pub(crate) fn query(&self, records: &JsonRecords) -> Result<JsonQuery> {
        let Selection { record_type, index, equals, starts_with, from, above, below, through, leading, conditions } =
            self;
        let single = [
            ("index", index),
            ("equals", equals),
            ("starts_with", starts_with),
            ("from", from),
            ("above", above),
            ("below", below),
            ("through", through),
            ("leading", leading),
        ];
        let single = single.into_iter().filter_map(|(name, text)| Some((name, text.as_deref()?)));
        let options: Vec<_> = single.chain(conditions.iter().map(|text| ("where", text.as_str()))).collect();
        Ok(records.parse_query(record_type, &options)?)
    }
}

impl Order {
    pub(crate) fn sort(&self, mut query: JsonQuery) -> JsonQuery {
        if let Some(name) = &self.order_by {
            query = query.order_by(name);
        }
        if self.reverse { query.reverse() } else { query }
    }
}
