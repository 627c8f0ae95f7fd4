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
use crate::command::{CallKind, Fingerprint, RequestId, Write};
use crate::error::{Error, Result};
use crate::schema::{Agreed, Generated, IntoKey, Key, RecordId, RecordOf, RecordVtable, Schema, with_key};

/// Writes with a request id: each one happens once, however often the call is repeated. Created by
/// [`Netabase::request_id`].
pub struct Idempotent<S: Schema> {
    origin: Origin,
    request: Request,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Netabase<S> {
    /// Names the next write, so that you can repeat it after an error that leaves its outcome open. The write happens
    /// once, and every repetition returns the outcome of the first call. You can also repeat it from another program.
    ///
    /// Use each id for one write only. Under a known id, another kind of call or another record type fails with
    /// [`Error::InvalidCall`]. Keys and values are not compared, since a repetition may have a fresh time or UUID: add a
    /// [`fingerprint`](Idempotent::fingerprint) for that. [`Receipt::is_repetition`] says whether an earlier call has made the write.
    ///
    /// A [transaction](Idempotent::transaction) also stores the value of its closure, up to 4 KiB. All transactions are
    /// one kind of call, whatever they write, so only a fingerprint tells them apart.
    ///
    /// The cluster keeps the outcomes of the last 65,536 such writes. At 1,000 of them per second, that is about a
    /// minute. After that, a repetition counts as a new write. To detect later repetitions, let your transaction insert
    /// a record whose key is the id.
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
    /// let order = *b"order 2026-11-24";
    /// for _ in 0..3 {
    ///     db.request_id(order).update_record::<Account>(7, |account| account.balance += 5).await?;
    /// }
    /// assert_eq!(db.get_record::<Account>(7).await?.map(|account| account.balance), Some(15));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn request_id(&self, id: [u8; 16]) -> Idempotent<S> {
        Idempotent { origin: self.origin.clone(), request: Request::new(RequestId(id)), schema: PhantomData }
    }
}

impl<S: Schema> Idempotent<S> {
    /// Describes the request, for example by its body. If the first call under this id had another fingerprint, the write fails with
    /// [`Error::InvalidCall`]. A call without a fingerprint matches each one. Only a hash is stored.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Order { #[netabase(key)] id: u64, cups: u32 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Order>::start().data_dir(directory.path()).await?;
    /// let order = |cups| db.request_id([7; 16]).fingerprint(format!("{cups} cups")).put_record(Order { id: 1, cups });
    /// assert!(!order(2).await?.is_repetition());
    /// assert!(order(2).await?.is_repetition());
    /// assert!(matches!(order(3).await, Err(Error::InvalidCall { .. })));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn fingerprint(&self, bytes: impl AsRef<[u8]>) -> Self {
        let request = Request { fingerprint: Some(Fingerprint::of(bytes.as_ref())), ..self.request };
        Idempotent { request, ..self.clone() }
    }

    /// Stores a record, like [`Netabase::put_record`].
    ///
    /// # Errors
    /// As for [`Netabase::put_record`]. If the write may have happened, repeat the call under the same id.
    pub fn put_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Answer<Receipt> {
        let value = encode::<S, R>(&self.origin, &record);
        let put = self.write::<R>(value.map(|value| Write::Put { record: RecordId::of_member::<S, R>(), value }));
        Placeholder::guard(Placeholder::of::<S, R>(&record), &self.origin, put)
    }

    /// Stores a record if there is none with the same key, like [`Netabase::insert_record`].
    ///
    /// A repetition succeeds like the first call, although the record then exists.
    ///
    /// # Errors
    /// As for [`Netabase::insert_record`]. If the write may have happened, repeat the call under the same id.
    pub fn insert_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Answer<Receipt> {
        let value = encode::<S, R>(&self.origin, &record);
        self.write::<R>(value.map(|value| Write::Insert { record: RecordId::of_member::<S, R>(), value }))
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
            let (receipt, key) = transact_once(&named.origin, named.request, kind, None, create).await?;
            Ok((receipt, with_key(record, &key)?))
        })
    }

    /// Removes the record with this key, like [`Netabase::remove_record`].
    ///
    /// # Errors
    /// As for [`Netabase::remove_record`]. If the write may have happened, repeat the call under the same id.
    pub fn remove_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Answer<Receipt> {
        let key = Bytes::from(key.into_key().to_bytes());
        let size = check_size(&self.origin, R::NAME, key.len());
        self.write::<R>(size.map(|()| Write::Remove { record: RecordId::of_member::<S, R>(), key }))
    }

    /// Changes the record with this key, like [`Netabase::update_record`], but returns only the receipt. A repetition does
    /// not run the closure.
    ///
    /// # Errors
    /// As for [`Netabase::update_record`]. If the update may have happened, repeat the call under the same id.
    pub fn update_record<R: RecordOf<S> + Agreed>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<Receipt>> {
        let (origin, request, key) = (self.origin.clone(), self.request, key.into_key());
        Answer::pending(async move {
            let (key, change) = (&key, &change);
            let run =
                |run| async move { Ok(Tx::<S>::of(run).update_record::<R>(key.clone(), change).await?.is_some()) };
            let updated = (RecordId::of_member::<S, R>(), key.to_bytes().into());
            transact_once(&origin, request, CallKind::Update(updated.0), Some(&updated), run)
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
    ///     let purchase = db.request_id(*b"purchase 0000042");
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
        transact_once(&self.origin, self.request, CallKind::Transaction, None, move |untyped| run(Tx::of(untyped)))
            .await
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

    fn write<R: RecordOf<S>>(&self, write: Result<Write>) -> Answer<Receipt> {
        let Idempotent { origin, request, .. } = self.clone();
        let vtable = &R::__VTABLE;
        Answer::ready(write).then(move |write| submit(origin, vtable, request, write))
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
