//! Linearizable reads: local reads after this node has applied every write that any node acknowledged before the call.

use std::ops::RangeFull;
use std::time::Duration;

use super::{Answer, Netabase, Page, PageToken, Records};
use crate::Loaded;
use crate::error::Error;
use crate::schema::{Agreed, IntoKey, Key, Query, RecordOf, Schema, Totals, TotalsPlan};
use crate::tasks::time;

/// The pause before a majority is asked again.
const NO_QUORUM_PAUSE: Duration = Duration::from_millis(50);

/// Reads that return every write that any node had acknowledged before the call.
///
/// A read costs one round trip between the leader and a majority of the voters. On a follower it also costs one to the
/// leader. Concurrent reads share these round trips, and nothing is written to disk.
///
/// If no majority can be reached, a read fails with [`Error::NoQuorum`] instead of returning old records. This takes at
/// most [`Tuning::request_timeout`](crate::Tuning::request_timeout).
///
/// ```
/// use netabase::prelude::*;
/// # use netabase::testing::Cluster;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let cluster = Cluster::<Account>::start(3).await?;
/// # let (db, another_node) = (cluster.node(0), cluster.node(1));
/// db.put_record(Account { id: 7, balance: 10 }).await?;
/// // A local read on the other node might not return the record yet. This one does.
/// let account = another_node.linearizable().get_record::<Account>(7).await?;
/// assert_eq!(account.map(|account| account.balance), Some(10));
/// # cluster.shutdown().await
/// # }
/// ```
pub struct Linearizable<S: Schema>(Netabase<S>);

impl<S: Schema> Clone for Linearizable<S> {
    fn clone(&self) -> Self {
        Linearizable(self.0.clone())
    }
}

impl<S: Schema> std::fmt::Debug for Linearizable<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Linearizable").field(&self.0).finish()
    }
}

impl<S: Schema> Netabase<S> {
    /// Returns the read methods of this handle in a linearizable version: see [`Linearizable`].
    #[must_use]
    pub fn linearizable(&self) -> Linearizable<S> {
        Linearizable(self.clone())
    }

    /// Waits until local reads include every write that any node had acknowledged before the call. That excludes eventually
    /// consistent records. For those, a device has [`scopes`](Self::scopes).
    ///
    /// Unlike [`linearizable`](Self::linearizable), it waits for as long as no majority can be reached. Use it after
    /// [`Start::without_waiting`](crate::Start::without_waiting).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// let db = Netabase::<Account>::start().data_dir(directory.path()).without_waiting().await?;
    /// db.caught_up().await?;
    /// assert_eq!(db.status().await?.lag, Some(0));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// - The reason why the node has stopped, as for [`status`](Self::status).
    /// - [`Error::Overloaded`] if too many reads are waiting.
    pub fn caught_up(&self) -> Answer<()> {
        let origin = self.origin.clone();
        Answer::pending(async move {
            let cluster = origin.in_cluster("caught_up")?;
            loop {
                match cluster.confirm_reads().await {
                    Err(Error::NoQuorum) => time::sleep(NO_QUORUM_PAUSE).await,
                    confirmed => return confirmed,
                }
            }
        })
    }
}

impl<S: Schema> Linearizable<S> {
    /// Returns the record with this key, or `None` if there is none.
    ///
    /// # Errors
    /// - [`Error::NoQuorum`] if no majority can be reached.
    /// - [`Error::Overloaded`] if too many reads are waiting.
    ///
    /// Otherwise as for [`Netabase::get_record`].
    pub fn get_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<R>> {
        let key = key.into_key();
        self.read(move |db| db.get_record::<R>(key))
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// All records are read at the same moment.
    ///
    /// # Errors
    /// As for [`Linearizable::get_record`].
    pub fn get_records<R: RecordOf<S> + Agreed>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Answer<Vec<Option<R>>> {
        let keys: Vec<R::Key> = keys.into_iter().map(IntoKey::into_key).collect();
        self.read(move |db| db.get_records::<R>(keys))
    }

    /// Returns the records that a query selects, in the order of the query. All records are read at the same moment.
    ///
    /// # Errors
    /// As for [`Linearizable::get_record`] and [`Netabase::query`].
    pub fn query<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Vec<R>> {
        self.read(move |db| db.query(query))
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Linearizable::query`].
    pub fn first<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Option<R>> {
        self.read(move |db| db.first(query))
    }

    /// Returns the number of records that a query selects, like [`Netabase::count`].
    ///
    /// # Errors
    /// As for [`Linearizable::query`].
    pub fn count<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<u64> {
        self.read(move |db| db.count(query))
    }

    /// Counts the records for each value of an index, as [`Netabase::count_by`] does.
    ///
    /// # Errors
    /// As for [`get_record`](Self::get_record) and [`Netabase::count_by`].
    pub fn count_by<K: Key, R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Vec<(K, u64)>> {
        self.read(move |db| db.count_by(query))
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter, like [`Netabase::totals`].
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals<V: Key, R: RecordOf<S> + Agreed>(
        &self,
        query: Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Totals<V>> {
        let read = TotalsPlan::of_all::<S, R>(&query, of);
        self.read(move |db| super::typed::totals::<R, _>(db.origin.records(&R::__VTABLE), read))
    }

    /// Returns the totals for each value of another index or filter, like [`Netabase::totals_by`].
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals_by<K: Key, V: Key, R: RecordOf<S> + Agreed>(
        &self,
        query: Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Vec<(K, Totals<V>)>> {
        let read = TotalsPlan::of_groups::<S, R>(&query, by, of);
        self.read(move |db| super::typed::totals::<R, _>(db.origin.records(&R::__VTABLE), read))
    }

    /// Returns the records that a query selects one after the other, like [`Netabase::stream`]. Each page includes
    /// every write that was acknowledged before this call.
    ///
    /// # Errors
    /// As for [`Linearizable::get_record`].
    pub fn stream<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Records<R>> {
        let db = self.0.clone();
        Answer::pending(async move {
            // One confirmation covers all pages.
            db.origin.confirm_reads().await?;
            Ok(db.stream(query))
        })
    }

    /// Returns a page of the records that a query selects, like [`Netabase::page`].
    ///
    /// # Errors
    /// As for [`Netabase::page`] and [`get_record`](Self::get_record).
    pub fn page<R: RecordOf<S> + Agreed>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Page<R>> {
        self.read(move |db| db.page(query, token))
    }

    /// Like [`page`](Self::page), and also returns the records of the [included](Query::include) types to which the page refers.
    ///
    /// # Errors
    /// As for [`page`](Self::page), and [`Error::InvalidCall`](crate::Error::InvalidCall) if no field refers to an included type.
    pub fn load<R: RecordOf<S> + Agreed>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Loaded<R>> {
        self.read(move |db| db.load(query, token))
    }

    fn read<T: Send + 'static>(&self, read: impl FnOnce(&Netabase<S>) -> Answer<T> + Send + 'static) -> Answer<T> {
        let mut db = self.0.clone();
        if let Some(origin) = db.origin.in_cluster("linearizable").ok().and_then(|cluster| cluster.linearizable()) {
            db.origin = origin;
            return read(&db);
        }
        Answer::pending(async move {
            db.origin.confirm_reads().await?;
            read(&db).await
        })
    }
}
