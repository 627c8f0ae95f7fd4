//! `Tx`: the reads and writes of a transaction's closure.
//!
//! ```text
//! view ◀── reads ── closure ── writes ──▶ own rows over the view     both recorded ──▶ Transaction ──▶ log
//! ```
//! Invariants:
//! - Everything that the closure can learn is recorded as read, including the refusal of a write.
//! - The closure reads one moment and its own writes.
//! - No write is sent before the closure has returned.
//! - The view is released after 5 seconds, because the store's file keeps everything that a view shows.

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeFull;
use std::sync::Arc;

use bytes::Bytes;

use super::Answer;
use super::backend::Reads as _;
use super::encode::{encode, encode_update};
use super::placeholder::Placeholder;
use super::removal::remove_values;
use super::transaction::Run;
use super::typed;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::read::typed::decode_found;
use crate::read::{LoadPlan, Loaded, LoadedValues, StoredType};
use crate::read::{Page, PageToken};
use crate::schema::{
    Agreed, Generated, Generator, IntoKey, Key, Query, QueryInternal as _, RecordId, RecordOf, Schema, Totals,
    TotalsPlan, apply_change, with_key,
};

/// The reads and writes of a running transaction. [`Netabase::transaction`](crate::Netabase::transaction) passes it to
/// the closure.
///
/// All reads return the records of one moment, together with the transaction's own writes. Writes take effect when the
/// closure has returned `Ok`. Use a `Tx` only inside its closure: later calls return an error.
///
/// On a client, a read takes a round trip. A record that the run has already read or written takes none, unless it can
/// expire or the run has removed a record since. With rules for clients, a written record is fetched again.
///
/// ```
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, #[netabase(index)] city: String, balance: i64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// # db.put_records((0..4).map(|id| Account { id, city: "Paris".into(), balance: 10 })).await?;
/// // Every account in Paris gets 5, or none does.
/// db.transaction(async |tx| {
///     for mut account in tx.query(Account::by_city("Paris")).await? {
///         account.balance += 5;
///         tx.put_record(account)?;
///     }
///     Ok(())
/// })
/// .await?;
/// assert_eq!(db.get_record::<Account>(0).await?.map(|account| account.balance), Some(15));
/// # db.shutdown().await
/// # }
/// ```
pub struct Tx<S: Schema> {
    pub(super) run: Arc<Run>,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Tx<S> {
    pub(super) fn of(run: Arc<Run>) -> Self {
        Tx { run, schema: PhantomData }
    }

    /// Returns the record with this key, or `None` if there is none.
    ///
    /// # Errors
    /// As for [`Netabase::get_record`](crate::Netabase::get_record). Return the error from the closure: the transaction
    /// then writes nothing, or runs again.
    pub fn get_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Answer<Option<R>> {
        typed::get::<S, R>(&*self.run, &key.into_key())
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// # Errors
    /// As for [`Tx::get_record`].
    pub fn get_records<R: RecordOf<S> + Agreed>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Answer<Vec<Option<R>>> {
        typed::get_all::<S, R>(&*self.run, keys)
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// # Errors
    /// [`Error::TransactionTooLarge`] if the queries of the transaction read more than 10,000 rows, and otherwise as
    /// for [`Netabase::query`](crate::Netabase::query).
    pub fn query<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Vec<R>> {
        typed::query::<S, R>(&*self.run, &query)
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Tx::query`].
    pub fn first<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Option<R>> {
        self.query(query.only_first()).map(|mut found| found.pop())
    }

    /// Returns the number of records that a query selects.
    ///
    /// This reads the records, so the transaction conflicts with every change of one of them.
    ///
    /// # Errors
    /// As for [`Tx::query`].
    pub fn count<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<u64> {
        typed::count::<S, R>(&*self.run, &query)
    }

    /// Counts the records of a query for each value of its index, like [`Netabase::count_by`](crate::Netabase::count_by).
    ///
    /// This reads the records of all groups, also with a `limit`. So the transaction conflicts with every change of one of them.
    ///
    /// # Errors
    /// As for [`Tx::query`] and [`Netabase::count_by`](crate::Netabase::count_by).
    pub fn count_by<K: Key, R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Vec<(K, u64)>> {
        typed::count_by::<S, K, R>(&*self.run, &query)
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter, like [`Netabase::totals`](crate::Netabase::totals).
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals<V: Key, R: RecordOf<S> + Agreed>(
        &self,
        query: Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Totals<V>> {
        typed::totals::<R, _>(&*self.run, TotalsPlan::of_all::<S, R>(&query, of))
    }

    /// Returns the totals for each value of another index or filter, like [`Netabase::totals_by`](crate::Netabase::totals_by).
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals_by<K: Key, V: Key, R: RecordOf<S> + Agreed>(
        &self,
        query: Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Answer<Vec<(K, Totals<V>)>> {
        typed::totals::<R, _>(&*self.run, TotalsPlan::of_groups::<S, R>(&query, by, of))
    }

    /// Returns a page of the records that a query selects, like [`Netabase::page`](crate::Netabase::page). Tokens are valid
    /// inside and outside of transactions.
    ///
    /// # Errors
    /// As for [`Tx::query`] and [`Netabase::page`](crate::Netabase::page).
    pub fn page<R: RecordOf<S> + Agreed>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Page<R>> {
        typed::page::<S, R>(&*self.run, query, token.as_ref())
    }

    /// Like [`page`](Self::page), and also returns the records of the [included](Query::include) types to which the page refers.
    ///
    /// # Errors
    /// As for [`page`](Self::page), and [`Error::InvalidCall`](crate::Error::InvalidCall) if no field refers to an included type.
    pub fn load<R: RecordOf<S> + Agreed>(&self, query: Query<R>, token: Option<PageToken>) -> Answer<Loaded<R>> {
        let run = Arc::clone(&self.run);
        Answer::pending(async move {
            let load = LoadPlan::of::<S, R>(query, token.as_ref())?;
            let mut values = LoadedValues::of(run.query(load.plan().clone(), load.vtable).await?);
            for link in &load.links {
                let keys = load.keys(link, &values.selected)?;
                let referenced = run.get_all(StoredType { id: link.record, vtable: link.vtable }, keys.clone()).await?;
                values.add(link.record, keys, referenced);
            }
            load.decode(values)
        })
    }

    /// Changes the record with this key and returns the new record, or `None` if there is none.
    ///
    /// # Cancel safety
    /// If you drop the future, the transaction gets no write from it.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the closure changes the key, and otherwise as for [`Tx::get_record`] and
    /// [`Tx::put_record`].
    pub async fn update_record<R: RecordOf<S> + Agreed>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl FnOnce(&mut R),
    ) -> Result<Option<R>> {
        let stored_type = StoredType::of::<S, R>();
        let key = key.into_key().to_bytes();
        let stored = self.run.get(stored_type, key).await?;
        let Some(record) = decode_found(stored.clone())? else { return Ok(None) };
        let record = apply_change(record, change)?;
        let value = encode_update::<S, R>(&self.run.origin, &record, stored.as_deref())?;
        self.run.write(Write::Put { record: stored_type.id, value })?;
        Ok(Some(record))
    }

    /// Changes the records that a query selects, and returns their number. Unlike [`Netabase::update_records`](crate::Netabase::update_records),
    /// it has the limits of a transaction.
    ///
    /// # Cancel safety
    /// If you drop the future, the transaction gets no write from it.
    ///
    /// # Errors
    /// As for [`Tx::query`] and [`Tx::update_record`]. The records before a refused one stay changed, so return the error from the closure.
    pub async fn update_records<R: RecordOf<S> + Agreed>(
        &self,
        query: Query<R>,
        mut change: impl FnMut(&mut R),
    ) -> Result<u64> {
        let selected = self.run.query(query.plan::<S>(), &R::__VTABLE).await?;
        for stored in &selected {
            let record = apply_change(R::__decode(stored)?, &mut change)?;
            let value = encode_update::<S, R>(&self.run.origin, &record, Some(stored))?;
            self.run.write(Write::Put { record: RecordId::of_member::<S, R>(), value })?;
        }
        Ok(selected.len() as u64)
    }

    /// Stores a record. Replaces the record with the same key, if there is one.
    ///
    /// # Errors
    /// - [`Error::UniqueViolation`] if another record has the same value in a unique index.
    /// - [`Error::RecordTooLarge`], [`Error::Codec`] or [`Error::UpgradePending`] if the record cannot be stored.
    /// - [`Error::TransactionTooLarge`] if the writes no longer fit into one log entry.
    ///
    /// After an error, the transaction is as before the call. The closure can handle the error and continue, or return
    /// it to abort.
    ///
    /// If the key is the placeholder of a generated one and has no record, the whole transaction fails with [`Error::InvalidCall`].
    /// Use [`Tx::create_record`].
    pub fn put_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(&self.run.origin, &record)?;
        let put = Write::Put { record: RecordId::of_member::<S, R>(), value };
        match Placeholder::of::<S, R>(&record) {
            Some(placeholder) => self.run.put_under(placeholder, put),
            None => self.run.write(put),
        }
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] if there is one, and otherwise as for [`Tx::put_record`].
    pub fn insert_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(&self.run.origin, &record)?;
        self.run.write(Write::Insert { record: RecordId::of_member::<S, R>(), value })
    }

    /// Stores a record under a new key, as [`Netabase::create_record`](crate::Netabase::create_record) does, and returns it.
    ///
    /// The key conflicts with no other transaction. If the closure runs again, it gets the same keys.
    ///
    /// # Errors
    /// As for [`Tx::put_record`], and [`Error::NoQuorum`] if the cluster gives out no number.
    pub fn create_record<R: RecordOf<S> + Agreed + Generated>(&self, mut record: R) -> Answer<R> {
        let tx = self.clone();
        Answer::pending(async move {
            loop {
                record = with_key(
                    record,
                    &tx.run.new_key(RecordId::of_member::<S, R>(), Generator::of(&R::Key::form())).await?,
                )?;
                match tx.insert_record(record.__clone()) {
                    // Another caller has chosen this key itself.
                    Err(Error::AlreadyExists { .. }) => {}
                    inserted => return inserted.map(|()| record),
                }
            }
        })
    }

    /// Removes the records that a query selects, and returns their number. References among them do not prevent that.
    ///
    /// # Errors
    /// As for [`Tx::query`] and [`Tx::remove_record`]. A refused call removes nothing.
    pub fn remove_records<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<u64> {
        let run = Arc::clone(&self.run);
        let record = RecordId::of_member::<S, R>();
        let found = run.query(query.plan::<S>(), &R::__VTABLE);
        Answer::pending(async move { remove_values(&run, record, &R::__VTABLE, &found.await?) })
    }

    /// Removes the record with this key, if there is one, and the records that refer to it with `cascade`. Those with `clear`
    /// lose their reference.
    ///
    /// # Errors
    /// [`Error::StillReferenced`] or [`Error::CascadeTooLarge`], and otherwise as for [`Tx::put_record`].
    pub fn remove_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Result<()> {
        let key = Bytes::from(key.into_key().to_bytes());
        super::encode::check_size(&self.run.origin, R::NAME, key.len())?;
        self.run.write(Write::Remove { record: RecordId::of_member::<S, R>(), key })
    }
}

impl<S: Schema> Clone for Tx<S> {
    fn clone(&self) -> Self {
        Tx { run: Arc::clone(&self.run), schema: PhantomData }
    }
}

impl<S: Schema> fmt::Debug for Tx<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx").finish_non_exhaustive()
    }
}
