//! Writes: each one returns after it is durable and applied here.

use std::sync::Mutex;

use bytes::Bytes;

use super::bulk::put_all;
use super::encode::{check_size, encode, encode_update};
use super::origin::Origin;
use super::placeholder::Placeholder;
use super::save::{Change, save};
use super::{Answer, Netabase, Receipt};
use crate::command::{Write, WriteRequest};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::eventual::Basis;
use crate::read::StoredType;
use crate::schema::{
    IntoKey, Key, RecordId, RecordOf, RecordVtable, Schema, apply_change, insert_would_merge, merge, placeholder_of,
};
use crate::sync::lock;

impl<S: Schema> Netabase<S> {
    /// Stores a record. Replaces the record with the same key, if there is one.
    ///
    /// An agreed record is then on the disks of a majority of the voters. An eventually consistent one is only on the disk of
    /// this node or copy, or of the node of a client without a copy.
    ///
    /// If an expired record (`ttl`) still has one of the unique values, the call waits until the cluster has removed
    /// it, for up to 2 seconds.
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
    /// let first = db.put_record(Account { id: 7, balance: 10 }).await?;
    /// let second = db.put_record(Account { id: 7, balance: 20 }).await?;
    /// assert!(!first.existed() && second.existed());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// A put only creates a record with merged fields. Change it with [`update_record`](Self::update_record),
    /// [`save_changes`](Self::save_changes) or [`open_text`](Self::open_text). During a schema upgrade, the
    /// put of an eventually consistent record [may wait or fail](crate::docs::attributes#writes-before-the-switch).
    ///
    /// # Errors
    /// Nothing was written:
    /// - [`Error::UniqueViolation`] if another record has the same value in a unique index.
    /// - [`Error::InvalidCall`] if its key is the placeholder of a generated one, 0 or the nil UUID, and has no record. Use
    ///   [`create_record`](Self::create_record). Also if the type has merged fields, and the key has a different record.
    /// - [`Error::CheckFailed`] if the `check` of its type refuses it.
    /// - [`Error::MissingReference`] if it refers to a record that does not exist.
    /// - [`Error::RecordTooLarge`] or [`Error::Codec`] if the record cannot be stored.
    /// - [`Error::UpgradePending`] if some member of the cluster cannot read this record type or its new version yet.
    /// - [`Error::NoQuorum`] if no majority of the voters can be reached. If the reason is known, the error is
    ///   [`Error::Network`], [`Error::SchemaMismatch`] or [`Error::Configuration`] instead.
    /// - [`Error::NotAuthorized`] if this handle is that of a [`Role::Reader`](crate::Role::Reader).
    /// - [`Error::Storage`] if the disk of this node is nearly full or has failed.
    /// - [`Error::ShutDown`], [`Error::Removed`], [`Error::Quarantined`] or [`Error::Superseded`] if the node has
    ///   stopped.
    ///
    /// The record may have been written, now or in a moment:
    /// - [`Error::Timeout`] if the outcome is not known within
    ///   [`Tuning::request_timeout`](crate::Tuning::request_timeout). That time starts again after the write has waited for a
    ///   large removal or a contended transaction.
    /// - [`Error::ConnectionLost`] if the node stopped before the outcome was known, or if a client lost its member during a
    ///   write to an [eventually consistent record](Self::connect).
    /// - [`Error::NotDurable`] if the disk failed during the write.
    ///
    /// [`Error::may_have_happened`] tells the two groups apart. To repeat a call safely, use
    /// [`request_id`](Self::request_id).
    pub fn put_record<R: RecordOf<S>>(&self, record: R) -> Answer<Receipt> {
        let value = encode::<S, R>(&self.origin, &record);
        let put =
            submit_encoded(&self.origin, StoredType::of::<S, R>(), value, |record, value| Write::Put { record, value });
        Placeholder::guard(Placeholder::of::<S, R>(&record), &self.origin, put)
    }

    /// Stores a record if there is none with the same key.
    ///
    /// If an expired record (`ttl`) still has the key or a unique value, the call waits until the cluster has removed
    /// it, for up to 2 seconds.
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
    /// db.insert_record(Account { id: 7 }).await?;
    /// let second = db.insert_record(Account { id: 7 }).await;
    /// assert!(matches!(second, Err(Error::AlreadyExists { .. })));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] if there is one: nothing was written. [`Error::InvalidCall`] if an eventually consistent record has the
    /// placeholder of a generated key: use [`create_record`](Self::create_record). Otherwise as for [`put_record`](Self::put_record).
    pub fn insert_record<R: RecordOf<S>>(&self, record: R) -> Answer<Receipt> {
        if const { R::__VTABLE.eventual } && placeholder_of(&record).is_some() {
            return Answer::ready(Err(insert_would_merge(R::NAME)));
        }
        let value = encode::<S, R>(&self.origin, &record);
        submit_encoded(&self.origin, StoredType::of::<S, R>(), value, |record, value| Write::Insert { record, value })
    }

    /// Removes the record with this key. [`Receipt::existed`] tells whether there was one.
    ///
    /// Records that refer to it with `cascade` are removed with it, and those with `clear` lose their reference. At any size,
    /// all of this happens or nothing does, also if your process ends during the call.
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
    /// db.put_record(Account { id: 7 }).await?;
    /// assert!(db.remove_record::<Account>(7).await?.existed());
    /// assert!(!db.remove_record::<Account>(7).await?.existed());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::StillReferenced`] if a record that would remain refers to a removed one without `clear`, and otherwise as for
    /// [`put_record`](Self::put_record).
    pub fn remove_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Answer<Receipt> {
        remove(&self.origin, StoredType::of::<S, R>(), key.into_key().to_bytes())
    }

