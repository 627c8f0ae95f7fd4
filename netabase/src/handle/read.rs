//! Reads from the newest view: that of this node, or that of the member to which the client is connected.

use std::ops::RangeFull;
use std::time::Duration;

use super::{Answer, Netabase, Origin, Page, PageToken, QueryPlan, typed};
use crate::error::{Error, Result};
use crate::read::execute::{Count, Explain};
use crate::read::{LoadPlan, Loaded};
use crate::schema::{
    IntoKey, Key, Plan, Query, QueryInternal as _, RecordOf, RecordVtable, Schema, Totals, TotalsPlan,
};
use crate::storage::Preparation;
use crate::tasks::time;

impl<S: Schema> Netabase<S> {
    /// Returns the record with this key, or `None` if there is none.
    ///
    /// The record is read from this node's copy. Use [`linearizable`](Self::linearizable) if it must include the latest
    /// writes of other nodes.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 7, balance: 10 }).await?;
    /// let account = db.get_record::<Account>(7).await?;
    /// assert_eq!(account.map(|account| account.balance), Some(10));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Codec`](crate::Error::Codec) if the stored value cannot be decoded.
    /// - [`Error::Storage`](crate::Error::Storage) if the disk cannot be read.
    /// - [`Error::ShutDown`](crate::Error::ShutDown) after a shutdown. After another failure, a node still returns its
    ///   records, unless they are wrong ([`Error::Quarantined`](crate::Error::Quarantined)) or obsolete
    ///   ([`Error::Superseded`](crate::Error::Superseded)).
    /// - On a client also [`Error::NoQuorum`](crate::Error::NoQuorum) or [`Error::Network`](crate::Error::Network) if
    ///   no member can answer, and [`Error::Removed`](crate::Error::Removed).
    pub fn get_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<R>> {
        typed::get::<S, R>(self.origin.records(&R::__VTABLE), &key.into_key())
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// All records are read at the same moment.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 1 }).await?;
    /// let accounts = db.get_records::<Account>([1, 2]).await?;
    /// assert_eq!(accounts, [Some(Account { id: 1 }), None]);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`get_record`](Self::get_record).
    pub fn get_records<R: RecordOf<S>>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Answer<Vec<Option<R>>> {
        typed::get_all::<S, R>(self.origin.records(&R::__VTABLE), keys)
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// All records are read at the same moment, and returned in one `Vec`. Use [`stream`](Self::stream) if they may not
    /// fit into memory. To read page by page, use [`page`](Self::page).
    ///
    /// On a node, the call itself reads the records. After about a millisecond it moves to another thread, and ends there if you
    /// drop the future.
    ///
    /// A `Store` and a transaction read on your thread.
    ///
    /// An index of words is no order. If the query begins with a range of the index in `order_by`, only the values in the range
    /// count for the order. A sort in memory above the limit of [`Query::order_by`] fails with [`Error::InvalidCall`].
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
    /// for (id, city) in [(1, "Paris"), (2, "Rome"), (3, "Paris")] {
    ///     db.put_record(Account { id, city: city.into() }).await?;
    /// }
    /// let in_paris = db.query(Account::by_city("Paris")).await?;
    /// assert_eq!(in_paris.len(), 2);
    /// let newest = db.query(Account::all().reverse().limit(1)).await?;
    /// assert_eq!(newest[0].id, 3);
    /// let next_page = db.query(Account::all().after_record(&in_paris[0])).await?;
    /// assert_eq!(next_page.len(), 2);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::IndexNotReady`](crate::Error::IndexNotReady) if the index is still being built and too large for the memory,
    /// [`Error::ConversionStuck`](crate::Error::ConversionStuck) if it cannot be built, and otherwise as for
    /// [`get_record`](Self::get_record).
    pub fn query<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<Vec<R>> {
        typed::query::<S, R>(self.origin.records(&R::__VTABLE), &query)
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, #[netabase(unique)] email: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 7, email: "ada@example.org".into() }).await?;
    /// let account = db.first(Account::by_email("ada@example.org")).await?;
    /// assert_eq!(account.map(|account| account.id), Some(7));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub fn first<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<Option<R>> {
        self.query(query.only_first()).map(|mut found| found.pop())
    }

    /// Waits until the index of this query is built. A new version of the program builds its new indexes in the background.
    ///
    /// Until then a node answers the query from keys that it computes in memory, [within a limit](crate::docs::limits). If the index has become unique or
    /// a reference, the call also waits until the cluster enforces that.
    ///
    /// # Errors
    /// [`Error::ConversionStuck`](crate::Error::ConversionStuck) if the index cannot be built, such as a unique index over
    /// duplicates. Correct the records that it names, then call this again. Otherwise as [`Netabase::query`].
    pub fn wait_for_index<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<()> {
        let (origin, plan) = (self.origin.clone(), query.plan::<S>());
        Answer::pending(async move {
            loop {
                // The count of no record fails until a new index is built.
                let count = |limit| {
                    origin.records(&R::__VTABLE).read(
                        Plan { limit: Some(limit), ..plan.clone() },
                        &R::__VTABLE,
                        Count {},
                    )
                };
                let built = count(0).await;
                match if built.is_ok() { count(1).await } else { built } {
                    Err(Error::IndexNotReady { .. }) => time::sleep(INDEX_POLL_INTERVAL).await,
                    Ok(_) if awaits_constraint(&origin, &plan, &R::__VTABLE)? => time::sleep(INDEX_POLL_INTERVAL).await,
                    read => return read.map(drop),
                }
            }
        })
    }

    /// Returns the number of records that a query selects.
    ///
    /// The count of all records takes constant time, except for a user of the rules. Any other reads the records only if some have
    /// expired, the query has a condition, or a record can occur twice in the selection.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_records((0..5).map(|id| Account { id })).await?;
    /// assert_eq!(db.count(Account::range(..3)).await?, 3);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub fn count<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<u64> {
        typed::count::<S, R>(self.origin.records(&R::__VTABLE), &query)
    }

    /// Counts the records of a query for each value of its index, in the order of these values. Values without records are left out.
    ///
    /// `K` is the type of the index, or that of its first fields. Without an index, the groups are those of the key. A `limit`
    /// limits the groups. A record with several values in the index counts once for each.
    ///
    /// After `any_of`, the groups are its values. A filter has no groups. To count within one, pass it to [`Query::and`].
    ///
    /// [`Query::order_groups_by`] sorts the groups by their count. A query with `or`, `then_by` or an `order_by` with another field
    /// is refused.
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
    /// for (id, city) in [(1, "Paris"), (2, "Rome"), (3, "Paris")] {
    ///     db.put_record(Account { id, city: city.into() }).await?;
    /// }
    /// let cities: Vec<(String, u64)> = db.count_by(Account::by_city(..)).await?;
    /// assert_eq!(cities, [("Paris".into(), 2), ("Rome".into(), 1)]);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the index does not begin with a `K`, or if there are more than 10,000 groups. Otherwise as for
    /// [`query`](Self::query).
    pub fn count_by<K: Key, R: RecordOf<S>>(&self, query: Query<R>) -> Answer<Vec<(K, u64)>> {
        typed::count_by::<S, K, R>(self.origin.records(&R::__VTABLE), &query)
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter, over the records that a query selects. `V` is the type
    /// that it contains. [Totals](crate::docs::queries#totals) has an example.
    ///
    /// A sum of floats may differ in its last digits with the rows that the node reads.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the values are no `V`, or a record has several. Otherwise as for [`query`](Self::query).
    pub fn totals<V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Totals<V>> {
        typed::totals::<R, _>(self.origin.records(&R::__VTABLE), TotalsPlan::of_all::<S, R>(&query, of))
    }

    /// Returns the [`totals`](Self::totals) for each value of the index or filter `by`, in the order of these values.
    ///
    /// `K` is the type that `by` contains, or that of its first fields. If a record may lack a value, make it an `Option`. A record
    /// with several values counts once for each. `reverse`, `offset` and `limit` apply to the groups, and
    /// [`Query::order_groups_by`] sorts them by a total.
    ///
    /// In the order of an index, the read ends after the groups of the `limit`. If that index is a list, the query must begin with all of
    /// its values for that: `by_tags(..)`.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the groups are no `K` or more than 10,000, or if the query has a start or another order. Otherwise as
    /// for [`totals`](Self::totals).
    pub fn totals_by<K: Key, V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Vec<(K, Totals<V>)>> {
        typed::totals::<R, _>(self.origin.records(&R::__VTABLE), TotalsPlan::of_groups::<S, R>(&query, by, of))
    }

    /// Returns the first page of a query, or with the token of a page the next one.
    ///
    /// The `limit` of the query is the size of a page: at least 1, and by default 100. Each page is read at its own moment. A
    /// token still works after the last record of its page was changed or removed.
    ///
    /// A token overrides the `offset`. It contains the value by which its record is sorted, so do not sort pages by a long
    /// text.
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
    /// [`Error::InvalidCall`] if the token is damaged or belongs to a query with another order, and otherwise as for
    /// [`query`](Self::query).
    pub fn page<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Page<R>> {
        let origin = self.origin.clone();
        Answer::pending(async move { typed::page::<S, R>(origin.records(&R::__VTABLE), query, token.as_ref()).await })
    }

    /// Like [`page`](Self::page), and also returns the records of the [included](Query::include) types to which the page refers.
    ///
    /// All of them are read at the same moment. A client needs one request for that, up to 255 records or 1 MiB.
    ///
    /// A referenced record that the rules hide from a client is `None`.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// # struct User { #[netabase(key)] id: u64, name: String }
    /// # #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Article { #[netabase(key)] id: u64, #[netabase(references(User))] author: u64 }
    /// # #[derive(NetabaseSchema)]
    /// # enum Blog { User(User), Article(Article) }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Blog>::start().data_dir(directory.path()).await?;
    /// db.put_record(User { id: 7, name: "Ada".into() }).await?;
    /// db.put_record(Article { id: 1, author: 7 }).await?;
    /// let newest = db.load(Article::all().reverse().limit(20).include::<User>(), None).await?;
    /// let author = newest.referenced.get_record::<User>(newest.records[0].author)?;
    /// assert_eq!(author.map(|user| user.name), Some("Ada".into()));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`page`](Self::page), and [`Error::InvalidCall`] if no field refers to an included type.
    pub fn load<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Loaded<R>> {
        let origin = self.origin.clone();
        Answer::pending(async move {
            let load = LoadPlan::of::<S, R>(query, token.as_ref())?;
            let values = origin.records(load.vtable).load(load.clone()).await?;
            load.decode(values)
        })
    }

    /// Returns which rows a query reads: the rows that it reads in order, and the records that it looks up one by one.
    ///
    /// Use it to check that a query has the right index. The node chooses among the indexes while a query runs, so this runs
    /// one that has conditions or an `order_by`. Of any other it only counts the rows.
    ///
    /// | Query | Reads |
    /// | --- | --- |
    /// | `by_tags("tea").and(by_author(7))` | about as many records as the rarer condition has |
    /// | `by_author(any_of(..))` with a `limit` | the first index row of each author, and then only the page |
    /// | `by_team(7).and(by_time(5..))` | only the result, if there is an index with `fields(team, time)` |
    /// | `a.or(b)` | the rows of both, or all records if one side has no index |
    /// | `matching(..)` | the references to the matching records, or the target of each record if over 10,000 match |
    /// | `referred_by(..)` | the matching referrers, or the references to each record if over 10,000 match |
    /// | `order_by` an index, also with `lowercase` | that index up to the `limit`, or the records of a rarer condition |
    /// | `order_by` an index on an `Option` | the same, and a scan once it reaches the records with `None` |
    /// | `order_by(by_state).then_by(by_time, …)` with a `limit` | the page and the rest of its ties. A large tie uses an index on `time`, or at best one with `fields(state, time)`, in any direction |
    /// | `order_by` a filter or a list, and `then_by` without a `limit` | all selected records, which it sorts in memory |
    /// | `by_team(7).and(by_due(None))` | only the result, if there is an index with `fields(team, due)` |
    /// | only filters, or `None` of a field with which no such index begins | all records up to the `limit`: a *scan* |
    /// | groups with a `limit` | the records up to the last group. All selected ones with `order_groups_by`, in a transaction of a cluster, or by a filter |
    /// | `count(Article::all())` | one stored number |
    /// | `count` of an index, also of `None` | its rows, without the records |
    ///
    /// A count or an offset reads the records if it has a filter or ranges of several indexes, under rules, in a transaction,
    /// and while expired or removed records are still stored.
    ///
    /// If the fastest choice exceeds the rows that a transaction may read, its query takes the one with the fewest rows.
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
    /// db.put_record(Account { id: 7, city: "Paris".into() }).await?;
    /// let explain = db.explain(Account::by_city("Paris").limit(10)).await?;
    /// assert_eq!((explain.rows, explain.lookups), (1, 1));
    /// assert_eq!(
    ///     explain.to_string(),
    ///     "`account` by index `city`, exactly \"Paris\", at most 10: 1 row of the index, and 1 lookup of records"
    /// );
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`count`](Self::count).
    pub fn explain<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<QueryPlan> {
        let plan = query.plan::<S>();
        let read = self.origin.records(&R::__VTABLE).read(plan.clone(), &R::__VTABLE, Explain {});
        read.map(move |read| QueryPlan::new(R::__NAME, &R::__VTABLE, &Query::<R>::form(read.index), &plan, read))
    }
}

/// How often the index is checked while it is being built.
const INDEX_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether the index of a plan has a constraint that the active version lacks. Fails if a record prevents the switch.
fn awaits_constraint(origin: &Origin, plan: &Plan, ours: &RecordVtable) -> Result<bool> {
    let Some((id, index)) = plan.index.and_then(|id| Some((id, ours.index(id)?))) else { return Ok(false) };
    if !index.unique && index.reference.is_none() {
        return Ok(false);
    }
    let Some(active) = origin.active(plan.record)?.and_then(|active| ours.at(active)) else { return Ok(false) };

    let old = ours.same_index_in(id, active).or_else(|| active.index(id).filter(|old| old.has_form_of(index)));
    if old.is_some_and(|old| old.unique >= index.unique && old.reference.is_some() >= index.reference.is_some()) {
        return Ok(false);
    }
    if let Some(local) = origin.records(ours).local() {
        Preparation::check_not_stuck(&local.view_of(ours)?)?;
    }
    Ok(true)
}
