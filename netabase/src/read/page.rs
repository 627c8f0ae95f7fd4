//! Pages of a query, and the tokens that lead from one page to the next.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use super::typed::decode_values;
use crate::error::{Error, Result};
use crate::schema::{
    After, IndexId, Key, KeyChange, Plan, Query, QueryInternal as _, Record, RecordId, RecordOf, RecordVtable, Schema,
    Selector, codec,
};

/// The size of a page if the query has no limit.
const PAGE_RECORDS: usize = 100;

/// A part of the result of a query. Returned by [`Netabase::page`](crate::Netabase::page) and
/// [`Store::page`](crate::store::Store::page).
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Page<R> {
    /// The records, in the order of the query.
    pub records: Vec<R>,
    /// The token for the next page. `None` if this is the last one.
    pub next: Option<PageToken>,
}

/// The position at which a [`Page`] has ended, as text that is safe in a URL.
///
/// A token is valid on every node and does not expire. It is not encrypted: it contains the key and the indexed value of the
/// last record. A changed token cannot lead to records outside of the query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PageToken(String);

/// The record type, the index and the direction: a position has a meaning only in this order.
type Order = (RecordId, Option<IndexId>, bool);

/// The content of a token.
struct Position {
    order: Order,
    after: After,
    /// See [`IndexOrigin::keys_since`]. The byte is left out if it is 0.
    keys_since: u8,
}

/// Identifies the index of a plan in the programs of all versions, which may run behind one load balancer.
#[derive(Default)]
struct IndexOrigin {
    /// The index under its earliest name.
    index: Option<IndexId>,
    /// The last version that may have changed its keys, or 0.
    keys_since: u8,
}

impl IndexOrigin {
    fn of(plan: &Plan, vtable: &RecordVtable) -> IndexOrigin {
        let Some(index) = plan.sorted_by() else { return IndexOrigin::default() };
        if !plan.then_by.is_empty() {
            // The keys of any of its fields may have changed with the version.
            let fields = codec::encode(&(index, &plan.then_by)).expect("plain data always encodes");
            return IndexOrigin {
                index: Some(IndexId::named(&BASE64URL_NOPAD.encode(&fields))),
                keys_since: vtable.version,
            };
        }

        let mut origin = IndexOrigin { index: Some(index), keys_since: 0 };
        for earlier in vtable.versions().skip(1) {
            let Some(counterpart) = vtable.counterpart(index, earlier.version) else { break };
            origin.index = Some(counterpart.id());
            if counterpart.change != KeyChange::None {
                origin.keys_since = origin.keys_since.max(earlier.version + 1);
            }
        }
        origin
    }
}

impl PageToken {
    /// Returns the token for the position after which the plan starts. `vtable` has the version of the plan.
    pub(crate) fn of(plan: &Plan, vtable: &RecordVtable) -> Option<PageToken> {
        let origin = IndexOrigin::of(plan, vtable);
        let order: Order = (plan.record, origin.index, plan.reverse);
        let mut bytes = codec::encode(&(order, plan.after.as_ref()?)).expect("plain data always encodes");
        bytes.extend((origin.keys_since > 0).then_some(origin.keys_since));
        Some(PageToken(BASE64URL_NOPAD.encode(&bytes)))
    }

    fn decode(&self) -> Result<Position> {
        let bytes = BASE64URL_NOPAD.decode(self.0.as_bytes()).unwrap_or_default();
        let decoded = codec::decode(&bytes).map(|(order, after)| (order, after, 0)).or_else(|_| codec::decode(&bytes));
        let (order, after, keys_since) =
            decoded.map_err(|_| invalid("the token is damaged: pass it unchanged, or start without one"))?;
        Ok(Position { order, after, keys_since })
    }

    fn position_in(&self, plan: &Plan, vtable: &RecordVtable) -> Result<After> {
        let Position { order, after, keys_since } = self.decode()?;
        let origin = IndexOrigin::of(plan, vtable);
        // The releases up to 0.1.2 write the present name of the index.
        let present = if plan.then_by.is_empty() { plan.sorted_by() } else { origin.index };
        if ![origin.index, present].iter().any(|index| order == (plan.record, *index, plan.reverse)) {
            return Err(invalid("the token belongs to a query with another order: start without a token"));
        }

        // The index key of another version may mean something else here, so the page starts after the record itself.
        Ok(if keys_since == origin.keys_since { after } else { After::Key(after.key().to_vec()) })
    }
}

fn invalid(reason: &str) -> Error {
    Error::InvalidCall { call: "page", reason: reason.into() }
}

impl fmt::Display for PageToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for PageToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let token = PageToken(text.to_owned());
        token.decode()?;
        Ok(token)
    }
}

/// The read of one page.
#[derive(Clone)]
pub(crate) struct PagePlan {
    /// Selects one record more than the page has. That record shows whether there is another page.
    pub(crate) plan: Plan,
    size: usize,
}

impl PagePlan {
    pub(crate) fn new(mut plan: Plan, vtable: &RecordVtable, token: Option<&PageToken>) -> Result<Self> {
        if let Some(token) = token {
            plan.continue_after(Some(token.position_in(&plan, vtable)?));
        }

        let size = plan.limit.unwrap_or(PAGE_RECORDS).max(1);
        plan.limit = Some(size.saturating_add(1));
        Ok(PagePlan { plan, size })
    }

    pub(crate) fn of_query<S: Schema, R: RecordOf<S>>(query: Query<R>, token: Option<&PageToken>) -> Result<Self> {
        let plan = query.plan::<S>();
        let is_empty = plan.limit == Some(0);
        let mut page = PagePlan::new(plan, &R::__VTABLE, token)?;
        // A query that starts after a record outside of its index keeps the limit 0.
        if is_empty {
            page.plan.limit = query.limit(page.size.saturating_add(1)).plan::<S>().limit;
        }
        Ok(page)
    }

    /// Makes the page from the values that the plan has selected.
    pub(crate) fn decode<R: Record>(mut self, mut values: Vec<Bytes>) -> Result<Page<R>> {
        if values.len() <= self.size {
            return Ok(Page { records: decode_values(values)?, next: None });
        }
        values.truncate(self.size);

        // Computed keys may differ from those with which the record is stored.
        let index_key = Selector::new(&self.plan, &R::__VTABLE)?.counted_row(&values[self.size - 1])?;
        let records: Vec<R> = decode_values(values)?;
        let key = records[self.size - 1].key().to_bytes();
        self.plan.after = Some(match index_key {
            Some(index_key) => After::Row { index_key, key },
            None => After::Key(key),
        });
        Ok(Page { records, next: PageToken::of(&self.plan, &R::__VTABLE) })
    }
}
