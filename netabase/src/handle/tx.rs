//! `Tx`: the reads and writes of a transaction's closure.
//!
//! ```text
//! view ◀── reads ── closure ── writes ──▶ own rows over the view     both recorded ──▶ Transaction ──▶ log
//! ```
//! Invariants:
//! - Everything that the closure can learn is recorded as read, including the refusal of a write.
//! - The closure reads one moment and its own writes.
//! - No write is sent before the closure has returned.
//! - The view is released after [`VIEW_LIFETIME`], because the store's file keeps everything that a view shows.

use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use super::Answer;
use super::create::new_key;
use super::encode::encode;
use super::origin::{InCluster, Origin};
use super::renewable::RenewableReads;
use crate::client::{self, PredictedRefusals, RunResult};
use crate::command::{Read, Transaction, Write, entry_bytes_max};
use crate::error::{Error, Result};
use crate::machine::{OpenTransaction, RefusedWrite};
#[cfg(feature = "paxos")]
use crate::node::Node;
use crate::schema::{
    Agreed, Generated, Generator, IntoKey, Key, Query, RecordId, RecordOf, RecordVtable, Schema, apply_change, with_key,
};
use crate::sync::lock;

/// How long the reads of one run can use the same view.
pub(super) const VIEW_LIFETIME: Duration = Duration::from_secs(5);

/// The reads and writes of a running transaction. [`Netabase::transaction`](crate::Netabase::transaction) passes it to
/// the closure.
///
/// All reads return the records of one moment, together with the transaction's own writes. Writes take effect when the
/// closure has returned `Ok`. Use a `Tx` only inside its closure: later calls return an error.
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

/// One run of the closure.
pub(super) struct Run {
    origin: Origin,
    rows: Rows,
    /// The size of its writes so far.
    write_bytes: AtomicUsize,
    pub(super) renewable_reads: Mutex<RenewableReads>,
    generated_keys: Mutex<GeneratedKeys>,
}

/// The keys that the runs of a closure have generated. A client predicts a refusal only for the same write, so each run uses them
/// again.
#[derive(Default)]
pub(super) struct GeneratedKeys {
    unused: VecDeque<(RecordId, Vec<u8>)>,
    used: Vec<(RecordId, Vec<u8>)>,
}

/// Where the transaction reads.
enum Rows {
    #[cfg(feature = "paxos")]
    Node(Arc<Node>, Box<Mutex<State>>),
    Client(Arc<client::Run>),
}

struct State {
    /// `None` once the view has been released or the closure has returned.
    open_transaction: Option<OpenTransaction>,
    /// What was read from the view, after its release.
    reads: Vec<Read>,
    /// Whether the closure has returned.
    has_returned: bool,
    /// Whether the closure must run again: it needed the view after its release, or an expired record that is removed
    /// soon prevented a write.
    again: bool,
    predicted_refusals: Arc<Mutex<PredictedRefusals>>,
    writes: Vec<Write>,
}

impl Run {
    pub(super) async fn begin(
        origin: &Origin,
        predicted_refusals: &Arc<Mutex<PredictedRefusals>>,
        generated_keys: GeneratedKeys,
    ) -> Result<Arc<Run>> {
        let rows = match origin.in_cluster("transaction")? {
            #[cfg(feature = "paxos")]
            InCluster::Member(node) => {
                let open_transaction = Some(OpenTransaction::new(node.view()?));
                let predicted_refusals = Arc::clone(predicted_refusals);
                let state = State {
                    open_transaction,
                    reads: Vec::new(),
                    has_returned: false,
                    again: false,
                    predicted_refusals,
                    writes: Vec::new(),
                };
                Rows::Node(Arc::clone(node), Box::new(Mutex::new(state)))
            }
            InCluster::Client(client) => {
                Rows::Client(Arc::new(client::Run::begin(Arc::clone(client), Arc::clone(predicted_refusals)).await?))
            }
        };
        Ok(Arc::new(Run {
            origin: origin.clone(),
            rows,
            write_bytes: AtomicUsize::new(0),
            renewable_reads: Mutex::default(),
            generated_keys: Mutex::new(generated_keys),
        }))
    }

    async fn new_key<S: Schema, R: RecordOf<S>>(&self) -> Result<Vec<u8>> {
        let record = RecordId::of_member::<S, R>();
        let earlier = {
            let unused = &mut lock(&self.generated_keys).unused;
            unused.iter().position(|(of, _)| *of == record).and_then(|position| unused.remove(position))
        };
        let key = match earlier {
            Some((_, key)) => key,
            None => new_key(&self.origin, (record, R::__NAME), Generator::of(&R::Key::form())).await?,
        };
        lock(&self.generated_keys).used.push((record, key.clone()));
        Ok(key)
    }

