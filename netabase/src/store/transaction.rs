//! Transactions of [`Store`]. There is one writer at a time, so a transaction never conflicts and runs only once.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeFull;

use bytes::Bytes;

use super::{Inner, Store, encode, encode_update, put_of, within_limit};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::new_uuid::new_uuid;
use crate::read::{Loaded, Page, PageToken, typed};
use crate::schema::{
    Generated, Generator, IntoKey, Key, Plan, Query, QueryInternal as _, RecordId, RecordOf, Schema, Totals,
    TotalsPlan, apply_change, evolution, with_key,
};
use crate::storage::{Draft, RowsExt};

/// A running transaction of a [`Store`]: it reads its own writes, and others see them only after it has committed.
pub struct StoreTx<'s, S: Schema> {
    inner: &'s Inner,
    draft: RefCell<Draft<'s>>,
    round: u64,
    schema: PhantomData<fn() -> S>,
}

#[derive(Default)]
pub(super) struct Updated {
    pub(super) records: u64,
    pub(super) bytes: usize,
}

impl<S: Schema> Store<S> {
    /// Runs a closure as a transaction: either all of its writes are on disk when this returns, or none.
    ///
    /// The transaction is rolled back if the closure returns an error or panics. Other writers wait until it ends;
    /// readers see the state before it.
    ///
    /// Write with `tx` only: a write on the store itself inside the closure deadlocks.
    ///
    /// # Errors
    /// The error of the closure, or [`Error::NotDurable`] if the disk fails.
    pub fn transaction<T>(&self, run: impl FnOnce(&StoreTx<'_, S>) -> Result<T>) -> Result<T> {
        self.try_transaction(run)
    }

    /// Like [`transaction`](Self::transaction), for a closure with your own error type.
    ///
    /// # Errors
    /// The error of the closure, or one of [`transaction`](Self::transaction), converted with `From`.
    pub fn try_transaction<T, E: From<Error>>(
        &self,
        run: impl FnOnce(&StoreTx<'_, S>) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut writer = self.inner.writer()?;
        let now_ms = self.inner.expire(&mut writer)?;
        let round = writer.store.applied() + 1;
        let value = {
            let mut draft = writer.store.draft();
            draft.read_as_of(now_ms);
            let tx = StoreTx { inner: &self.inner, draft: RefCell::new(draft), round, schema: PhantomData };
            let value = run(&tx)?;
            tx.draft.into_inner().install(round)?;
            value
        };
        writer.commit()?;
        Ok(value)
    }
}

impl<S: Schema> StoreTx<'_, S> {
    /// Returns the record with this key, or `None` if there is none.
    ///
    /// # Errors
    /// As for [`Store::get_record`].
    pub fn get_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Result<Option<R>> {
        typed::get::<S, R>(&*self.draft.borrow(), &key.into_key())
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// # Errors
    /// As for [`Store::get_record`].
    pub fn get_records<R: RecordOf<S>>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Result<Vec<Option<R>>> {
        // The iterator may write to this transaction, so the draft is borrowed for one key at a time.
        keys.into_iter().map(|key| self.get_record(key)).collect()
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// # Errors
    /// As for [`Store::query`].
    pub fn query<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Vec<R>> {
        typed::query::<S, R>(&*self.draft.borrow(), &query)
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Store::query`].
    pub fn first<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Option<R>> {
        Ok(self.query(query.only_first())?.pop())
    }

    /// Returns the number of records that a query selects, like [`Store::count`](super::Store::count).
    ///
    /// # Errors
    /// As for [`Store::count`].
    pub fn count<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        typed::count::<S, R>(&*self.draft.borrow(), &query)
    }

    /// Counts the records of a query for each value of its index, like [`Store::count_by`].
    ///
    /// # Errors
    /// As for [`Store::count_by`].
    pub fn count_by<K: Key, R: RecordOf<S>>(&self, query: Query<R>) -> Result<Vec<(K, u64)>> {
        typed::count_by::<S, K, R>(&*self.draft.borrow(), &query)
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter, like [`Store::totals`].
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals<V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Result<Totals<V>> {
        typed::totals::<R, _>(&*self.draft.borrow(), &TotalsPlan::of_all::<S, R>(&query, of)?)
    }

    /// Returns the totals for each value of another index or filter, like [`Store::totals_by`].
    ///
    /// # Errors
    /// As for that call, and for [`query`](Self::query).
    pub fn totals_by<K: Key, V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Result<Vec<(K, Totals<V>)>> {
        typed::totals::<R, _>(&*self.draft.borrow(), &TotalsPlan::of_groups::<S, R>(&query, by, of)?)
    }

    /// Returns a page of the records that a query selects, like [`Store::page`].
    ///
    /// # Errors
    /// As for [`Store::page`].
    pub fn page<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Result<Page<R>> {
        typed::page::<S, R>(&*self.draft.borrow(), query, token.as_ref())
    }

    /// Like [`page`](Self::page), and also returns the records of the [included](Query::include) types to which the page refers.
    ///
    /// # Errors
    /// As for [`page`](Self::page), and [`Error::InvalidCall`](crate::Error::InvalidCall) if no field refers to an included type.
    pub fn load<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Result<Loaded<R>> {
        typed::load::<S, R>(&*self.draft.borrow(), query, token.as_ref())
    }

    /// Changes the record with this key and returns the new record, or `None` if there is none.
    ///
    /// # Errors
    /// As for [`Store::update_record`]. A failed call changes nothing in the transaction.
    pub fn update_record<R: RecordOf<S>>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl FnOnce(&mut R),
    ) -> Result<Option<R>> {
        let id = RecordId::of_member::<S, R>();
        let key = key.into_key().to_bytes();
        let Some((_, stored)) = self.draft.borrow().record(id, &R::__VTABLE, &key)? else { return Ok(None) };
        self.replace(&stored, change).map(|(record, _)| Some(record))
    }

    /// Changes the records that a query selects, and returns their number.
    ///
    /// # Errors
    /// As for [`Store::update_record`]. The records before a refused one stay changed, so return the error from the closure.
    pub fn update_records<R: RecordOf<S>>(&self, query: Query<R>, change: impl FnMut(&mut R)) -> Result<u64> {
        self.update_selected(&query.plan::<S>(), change).map(|updated| updated.records)
    }

    pub(super) fn update_selected<R: RecordOf<S>>(
        &self,
        plan: &Plan,
        mut change: impl FnMut(&mut R),
    ) -> Result<Updated> {
        let selected = typed::values(&*self.draft.borrow(), plan, &R::__VTABLE)?;
        let mut updated = Updated::default();
        for stored in &selected {
            updated.bytes += self.replace(stored, &mut change)?.1.max(stored.len());
            updated.records += 1;
        }
        Ok(updated)
    }

    /// Returns the new record, and the size of its value.
    fn replace<R: RecordOf<S>>(&self, stored: &[u8], change: impl FnOnce(&mut R)) -> Result<(R, usize)> {
        let record = apply_change(R::__decode(stored)?, change)?;
        let value = encode_update::<S, R>(self.inner, &record, Some(stored))?;
        let value = within_limit(R::NAME, evolution::complete_update(&R::__VTABLE, value, stored))?;
        let bytes = value.len();
        self.write(&Write::Put { record: RecordId::of_member::<S, R>(), value })?;
        Ok((record, bytes))
    }

    /// Stores a record and replaces the record with the same key, if there is one.
    ///
    /// # Errors
    /// As for [`Store::put_record`]. A failed call changes nothing in the transaction.
    pub fn put_record<R: RecordOf<S>>(&self, record: R) -> Result<()> {
        let put = put_of::<S, R>(self.inner, &*self.draft.borrow(), &record)?;
        self.write(&put)
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// As for [`Store::insert_record`]. A failed call changes nothing in the transaction.
    pub fn insert_record<R: RecordOf<S>>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(self.inner, &record)?;
        self.write(&Write::Insert { record: RecordId::of_member::<S, R>(), value })
    }

    /// Stores a record under a new key, and returns it with that key.
    ///
    /// # Errors
    /// As for [`Store::put_record`]. A failed call may use up a number.
    pub fn create_record<R: RecordOf<S> + Generated>(&self, record: R) -> Result<R> {
        let key = match Generator::of(&R::Key::form()) {
            Generator::Uuid => new_uuid(),
            Generator::Number => {
                let mut draft = self.draft.borrow_mut();
                self.inner.take_number(&mut draft, RecordId::of_member::<S, R>(), self.round)?.to_bytes()
            }
        };
        let record = with_key(record, &key)?;
        self.insert_record(record.__clone())?;
        Ok(record)
    }

    /// Removes the records that a query selects, and returns their number.
    ///
    /// # Errors
    /// As for [`Store::remove_record`]. A failed call changes nothing in the transaction.
    pub fn remove_records<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        let plan = query.plan::<S>();
        let keys: Vec<_> =
            self.draft.borrow().select(&plan, &R::__VTABLE)?.map(|row| Ok(row?.key)).collect::<Result<_>>()?;
        self.write(&Write::remove_all(plan.record, &keys))?;
        Ok(keys.len() as u64)
    }

    /// Removes the record with this key, if there is one.
    ///
    /// # Errors
    /// As for [`Store::remove_record`]. A failed call changes nothing in the transaction.
    pub fn remove_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Result<()> {
        let key = Bytes::from(key.into_key().to_bytes());
        self.write(&Write::Remove { record: RecordId::of_member::<S, R>(), key })
    }

    fn write(&self, write: &Write) -> Result<()> {
        let mut draft = self.draft.borrow_mut();
        let (rows, outcome) = self.inner.write_rules.apply(&*draft, &self.inner.versions, write, self.round)?;
        outcome.map_err(|refusal| self.inner.error_of(refusal))?;
        draft.write(rows);
        Ok(())
    }
}

impl<S: Schema> fmt::Debug for StoreTx<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreTx").finish_non_exhaustive()
    }
}
