//! Reads from the newest view: that of this node, or that of the member to which the client is connected.

use std::time::Duration;

use super::origin::RecordsOrigin;
use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::schema::{IntoKey, Key, Query, RecordId, RecordOf, Schema};
use crate::storage::{RowsExt, View};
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
        match self.origin.of(&R::__VTABLE) {
            RecordsOrigin::Local(records) => {
                Answer::ready(records.read(&R::__VTABLE, |view| get::<S, R>(view, &key.into_key())))
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => {
                let key = key.into_key().to_bytes();
                Answer::pending(async move {
                    let value = client.get(RecordId::of_member::<S, R>(), key).await?;
                    value.map(|value| R::__decode(&value)).transpose()
                })
            }
        }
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
        match self.origin.of(&R::__VTABLE) {
            RecordsOrigin::Local(records) => {
                Answer::ready(records.read(&R::__VTABLE, |view| {
                    keys.into_iter().map(|key| get::<S, R>(view, &key.into_key())).collect()
                }))
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => {
                let keys = keys.into_iter().map(|key| key.into_key().to_bytes()).collect();
                Answer::pending(async move {
                    let values = client.get_all(RecordId::of_member::<S, R>(), keys).await?;
                    values.into_iter().map(|value| value.map(|value| R::__decode(&value)).transpose()).collect()
                })
            }
        }
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// All records are read at the same moment, and returned in one `Vec`. Use [`stream`](Self::stream) if they may not
    /// fit into memory. To read page by page, use [`page`](Self::page).
    ///
    /// On a node, the call itself reads the records. So a long scan blocks the calling thread, and no timeout can end it.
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
    /// [`Error::IndexNotReady`](crate::Error::IndexNotReady) if the index is new and still being built,
    /// [`Error::ConversionStuck`](crate::Error::ConversionStuck) if it cannot be built, and otherwise as for
    /// [`get_record`](Self::get_record).
    pub fn query<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<Vec<R>> {
        let plan = query.plan::<S>();
        match self.origin.of(&R::__VTABLE) {
            RecordsOrigin::Local(records) => Answer::ready(records.read(&R::__VTABLE, |view| {
                view.select(&plan, &R::__VTABLE)?.map(|row| R::__decode(&row?.value)).collect()
            })),
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => {
                Answer::pending(
                    async move { client.query(plan).await?.iter().map(|value| R::__decode(value)).collect() },
                )
            }
        }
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
        let found = self.query(query.limit(1));
        Answer::pending(async move { Ok(found.await?.pop()) })
    }

    /// Waits until this query can be answered: an index that a new version of the program adds is built in the background.
    ///
    /// Until then the query fails with [`Error::IndexNotReady`](crate::Error::IndexNotReady).
    ///
    /// # Errors
    /// [`Error::ConversionStuck`](crate::Error::ConversionStuck) if the index cannot be built, such as a unique index over
    /// duplicates. Correct the records that it names, then call this again. Otherwise as [`Netabase::query`].
    pub fn wait_for_index<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<()> {
        let (origin, plan) = (self.origin.clone(), query.limit(1).plan::<S>());
        Answer::pending(async move {
            loop {
                match origin.count(plan.clone(), &R::__VTABLE).await {
                    Err(Error::IndexNotReady { .. }) => time::sleep(INDEX_POLL_INTERVAL).await,
                    read => return read.map(drop),
                }
            }
        })
    }

    /// Returns the number of records that a query selects.
    ///
    /// It reads the records only if their type has a `ttl`, the query has a condition, or a record can occur twice in the
    /// selection. On a node, it runs on the calling thread, like [`query`](Self::query).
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
        self.origin.count(query.plan::<S>(), &R::__VTABLE)
    }

    /// Counts the records of a query for each value of its index, in the order of the query. Values without records are left out.
    ///
    /// `K` is the type of the index, or that of its first fields. Without an index, the groups are those of the key. A `limit`
    /// limits the groups. A record with several values in the index counts once for each.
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
        let groups = query.group_form::<K>().map(|form| self.origin.groups(query.plan::<S>(), &R::__VTABLE, form));
        Answer::pending(async move { Query::<R>::decode_groups(groups?.await?) })
    }
}

/// How often the index is checked while it is being built.
const INDEX_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn get<S: Schema, R: RecordOf<S>>(view: &View, key: &R::Key) -> Result<Option<R>> {
    let value = view.record(RecordId::of_member::<S, R>(), &R::__VTABLE, &key.to_bytes())?;
    value.map(|(_round, value)| R::__decode(&value)).transpose()
}