    /// Returns the keys for the next run.
    pub(super) fn take_generated_keys(&self) -> GeneratedKeys {
        let GeneratedKeys { unused, used } = std::mem::take(&mut *lock(&self.generated_keys));
        GeneratedKeys { unused: used.into_iter().chain(unused).collect(), used: Vec::new() }
    }

    /// Releases the view. If the closure reads or writes afterwards, it must run again.
    pub(super) fn release(&self) {
        match &self.rows {
            #[cfg(feature = "paxos")]
            Rows::Node(_, state) => lock(state).release(),
            Rows::Client(run) => run.release(),
        }
    }

    /// Ends the run without a result. Later reads and writes fail.
    pub(super) fn abandon(&self) {
        match &self.rows {
            #[cfg(feature = "paxos")]
            Rows::Node(_, state) => lock(state).end(),
            Rows::Client(run) => run.abandon(),
        }
    }

    /// Ends the run after the closure has returned.
    pub(super) async fn end(&self, returned_ok: bool, named: bool) -> Result<RunResult> {
        match &self.rows {
            #[cfg(feature = "paxos")]
            Rows::Node(_, state) => {
                let mut state = lock(state);
                state.end();
                let (reads, writes) = (std::mem::take(&mut state.reads), std::mem::take(&mut state.writes));
                Ok(RunResult { transaction: Transaction { name: None, reads, writes }, again: state.again })
            }
            Rows::Client(run) => run.end(returned_ok, named).await,
        }
    }

    /// Reads the stored value under `key`, and decodes it.
    #[cfg_attr(not(feature = "paxos"), expect(unused_variables, reason = "a client reads by the id alone"))]
    pub(super) fn get<T: 'static>(
        &self,
        (record, vtable): (RecordId, &RecordVtable),
        key: Vec<u8>,
        decode: fn(Bytes) -> Result<T>,
    ) -> Answer<Option<T>> {
        let decode = move |value: Option<Bytes>| value.map(decode).transpose();
        match &self.rows {
            #[cfg(feature = "paxos")]
            Rows::Node(_, state) => {
                let read =
                    lock(state).running().and_then(|open_transaction| open_transaction.get(record, vtable, &key));
                Answer::ready(read.and_then(decode))
            }
            Rows::Client(run) => {
                let run = Arc::clone(run);
                Answer::pending(async move { run.get(record, key).await.and_then(decode) })
            }
        }
    }

    /// Returns the type of a record that this write may not change. A member decides that for a client.
    #[cfg(feature = "http")]
    pub(super) fn forbidden(
        &self,
        access: &crate::client_server::Access,
        written: (&RecordVtable, &[u8]),
        write: &Write,
    ) -> Result<Option<RecordId>> {
        match &self.rows {
            Rows::Node(node, state) if !access.is_unlimited() => {
                access.forbidden(lock(state).running()?, &node.write_rules, written, write)
            }
            _ => Ok(None),
        }
    }

    /// Adds a write, which later reads of the closure see. Returns the refusal that the write would get now.
    fn write(&self, write: Write) -> Result<()> {
        let bytes = write.payload_bytes();
        check_size(&self.origin, self.write_bytes.load(Ordering::Relaxed) + bytes)?;
        match &self.rows {
            Rows::Client(run) => run.write(write)?,
            #[cfg(feature = "paxos")]
            Rows::Node(node, state) => {
                let mut state = lock(state);
                let written = state.running()?.write(&node.write_rules, &node.catalog, &write)?;
                if let Err(RefusedWrite { refusal, blocked_by_expired }) = written {
                    let waits = blocked_by_expired && lock(&state.predicted_refusals).awaits_expiry_removal();
                    return Err(if waits { state.run_again() } else { refusal.into_error(&node.catalog) });
                }
                state.writes.push(write);
            }
        }
        self.write_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

/// Fails if a transaction of this size does not fit into a log entry.
pub(super) fn check_size(origin: &Origin, bytes: usize) -> Result<()> {
    let bytes_max = entry_bytes_max(origin.record_bytes_max());
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Error::TransactionTooLarge {
        reason: format!(
            "it takes {bytes} bytes, but a log entry holds only {bytes_max}: split it into several transactions"
        ),
    })
}

impl State {
    /// Releases the view. The reads stay, because the commit must check them.
    fn release(&mut self) {
        if let Some(open_transaction) = self.open_transaction.take() {
            self.reads = open_transaction.into_reads();
        }
    }

    fn end(&mut self) {
        self.has_returned = true;
        self.release();
    }

    /// Returns the rows to read and write. Fails if the closure has returned or the view was released.
    fn running(&mut self) -> Result<&mut OpenTransaction> {
        if self.has_returned {
            return Err(Error::InvalidCall {
                call: "transaction",
                reason: "its `tx` was used after the closure had returned: await everything inside the closure".into(),
            });
        }
        self.again |= self.open_transaction.is_none();
        // The caller never gets this error: the closure runs again, whatever it returns.
        self.open_transaction.as_mut().ok_or(Error::Conflict)
    }

