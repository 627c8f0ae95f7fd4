//! Writes with a request id, which the caller may repeat.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::agreed_write;
use super::encode::{check_size, encode};
use super::origin::Origin;
use super::placeholder::Placeholder;
use super::request::{Request, transact_once};
use super::transaction::OwnError;
use super::{Answer, Netabase, Receipt, Tx};
use crate::command::{CallKind, Fingerprint, RequestId, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::schema::{
    Agreed, Generated, IntoKey, Key, RecordId, RecordOf, RecordVtable, Schema, comparable_bytes, with_key,
};

/// Writes with a request id: each one happens once, however often the call is repeated. Created by
/// [`Netabase::request_id`].
pub struct Idempotent<S: Schema> {
    origin: Origin,
    request: WriteRequest,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Netabase<S> {
    /// Names the next write, so that you can repeat it after an error that leaves its outcome open. The write happens
    /// once, and every repetition returns the outcome of the first call. You can also repeat it from another program.
    ///
    /// Use each id for one write only. A call under a known id is compared with the first one: its kind, its record type, and the
    /// keys and values that you pass. If they differ, it writes nothing and fails with [`Error::RequestIdReused`], which has the
    /// receipt of the first call. If a repetition may have other values, such as a fresh time, or may come from another release of
    /// your program, give it a [`fingerprint`](Idempotent::fingerprint). [`Receipt::is_repetition`] says whether an earlier call has
    /// made the write.
    ///
    /// Closures cannot be compared, so a [transaction](Idempotent::transaction) and an [update](Idempotent::update_record) need a
    /// fingerprint of their input. A transaction also stores the value of its closure, up to 4 KiB.
    ///
    /// The cluster keeps each outcome on disk for at least 24 hours, whatever the load. After that, a repetition counts as a new
    /// write. To detect later repetitions, let your transaction insert a record whose key is the id. The outcomes may take 4 GiB,
    /// which is enough for about 400 writes per second, day and night. Above that, a call with a new id fails with
    /// [`Error::Overloaded`].
    ///
    /// Each user of `ClientRules` has ids of its own. All other handles of the cluster share theirs.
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
    /// let deposit = db.request_id(*b"order 2026-11-24").fingerprint("5 to account 7");
    /// for _ in 0..3 {
    ///     deposit.update_record::<Account>(7, |account| account.balance += 5).await?;
    /// }
    /// assert_eq!(db.get_record::<Account>(7).await?.map(|account| account.balance), Some(15));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn request_id(&self, id: [u8; 16]) -> Idempotent<S> {
        Idempotent { origin: self.origin.clone(), request: WriteRequest::new(RequestId(id)), schema: PhantomData }
    }
}

impl<S: Schema> Idempotent<S> {
    /// Describes the request, for example by its body. If the first call under this id had a fingerprint too, these two are
    /// compared in place of the keys and values. If they differ, the write fails with [`Error::RequestIdReused`]. The kind of call
    /// and the record type must still be the same, and so must the key of an update. Only a hash is stored.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Order { #[netabase(key)] id: u64, cups: u32, time: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Order>::start().data_dir(directory.path()).await?;
    /// let order = |cups, time| db.request_id([7; 16]).fingerprint(format!("{cups} cups")).put_record(Order { id: 1, cups, time });
    /// let receipt = order(2, 1_000).await?;
    /// assert!(order(2, 1_005).await?.is_repetition());
    /// assert!(matches!(order(3, 1_005).await, Err(Error::RequestIdReused { first }) if first == receipt));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn fingerprint(&self, bytes: impl AsRef<[u8]>) -> Self {
        let mut described = self.clone();
        described.request.hashes.fingerprint = Some(Fingerprint::of(bytes.as_ref()));
        described
    }

    /// Stores a record, like [`Netabase::put_record`].
    ///
    /// # Errors
    /// As for [`Netabase::put_record`]. If the write may have happened, repeat the call under the same id.
    pub fn put_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Answer<Receipt> {
        let put = self.store(&record, |record, value| Write::Put { record, value });
        Placeholder::guard(Placeholder::of::<S, R>(&record), &self.origin, put)
    }

    /// Stores a record if there is none with the same key, like [`Netabase::insert_record`].
    ///
    /// A repetition succeeds like the first call, although the record then exists.
    ///
    /// # Errors
    /// As for [`Netabase::insert_record`]. If the write may have happened, repeat the call under the same id.
    pub fn insert_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Answer<Receipt> {
        self.store(&record, |record, value| Write::Insert { record, value })
    }

    /// Stores a record under a new key, like [`Netabase::create_record`].
    ///
    /// A repetition stores nothing, and returns the record that you pass with the key of the first call.
    ///
    /// # Errors
    /// As for [`Netabase::create_record`]. If the write may have happened, repeat the call under the same id.
    pub fn create_record<R: RecordOf<S> + Agreed + Generated>(&self, record: R) -> Answer<(Receipt, R)> {
        let named = self.clone();
        Answer::pending(async move {
            // Only the key is stored for repetitions, because a record can exceed 4 KiB.
            let create = |run| Tx::<S>::of(run).create_record(record.__clone()).map(|created| created.key().to_bytes());
            let kind = CallKind::Create(RecordId::of_member::<S, R>());
            let request = named.request_with(&comparable_bytes(&record)?);
            let (receipt, key) = transact_once(&named.origin, request, kind, None, create).await?;
            Ok((receipt, with_key(record, &key)?))
        })
    }

    /// Removes the record with this key, like [`Netabase::remove_record`].
    ///
    /// # Errors
    /// As for [`Netabase::remove_record`]. If the write may have happened, repeat the call under the same id.
    pub fn remove_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Answer<Receipt> {
        let key = Bytes::from(key.into_key().to_bytes());
        let request = self.request_with(&key);
        let size = check_size(&self.origin, R::NAME, key.len());
        self.write::<R>(size.map(|()| (request, Write::Remove { record: RecordId::of_member::<S, R>(), key })))
    }

    /// Changes the record with this key, like [`Netabase::update_record`], but returns only the receipt. A repetition does
    /// not run the closure.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] without a [`fingerprint`](Self::fingerprint). Otherwise as for [`Netabase::update_record`]. If the update
    /// may have happened, repeat the call under the same id.
    pub fn update_record<R: RecordOf<S> + Agreed>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<Receipt>> {
        let origin = self.origin.clone();
        let key = key.into_key();
        let request = self.request_for_closure("update_record", Some(&key.to_bytes()));
        Answer::pending(async move {
            let (key, change) = (&key, &change);
            let run =
                |run| async move { Ok(Tx::<S>::of(run).update_record::<R>(key.clone(), change).await?.is_some()) };
            let updated = (RecordId::of_member::<S, R>(), key.to_bytes().into());
            transact_once(&origin, request?, CallKind::Update(updated.0), Some(&updated), run)
                .await
                .map(|(receipt, found)| found.then_some(receipt))
        })
    }

    /// Runs a transaction, like [`Netabase::transaction`]. After it has succeeded, a repetition does not run the
    /// closure, and returns the receipt and the value of the first call.
    ///
    /// The value that the closure returns is therefore stored, and may take up to 4 KiB.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Product { #[netabase(key)] id: u64, left: u32 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Product>::start().data_dir(directory.path()).await?;
    /// db.put_record(Product { id: 1, left: 1 }).await?;
    /// let buy = async || {
    ///     let purchase = db.request_id(*b"purchase 0000042").fingerprint("one of product 1");
    ///     let buy_one = async |tx: Tx<Product>| {
    ///         let mut product = tx.get_record::<Product>(1).await?.ok_or_else(|| Error::abort("no such product"))?;
    ///         product.left = product.left.checked_sub(1).ok_or_else(|| Error::abort("sold out"))?;
    ///         let left = product.left;
    ///         tx.put_record(product)?;
    ///         Ok(left)
    ///     };
    ///     purchase.transaction(buy_one).await
    /// };
    /// let (receipt, left) = buy().await?;
    /// // The answer was lost, so the program calls again. It does not get "sold out".
    /// assert_eq!(buy().await?, (receipt, left));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// As for [`Netabase::transaction`]. To learn the outcome of a dropped call, repeat it under the same id.
    ///
    /// # Errors
    /// Nothing was written by this call:
    /// - [`Error::InvalidCall`] without a [`fingerprint`](Self::fingerprint).
    /// - [`Error::TransactionTooLarge`] if the closure returns more than 4 KiB.
    /// - [`Error::Codec`] if the first call returned a value of another type.
    ///
    /// Otherwise as for [`Netabase::transaction`]. If the transaction may have happened, repeat the call under the same
    /// id.
    pub async fn transaction<T, F, Fut>(&self, run: F) -> Result<(Receipt, T)>
    where
        F: Fn(Tx<S>) -> Fut + Send,
        Fut: Future<Output = Result<T>> + Send,
        T: Serialize + DeserializeOwned + Send,
    {
        let request = self.request_for_closure("transaction", None)?;
        transact_once(&self.origin, request, CallKind::Transaction, None, move |untyped| run(Tx::of(untyped))).await
    }

    /// Like [`transaction`](Self::transaction), for a closure with your own error type.
    ///
    /// # Cancel safety
    /// As for [`transaction`](Self::transaction).
    ///
    /// # Errors
    /// The error of the closure, or one of [`transaction`](Self::transaction), converted with `From`.
    pub async fn try_transaction<T, E, F, Fut>(&self, run: F) -> Result<(Receipt, T), E>
    where
        F: Fn(Tx<S>) -> Fut + Send,
        Fut: Future<Output = Result<T, E>> + Send,
        T: Serialize + DeserializeOwned + Send,
        E: From<Error> + Send,
    {
        let own = &OwnError::new();
        own.restore(self.transaction(move |tx| own.keep(run(tx))).await)
    }

    /// Returns the request of a call with this key or record.
    fn request_with(&self, arguments: &[u8]) -> Request {
        Request::new(self.request.with_arguments(Fingerprint::of(arguments)))
    }

    /// Returns the request of a call that only its fingerprint and its key can tell from another one.
    fn request_for_closure(&self, call: &'static str, key: Option<&[u8]>) -> Result<Request> {
        const REASON: &str = "a closure cannot be compared with an earlier one under the same request id, so describe its input: \
            `db.request_id(id).fingerprint(format!(\"{amount} to {account}\"))`";

        self.origin.in_cluster("request_id")?;
        let mut request = Request::new(self.request);
        let Some(fingerprint) = request.hashes.fingerprint else {
            return Err(Error::InvalidCall { call, reason: REASON.to_owned() });
        };
        request.hashes.fingerprint = Some(key.map_or(fingerprint, |key| fingerprint.and(key)));
        Ok(request)
    }

    fn store<R: RecordOf<S>>(&self, record: &R, write: fn(RecordId, Bytes) -> Write) -> Answer<Receipt> {
        // The stored value cannot be compared: its version changes with the switch of an upgrade.
        let named = encode::<S, R>(&self.origin, record).and_then(|value| {
            let request = self.request_with(&comparable_bytes(record)?);
            Ok((request, write(RecordId::of_member::<S, R>(), value)))
        });
        self.write::<R>(named)
    }

    fn write<R: RecordOf<S>>(&self, named: Result<(Request, Write)>) -> Answer<Receipt> {
        let origin = self.origin.clone();
        let vtable = &R::__VTABLE;
        Answer::ready(named).then(move |(request, write)| submit(origin, vtable, request, write))
    }
}

fn submit(origin: Origin, vtable: &'static RecordVtable, request: Request, write: Write) -> Answer<Receipt> {
    Answer::pending(async move { agreed_write::submit(&origin, vtable, Some(&request), write).await })
}

impl<S: Schema> Clone for Idempotent<S> {
    fn clone(&self) -> Self {
        Idempotent { origin: self.origin.clone(), request: self.request, schema: PhantomData }
    }
}

impl<S: Schema> fmt::Debug for Idempotent<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Idempotent").field("request", &self.request.id).finish_non_exhaustive()
    }
}
