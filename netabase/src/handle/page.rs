//! Pages of a query, and the tokens that lead from one page to the next.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::schema::{After, IndexId, Key, Plan, Query, RecordId, RecordOf, Schema, Selector, codec};

/// The size of a page if the query has no limit.
pub(super) const PAGE_RECORDS: usize = 100;

/// A part of the result of a query. Returned by [`Netabase::page`].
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

fn order(plan: &Plan) -> Order {
    (plan.record, plan.index, plan.reverse)
}

impl PageToken {
    /// Returns the token for the position after which the plan starts.
    pub(super) fn of(plan: &Plan) -> Option<PageToken> {
        let bytes = codec::encode(&(order(plan), plan.after.as_ref()?)).expect("plain data always encodes");
        Some(PageToken(BASE64URL_NOPAD.encode(&bytes)))
    }

    fn decode(&self) -> Result<(Order, After)> {
        let bytes = BASE64URL_NOPAD.decode(self.0.as_bytes()).unwrap_or_default();
        codec::decode(&bytes).map_err(|_| invalid("the token is damaged: pass it unchanged, or start without one"))
    }

    pub(super) fn position_in(&self, plan: &Plan) -> Result<After> {
        match self.decode()? {
            (ours, after) if ours == order(plan) => Ok(after),
            _ => Err(invalid("the token belongs to a query with another order: start without a token")),
        }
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

impl<S: Schema> Netabase<S> {
    /// Returns the first page of a query, or with the token of a page the next one.
    ///
    /// The `limit` of the query is the size of a page: at least 1, and by default 100. Each page is read at its own moment. A
    /// token still works after the last record of its page was changed or removed.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, #[netabase(index)] city: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_records((0..30).map(|id| Account { id, city: "Paris".into() })).await?;
    /// let query = Account::by_city("Paris").limit(20);
    /// let first = db.page(query.clone(), None).await?;
    /// let second = db.page(query, first.next).await?;
    /// assert_eq!((second.records.len(), second.next), (10, None));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the token is damaged or belongs to another query, and otherwise as for
    /// [`query`](Self::query).
    pub fn page<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Page<R>> {
        let size = query.plan::<S>().limit.unwrap_or(PAGE_RECORDS).max(1);
        // One more record shows whether there is another page.
        let (origin, mut plan) = (self.origin.clone(), query.limit(size.saturating_add(1)).plan::<S>());
        Answer::pending(async move {
            plan.after = token.map(|token| token.position_in(&plan)).transpose()?.or(plan.after);
            let values = origin.query(plan.clone(), &R::__VTABLE).await?;
            let records: Vec<R> = values.iter().take(size).map(|value| R::__decode(value)).collect::<Result<_>>()?;
            let Some(last) = records.last().filter(|_| values.len() > size) else {
                return Ok(Page { records, next: None });
            };
            // Computed keys may differ from those with which the record is stored.
            let (key, index_key) =
                (last.key().to_bytes(), Selector::new(&plan, &R::__VTABLE)?.counted_row(&values[size - 1])?);
            plan.after = Some(index_key.map_or(After::Key(key.clone()), |index_key| After::Row { index_key, key }));
            Ok(Page { records, next: PageToken::of(&plan) })
        })
    }
}
