//! Transactions of [`Store`]. There is one writer at a time, so a transaction never conflicts and runs only once.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;

use super::{Inner, Store, encode};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::machine::take_number;
use crate::new_uuid::new_uuid;
use crate::schema::{Generated, Generator, IntoKey, Key, Query, RecordId, RecordOf, Schema, with_key};
use crate::storage::{Draft, Pages, RowsExt};

/// A running transaction of a [`Store`]: it reads its own writes, and others see them only after it has committed.
pub struct StoreTx<'s, S: Schema> {
    inner: &'s Inner,
    draft: RefCell<Draft<'s>>,
    round: u64,
    schema: PhantomData<fn() -> S>,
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
        let row =
            self.draft.borrow().record(RecordId::of_member::<S, R>(), &R::__VTABLE, &key.into_key().to_bytes())?;
        row.map(|(_, value)| R::__decode(&value)).transpose()
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// # Errors
    /// As for [`Store::query`].
    pub fn query<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Vec<R>> {
        let draft = self.draft.borrow();
        draft.select(&query.plan::<S>(), &R::__VTABLE)?.map(|row| R::__decode(&row?.value)).collect()
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Store::query`].
    pub fn first<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Option<R>> {
        Ok(self.query(query.limit(1))?.pop())
    }

    /// Returns the number of records that a query selects, like [`Store::count`](super::Store::count).
    ///
    /// # Errors
    /// As for [`Store::count`].
    pub fn count<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        self.draft.borrow().count(&query.plan::<S>(), &R::__VTABLE)
    }

    /// Stores a record and replaces the record with the same key, if there is one.
    ///
    /// # Errors
    /// As for [`Store::put_record`]. A failed call changes nothing in the transaction.
    pub fn put_record<R: RecordOf<S>>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(&record)?;
        self.write(&Write::Put { record: RecordId::of_member::<S, R>(), value })
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// As for [`Store::insert_record`]. A failed call changes nothing in the transaction.
    pub fn insert_record<R: RecordOf<S>>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(&record)?;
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
                let taken = take_number(&mut self.draft.borrow_mut(), RecordId::of_member::<S, R>(), self.round)?;
                let taken = taken.map_err(|refusal| refusal.into_error(&self.inner.catalog))?;
                taken.number.expect("`take_number` returns a number").to_bytes()
            }
        };
        let record = with_key(record, &key)?;
        self.insert_record(record.__clone())?;
        Ok(record)
    }

    /// Removes the records that a query selects, and returns their number.
    ///
    /// # Errors
    /// As for [`Store::remove_record`]. Return the error from the closure: some of the records may be removed.
    pub fn remove_records<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        let (mut pages, mut removed) = (Pages::of(query.plan::<S>()), 0);
        while !pages.is_finished() {
            removed += self.remove_page::<R>(&mut pages)?;
        }
        Ok(removed)
    }

    /// Removes the records of the next page, if there is one.
    pub(super) fn remove_page<R: RecordOf<S>>(&self, pages: &mut Pages) -> Result<u64> {
        if pages.is_finished() {
            return Ok(0);
        }
        let rows = pages.read(&*self.draft.borrow(), &R::__VTABLE);
        let (record, removed) = (RecordId::of_member::<S, R>(), rows.len() as u64);
        rows.into_iter().try_for_each(|row| self.write(&Write::Remove { record, key: row?.key }))?;
        Ok(removed)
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
        outcome.map_err(|refusal| refusal.into_error(&self.inner.catalog))?;
        draft.write(rows);
        Ok(())
    }
}

impl<S: Schema> fmt::Debug for StoreTx<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreTx").finish_non_exhaustive()
    }
}
