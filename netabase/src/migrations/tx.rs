//! The typed reads and writes of a migration step.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;

use crate::error::Result;
use crate::machine::{StepBatch, StepRecord};
use crate::new_uuid::new_uuid;
use crate::schema::{
    Agreed, DeclaredIn, Generated, Generator, IntoKey, Key, Query, QueryInternal as _, Record, RecordId, Schema,
    apply_change, placeholder_of, put_would_create, retired_values, with_key, with_retired_values,
};

/// The reads and writes of a [migration step](crate::Migrations::for_each).
///
/// Reads include all earlier writes of the steps. Unlike other transactions, it also reads and writes retired types and fields.
/// A failed call changes nothing. On a node, the writes of one call of a closure must fit into a
/// [log entry](crate::docs::limits#schema-upgrades).
pub struct MigrationTx<'b, S> {
    batch: RefCell<&'b mut StepBatch>,
    schema: PhantomData<fn() -> S>,
}

impl<'b, S: Schema> MigrationTx<'b, S> {
    pub(super) fn new(batch: &'b mut StepBatch) -> Self {
        MigrationTx { batch: RefCell::new(batch), schema: PhantomData }
    }

    /// Returns the record with this key, or `None` if there is none.
    ///
    /// # Errors
    /// As for [`Store::get_record`](crate::store::Store::get_record).
    pub fn get_record<R: DeclaredIn<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Result<Option<R>> {
        let key = key.into_key().to_bytes();
        self.batch.borrow_mut().get(RecordId::named(R::__STORED_NAME), &key)?.map(decode).transpose()
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// # Errors
    /// As for [`Store::query`](crate::store::Store::query).
    pub fn query<R: DeclaredIn<S> + Agreed>(&self, query: Query<R>) -> Result<Vec<R>> {
        self.batch.borrow_mut().query(&query.plan::<S>())?.into_iter().map(decode).collect()
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Store::query`](crate::store::Store::query).
    pub fn first<R: DeclaredIn<S> + Agreed>(&self, query: Query<R>) -> Result<Option<R>> {
        Ok(self.query(query.only_first())?.pop())
    }

    /// Returns the number of records that a query selects.
    ///
    /// # Errors
    /// As for [`Store::count`](crate::store::Store::count).
    pub fn count<R: DeclaredIn<S> + Agreed>(&self, query: Query<R>) -> Result<u64> {
        self.batch.borrow_mut().count(&query.plan::<S>())
    }

    /// Stores a record and replaces the record with the same key, if there is one.
    ///
    /// # Errors
    /// As for [`Store::put_record`](crate::store::Store::put_record).
    pub fn put_record<R: DeclaredIn<S> + Agreed>(&self, record: R) -> Result<()> {
        let id = RecordId::named(R::__STORED_NAME);
        if let Some(key) = placeholder_of(&record)
            && self.batch.borrow_mut().get(id, &key)?.is_none()
        {
            return Err(put_would_create(R::NAME));
        }
        self.batch.borrow_mut().put(id, encode(record)?, true)
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// As for [`Store::insert_record`](crate::store::Store::insert_record).
    pub fn insert_record<R: DeclaredIn<S> + Agreed>(&self, record: R) -> Result<()> {
        self.batch.borrow_mut().put(RecordId::named(R::__STORED_NAME), encode(record)?, false)
    }

    /// Stores a record under a new key, and returns it with that key.
    ///
    /// # Errors
    /// As for [`Store::put_record`](crate::store::Store::put_record).
    pub fn create_record<R: DeclaredIn<S> + Agreed + Generated>(&self, record: R) -> Result<R> {
        let key = match Generator::of(&R::Key::form()) {
            Generator::Uuid => new_uuid(),
            Generator::Number => self.batch.borrow().next_number(RecordId::named(R::__STORED_NAME))?.to_bytes(),
        };
        let record = with_key(record, &key)?;
        self.insert_record(record.__clone())?;
        Ok(record)
    }

    /// Changes the record with this key and returns the new record, or `None` if there is none.
    ///
    /// # Errors
    /// As for [`Store::update_record`](crate::store::Store::update_record).
    pub fn update_record<R: DeclaredIn<S> + Agreed>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl FnOnce(&mut R),
    ) -> Result<Option<R>> {
        let Some(record) = self.get_record::<R>(key)? else { return Ok(None) };
        let record = apply_change(record, change)?;
        self.put_record(record.__clone())?;
        Ok(Some(record))
    }

    /// Removes the record with this key, if there is one, and the records that refer to it with `cascade`. Those with `clear`
    /// lose their reference.
    ///
    /// # Errors
    /// As for [`Store::remove_record`](crate::store::Store::remove_record).
    pub fn remove_record<R: DeclaredIn<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Result<()> {
        let key = Bytes::from(key.into_key().to_bytes());
        self.batch.borrow_mut().remove(RecordId::named(R::__STORED_NAME), key)
    }
}

/// Steps run after the switch, so they always write the newest version.
fn encode<R: Record>(record: R) -> Result<StepRecord> {
    let value = record.__encode()?;
    let retired_values = retired_values(record, &value)?.map(Bytes::from);
    Ok(StepRecord { value: value.into(), retired_values })
}

pub(super) fn decode<R: Record>(stored: StepRecord) -> Result<R> {
    let record = R::__decode(&stored.value)?;
    match stored.retired_values {
        Some(kept) => with_retired_values(record, &kept),
        None => Ok(record),
    }
}

impl<S> fmt::Debug for MigrationTx<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MigrationTx").finish_non_exhaustive()
    }
}