    /// Stores many records, much faster than one call for each of them.
    ///
    /// The records are read from the iterator as they are sent, so they need not fit into memory: at most 2,048 records and
    /// 8 MiB of them (less on a slow link) are in flight, or a single larger one. Records with the same key are stored in their
    /// order. This is not a transaction: other callers may see some of the records before the rest is stored. Returns one
    /// receipt for all: as of its round, all records are stored.
    ///
    /// Records with different keys can overtake each other. So store a record in an earlier call than those that refer to it.
    /// New records with a generated key need [`create_records`](Self::create_records).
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
    /// db.put_records((0..1_000).map(|id| Account { id })).await?;
    /// assert_eq!(db.count(Account::all()).await?, 1_000);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, no further record is sent. Any of those that were read from the iterator may be stored.
    ///
    /// # Errors
    /// [`Error::Batch`] names the first record that failed, the reason, and the number of records that were written.
    /// All records before the failed one were written, and some after it may have been. The reason is one of the errors
    /// of [`put_record`](Self::put_record). [`Error::may_have_happened`] is `false` only if no record was written.
    pub fn put_records<R, I>(&self, records: I) -> Answer<Receipt>
    where
        R: RecordOf<S>,
        I: IntoIterator<Item = R>,
        I::IntoIter: Send + 'static,
    {
        put_all::<S, R>(self.origin.clone(), Box::new(records.into_iter()))
    }

    /// Changes the record with this key and returns the new record, or `None` if there is none.
    ///
    /// The record is read, changed and written at one moment, so concurrent updates are never lost. The closure may run
    /// several times, each time on a new copy.
    ///
    /// An update never fails because of other writers. The clones of a handle commit their updates of one record together, and
    /// nodes take turns. After two conflicts, plain puts wait for it, too.
    ///
    /// `None` takes all nodes into account: the call first waits until this node has every write that was acknowledged
    /// before. This does not hold for a record with `consistency = "eventual"`: its update is based on what this node
    /// has. If another node changes the same plain field at the same time, the later change wins.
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
    /// let updated = db.update_record::<Account>(7, |account| account.balance += 5).await?;
    /// assert_eq!(updated.map(|(_receipt, account)| account.balance), Some(15));
    /// assert!(db.update_record::<Account>(8, |account| account.balance += 5).await?.is_none());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Nothing was written:
    /// - [`Error::InvalidCall`] if the closure changes the key, or assigns another value to a field with `merge`.
    /// - [`Error::NoQuorum`] if the record does not exist here and no majority can confirm that.
    ///
    /// Otherwise as for [`put_record`](Self::put_record), which also lists the errors after which the update may have
    /// happened.
    pub fn update_record<R: RecordOf<S>>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<(Receipt, R)>> {
        self.update::<R>(key.into_key(), Box::new(change))
    }

    /// With a boxed closure, all updates of a record type share this code.
    fn update<R: RecordOf<S>>(
        &self,
        key: R::Key,
        change: Box<dyn Fn(&mut R) + Send + Sync>,
    ) -> Answer<Option<(Receipt, R)>> {
        #[cfg(feature = "client")]
        if const { !R::__VTABLE.eventual } {
            return self.update_in_turn::<R>(&key, move |record| match record {
                Some(record) => Ok(Some(apply_change(record, &change)?)),
                None => Ok(None),
            });
        }
        let origin = self.origin.clone();
        Answer::pending(
            async move { update_eventual::<S, R>(&origin, &key, &|record| apply_change(record, &change)).await },
        )
    }
}

fn remove(origin: &Origin, stored: StoredType, key: Vec<u8>) -> Answer<Receipt> {
    let key = check_size(origin, stored.vtable.name, key.len()).map(|()| key.into());
    submit_encoded(origin, stored, key, |record, key| Write::Remove { record, key })
}

fn submit_encoded(
    origin: &Origin,
    stored: StoredType,
    encoded: Result<Bytes>,
    write: fn(RecordId, Bytes) -> Write,
) -> Answer<Receipt> {
    match encoded {
        Ok(encoded) => submit(origin.clone(), stored.vtable, None, write(stored.id, encoded)),
        Err(error) => Answer::ready(Err(error)),
    }
}

/// Submits a write, and waits until it is durable and applied here. With a request id, a repetition counts once.
pub(super) fn submit(
    origin: Origin,
    vtable: &'static RecordVtable,
    request: Option<WriteRequest>,
    write: Write,
) -> Answer<Receipt> {
    // The box keeps the code of the future in this crate.
    Answer::pending(run_write(origin, vtable, request, write))
}

#[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "all records are eventually consistent"))]
async fn run_write(
    origin: Origin,
    vtable: &'static RecordVtable,
    request: Option<WriteRequest>,
    write: Write,
) -> Result<Receipt> {
    #[cfg(feature = "client")]
    if !vtable.eventual {
        return super::agreed_write::submit(&origin, vtable, request.map(super::request::Request::new).as_ref(), write)
            .await;
    }
    origin.write_eventual(request, Basis::Nothing, write).await.map(Receipt::local)
}

pub(super) async fn update_eventual<S: Schema, R: RecordOf<S>>(
    origin: &Origin,
    key: &R::Key,
    change: &(dyn Fn(R) -> Result<R> + Sync),
) -> Result<Option<(Receipt, R)>> {
    let last = Mutex::new(None);
    let update = async |stored: Bytes| {
        let encode = |record: &R| encode_update::<S, R>(origin, record, Some(&stored));
        let merge::Update { record, value } = merge::update(&stored, change, encode)?;
        *lock(&last) = Some(record);
        Ok(Change::Replace(value))
    };
    let applied = save(origin, StoredType::of::<S, R>(), &key.to_bytes(), &update).await?;
    Ok(applied.map(Receipt::local).zip(lock(&last).take()))
}