    fn run_again(&mut self) -> Error {
        (self.open_transaction, self.again) = (None, true);
        Error::Conflict
    }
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
        let (record, key) = (RecordId::of_member::<S, R>(), key.into_key().to_bytes());
        if R::__VTABLE.expires() {
            lock(&self.run.renewable_reads).exclude(record, &key);
        }
        self.run.get((record, &R::__VTABLE), key, |value| R::__decode(&value))
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// # Errors
    /// As for [`Tx::get_record`].
    pub fn get_records<R: RecordOf<S> + Agreed>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Answer<Vec<Option<R>>> {
        let reads: Vec<_> = keys.into_iter().map(|key| self.get_record::<R>(key)).collect();
        Answer::pending(async move {
            let mut records = Vec::with_capacity(reads.len());
            for read in reads {
                records.push(read.await?);
            }
            Ok(records)
        })
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// # Errors
    /// [`Error::TransactionTooLarge`] if the queries of the transaction read more than 10,000 rows, and otherwise as
    /// for [`Netabase::query`](crate::Netabase::query).
    pub fn query<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Vec<R>> {
        let plan = query.plan::<S>();
        let decode = |values: Vec<Bytes>| values.iter().map(|value| R::__decode(value)).collect();
        match &self.run.rows {
            #[cfg(feature = "paxos")]
            Rows::Node(_, state) => {
                let read =
                    lock(state).running().and_then(|open_transaction| open_transaction.query(&plan, &R::__VTABLE));
                Answer::ready(read.and_then(decode))
            }
            Rows::Client(run) => {
                let run = Arc::clone(run);
                Answer::pending(async move { run.query(plan).await.and_then(decode) })
            }
        }
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Tx::query`].
    pub fn first<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<Option<R>> {
        self.query(query.limit(1)).map(|mut found| found.pop())
    }

    /// Returns the number of records that a query selects.
    ///
    /// This reads the records, so the transaction conflicts with every change of one of them.
    ///
    /// # Errors
    /// As for [`Tx::query`].
    pub fn count<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<u64> {
        let found = self.query(query);
        Answer::pending(async move { Ok(found.await?.len() as u64) })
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
        let key = key.into_key();
        let Some(record) = self.get_record::<R>(key).await? else { return Ok(None) };
        let record = apply_change(record, change)?;
        self.put(&record)?;
        Ok(Some(record))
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
    pub fn put_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Result<()> {
        self.put(&record)
    }

    fn put<R: RecordOf<S>>(&self, record: &R) -> Result<()> {
        let value = encode::<S, R>(&self.run.origin, record)?;
        self.write(Write::Put { record: RecordId::of_member::<S, R>(), value })
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] if there is one, and otherwise as for [`Tx::put_record`].
    pub fn insert_record<R: RecordOf<S> + Agreed>(&self, record: R) -> Result<()> {
        let value = encode::<S, R>(&self.run.origin, &record)?;
        self.write(Write::Insert { record: RecordId::of_member::<S, R>(), value })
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
                record = with_key(record, &tx.run.new_key::<S, R>().await?)?;
                match tx.insert_record(record.__clone()) {
                    // Another caller has chosen this key itself.
                    Err(Error::AlreadyExists { .. }) => {}
                    inserted => return inserted.map(|()| record),
                }
            }
        })
    }

    /// Removes the records that a query selects, and returns their number.
    ///
    /// # Errors
    /// As for [`Tx::query`] and [`Tx::remove_record`]. Return the error from the closure: some of the records may be removed.
    pub fn remove_records<R: RecordOf<S> + Agreed>(&self, query: Query<R>) -> Answer<u64> {
        let (tx, found) = (self.clone(), self.query(query));
        Answer::pending(async move {
            let records = found.await?;
            records.iter().try_for_each(|record| tx.remove_record::<R>(record.key()))?;
            Ok(records.len() as u64)
        })
    }

    /// Removes the record with this key, if there is one, and the records that refer to it with `cascade`.
    ///
    /// # Errors
    /// [`Error::StillReferenced`] or [`Error::CascadeTooLarge`], and otherwise as for [`Tx::put_record`].
    pub fn remove_record<R: RecordOf<S> + Agreed>(&self, key: impl IntoKey<R::Key>) -> Result<()> {
        let key = Bytes::from(key.into_key().to_bytes());
        super::encode::check_size(&self.run.origin, R::NAME, key.len())?;
        self.write(Write::Remove { record: RecordId::of_member::<S, R>(), key })
    }

    pub(super) fn write(&self, write: Write) -> Result<()> {
        self.run.write(write)
    }
}

impl<S: Schema> Clone for Tx<S> {
    fn clone(&self) -> Self {
        Tx { run: Arc::clone(&self.run), schema: PhantomData }
    }
}

impl<S: Schema> fmt::Debug for Tx<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx").field("write_bytes", &self.run.write_bytes).finish_non_exhaustive()
    }
}
