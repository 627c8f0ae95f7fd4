//! A typed record store for one process: no network, no consensus, no async.
//!
//! [`Store`] keeps the records of a schema in one file. It uses the same write rules, row format and queries as a node.
//! It is the public, typed interface; the private module `storage` below it knows only rows of bytes.
//!
//! ```text
//! put, remove, transaction --write rules--> draft --install--> view --flush--> engine       reads: view
//! ```
//! Invariants:
//! - A write is on disk when it returns.
//! - A refused write changes nothing.
//! - After a failed disk write, the store refuses all writes, and readers see the last durable state.
//! - There is one writer at a time. Readers do not wait for it.

mod backup;
mod batch;
#[cfg(target_family = "wasm")]
mod browser;
mod expire;
mod open;
mod options;
#[cfg(feature = "age")]
mod restore;
#[cfg(test)]
mod spellings;
mod transaction;
mod upgrade;

use std::fmt;
use std::iter;
use std::marker::PhantomData;
use std::ops::RangeFull;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;

use self::backup::BackupFormat;
pub use self::options::StoreOptions;
pub use self::transaction::StoreTx;
use crate::command::{Refusal, Write};
use crate::error::{Error, Result};
pub use crate::machine::Verified;
use crate::machine::{Versions, WriteRules, bind_standalone, take_number, verify};
use crate::memory::Memory;
use crate::migrations::StepList;
use crate::read::execute::{Explain, Values};
use crate::read::{Loaded, Page, PageToken, QueryPlan, typed};
use crate::receipt::Receipt;
use crate::schema::{
    Catalog, Descriptor, Generated, IntoKey, Key, Plan, Query, QueryInternal as _, RecordId, RecordOf, RecordVtable,
    Schema, Totals, TotalsPlan, check_moved_fields, placeholder_of, put_would_create,
};
use crate::storage::{self, Draft, Engine, Pages, RowsExt, ScratchFolder, StoreError, StoreKind, Urgency, View, Views};
use crate::sync::lock;

/// The largest record: the engines accept little more.
const RECORD_BYTES_MAX: usize = 1 << 30;
/// A store has no thread of its own, so a write makes up to this many steps of a compaction.
const COMPACTION_STEPS: usize = 16;
/// A program that has made this many writes will probably make enough further ones to finish a copy.
const LONG_RUN_COMMITS: u64 = 100;
/// No single write copies a store with more records than this.
const WHOLE_COPY_BYTES_MAX: u64 = 256 << 20;

/// The records of a schema, stored in one file and used by one process.
///
/// Every write is on disk when it returns. A `Store` is cheap to clone, and all clones share the same data.
///
/// ```
/// use netabase::prelude::*;
/// use netabase::store::Store;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// struct Account {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(unique)]
///     email: String,
///     balance: i64,
/// }
///
/// # fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// let store = Store::<Account>::open(directory.path().join("accounts.redb"), StoreKind::Redb)?;
/// store.put_record(Account { id: 7, email: "a@x.org".into(), balance: 10 })?;
/// store.transaction(|tx| {
///     let mut account = tx.get_record::<Account>(7)?.ok_or_else(|| Error::abort("no such account"))?;
///     account.balance -= 5;
///     tx.put_record(account)
/// })?;
/// assert_eq!(store.query(Account::by_email("a@x.org"))?[0].balance, 5);
/// assert_eq!(store.verify()?.records, 1);
/// # Ok(())
/// # }
/// ```
pub struct Store<S> {
    inner: Arc<Inner>,
    schema: PhantomData<fn() -> S>,
}

struct Inner {
    catalog: Catalog,
    /// Also has the record types that this program lacks.
    stored_schema: Descriptor,
    write_rules: WriteRules,
    /// Every record type in this program's newest version. Rows that could not be converted remain in an earlier one.
    versions: Versions,
    views: Views,
    writer: Mutex<Writer>,
    backups: BackupFormat,
}

struct Writer {
    store: storage::Store,
    /// Set when a write may not have reached the disk. The store then refuses all writes until it is reopened.
    failed: bool,
    /// Since the store was opened.
    commits: u64,
}

impl<S> Store<S> {
    /// Opens the store at `path`, or creates it if there is none.
    ///
    /// `path` names a file for [`StoreKind::Redb`] and a directory for sled and fjall. [`StoreKind::Memory`] ignores it.
    /// Missing directories are created. If the store is open elsewhere, the call waits for up to 5 seconds.
    ///
    /// Opening also removes expired records and converts the records of earlier versions to the newest version. If that upgrade
    /// is refused, the previous program still opens the store.
    ///
    /// Does not compile for a schema with merged fields (`#[netabase(merge)]`), which need a node.
    ///
    /// # Errors
    /// - [`Error::DataDirectory`] if the file stays locked, damaged, or belongs to a node or another program.
    /// - [`Error::SchemaMismatch`] if the file was written with an incompatible schema. An agreed type without records
    ///   may change in any way.
    /// - [`Error::ConversionStuck`] names records that do not fit the new version, such as duplicates in a new unique index.
    /// - [`Error::Storage`] if the disk fails, or has no room for the upgrade.
    pub fn open(path: impl AsRef<Path>, kind: StoreKind) -> Result<Self>
    // The bound is here and not on the type: there, the compiler would report a missing `Schema` twice.
    where
        S: Schema,
    {
        Store::options().open(path, kind)
    }

    fn from_engine(
        engine: Arc<dyn Engine>,
        catalog: Catalog,
        steps: &StepList,
        memory: &Memory,
        scratch_folder: Option<ScratchFolder>,
        backups: BackupFormat,
    ) -> Result<Self> {
        let catalog = steps.declare_in(catalog)?;
        // 0 bytes for the change table: a store without a node has no watchers.
        let mut store = storage::Store::open_with(engine, 0)?;
        store.set_memory(memory, scratch_folder.clone());
        store.keep_removed_numbers(true);
        upgrade::rehearse(store.view(), &catalog, steps, scratch_folder.map(|folder| folder.path))?;

        let versions = bind_standalone(&mut store, &catalog, &catalog.founding_versions())?;
        expire::log_if_clock_ahead(&store.view())?;
        let stored_schema = upgrade::whole_schema(&store, &catalog)?;
        let write_rules = WriteRules::new(&catalog).with_references_of(&stored_schema);
        let views = store.views();
        let mut writer = Writer { store, failed: false, commits: 0 };
        // Remove expired records before the conversion: in the new version they may expire later, or never.
        expire::remove_expired(&mut writer, &write_rules, &versions)?;
        let versions = upgrade::to_newest(&mut writer, &catalog, steps, versions)?;
        let inner = Inner { catalog, stored_schema, write_rules, versions, views, writer: Mutex::new(writer), backups };
        Ok(Store { inner: Arc::new(inner), schema: PhantomData })
    }
}

impl<S: Schema> Store<S> {
    /// Returns the record with this key, or `None` if there is none.
    ///
    /// # Errors
    /// [`Error::Codec`] if the stored value cannot be decoded, [`Error::Storage`] if the disk cannot be read.
    pub fn get_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Result<Option<R>> {
        typed::get::<S, R>(&self.view(), &key.into_key())
    }

    /// Returns the records with these keys, in the order of the keys, with `None` for each missing record.
    ///
    /// All records are read from the same snapshot.
    ///
    /// # Errors
    /// As for [`Store::get_record`].
    pub fn get_records<R: RecordOf<S>>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<R::Key>>,
    ) -> Result<Vec<Option<R>>> {
        typed::get_all::<S, R>(&self.view(), keys)
    }

    /// Returns the records that a query selects, in the order of the query.
    ///
    /// All records are read from the same snapshot.
    ///
    /// # Errors
    /// As for [`Store::get_record`].
    pub fn query<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Vec<R>> {
        typed::query::<S, R>(&self.view(), &query)
    }

    /// Returns the first record that a query selects, or `None` if it selects none.
    ///
    /// # Errors
    /// As for [`Store::get_record`].
    pub fn first<R: RecordOf<S>>(&self, query: Query<R>) -> Result<Option<R>> {
        Ok(self.query(query.only_first())?.pop())
    }

    /// Returns an iterator over the records that a query selects, in the order of the query.
    ///
    /// The iterator reads pages of at most 256 records or 1 MiB, so it needs little memory for any number of records. Each
    /// page is read from a snapshot of its own: a record that is written or removed meanwhile may be missing.
    ///
    /// # Errors
    /// As for [`Store::get_record`]. An error ends the iterator.
    pub fn stream<R: RecordOf<S>>(&self, query: Query<R>) -> impl Iterator<Item = Result<R>> + use<S, R> {
        self.values(query.plan::<S>(), &R::__VTABLE).map(|value| R::__decode(&value?))
    }

    /// Returns the number of records that a query selects.
    ///
    /// The count of all records takes constant time. Any other reads the records only if some have expired, or if the rows of
    /// the indexes do not decide its conditions.
    ///
    /// # Errors
    /// [`Error::Storage`] if the disk cannot be read.
    pub fn count<R: RecordOf<S>>(&self, query: Query<R>) -> Result<u64> {
        typed::count::<S, R>(&self.view(), &query)
    }

    /// Counts the records of a query for each value of its index. `K` is the type of the index, or that of its first fields.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the index does not begin with a `K`, or if there are more than 10,000 groups.
    pub fn count_by<K: Key, R: RecordOf<S>>(&self, query: Query<R>) -> Result<Vec<(K, u64)>> {
        typed::count_by::<S, K, R>(&self.view(), &query)
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter, over the records that a query selects. `V` is the type
    /// that it contains.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the values are no `V`, or a record has several. Otherwise as for [`query`](Self::query).
    pub fn totals<V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Result<Totals<V>> {
        typed::totals::<R, _>(&self.view(), &TotalsPlan::of_all::<S, R>(&query, of)?)
    }

    /// Returns the [`totals`](Self::totals) for each value of the index or filter `by`, in the order of these values.
    ///
    /// `K` is the type that `by` contains, or that of its first fields. If a record may lack a value, make it an `Option`. A record
    /// with several values counts once for each. `reverse`, `offset` and `limit` apply to the groups.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the groups are no `K` or more than 10,000, or if the query has a start or another order. Otherwise as
    /// for [`totals`](Self::totals).
    pub fn totals_by<K: Key, V: Key, R: RecordOf<S>>(
        &self,
        query: Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Result<Vec<(K, Totals<V>)>> {
        typed::totals::<R, _>(&self.view(), &TotalsPlan::of_groups::<S, R>(&query, by, of)?)
    }

    /// Returns the first page of a query, or with the token of a page the next one.
    ///
    /// The `limit` of the query is the size of a page: at least 1, and by default 100. A token still works after the last
    /// record of its page was changed or removed.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the token is damaged or belongs to a query with another order; otherwise as for
    /// [`Store::query`].
    pub fn page<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Result<Page<R>> {
        typed::page::<S, R>(&self.view(), query, token.as_ref())
    }

    /// Like [`page`](Self::page), and also returns the records of the [included](Query::include) types to which the page refers.
    ///
    /// # Errors
    /// As for [`page`](Self::page), and [`Error::InvalidCall`] if no field refers to an included type.
    pub fn load<R: RecordOf<S>>(&self, query: Query<R>, token: Option<PageToken>) -> Result<Loaded<R>> {
        typed::load::<S, R>(&self.view(), query, token.as_ref())
    }

    /// Returns which rows a query reads. Use it to check that a query has the right index.
    ///
    /// # Errors
    /// As for [`Store::count`].
    pub fn explain<R: RecordOf<S>>(&self, query: Query<R>) -> Result<QueryPlan> {
        let plan = query.plan::<S>();
        let read = typed::read(&self.view(), &plan, &R::__VTABLE, Explain {})?;
        Ok(QueryPlan::new(R::__NAME, &R::__VTABLE, &Query::<R>::form(read.index), &plan, read))
    }

    /// Stores a record and replaces the record with the same key, if there is one.
    ///
    /// # Errors
    /// - [`Error::UniqueViolation`], [`Error::RecordTooLarge`] or [`Error::Codec`]: nothing was written.
    /// - [`Error::InvalidCall`] if its key is the placeholder of a generated one, 0 or the nil UUID, and has no record. Use
    ///   [`Store::create_record`].
    /// - [`Error::NotDurable`] if the disk fails: the record may have been written. The store refuses all writes until
    ///   it is reopened.
    pub fn put_record<R: RecordOf<S>>(&self, record: R) -> Result<Receipt> {
        let put = put_of::<S, R>(&self.inner, &self.view(), &record)?;
        self.write(put)
    }

    /// Stores a record if there is none with the same key.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] if there is one; otherwise as for [`Store::put_record`].
    pub fn insert_record<R: RecordOf<S>>(&self, record: R) -> Result<Receipt> {
        let value = encode::<S, R>(&self.inner, &record)?;
        self.write(Write::Insert { record: RecordId::of_member::<S, R>(), value })
    }

    /// Stores a record under a new key, and returns it with that key. The key that you pass is ignored.
    ///
    /// # Errors
    /// As for [`Store::put_record`].
    pub fn create_record<R: RecordOf<S> + Generated>(&self, record: R) -> Result<R> {
        self.transaction(|tx| tx.create_record(record))
    }

    /// Changes the record with this key and returns the new record, or `None` if there is none.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the closure changes the key; otherwise as for [`Store::put_record`].
    pub fn update_record<R: RecordOf<S>>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl FnOnce(&mut R),
    ) -> Result<Option<R>> {
        self.transaction(|tx| tx.update_record(key, change))
    }

    /// Removes the record with this key. [`Receipt::existed`] returns whether there was one.
    ///
    /// Records that refer to it with `cascade` are removed in the same commit, however many they are. Those with `clear` lose
    /// their reference.
    ///
    /// # Errors
    /// [`Error::StillReferenced`] if a record refers to it without `cascade` or `clear`; otherwise as for
    /// [`Store::put_record`].
    pub fn remove_record<R: RecordOf<S>>(&self, key: impl IntoKey<R::Key>) -> Result<Receipt> {
        let key = Bytes::from(key.into_key().to_bytes());
        self.write(Write::Remove { record: RecordId::of_member::<S, R>(), key })
    }

    /// Checks all records and index rows against each other and against the checksum of the store.
    ///
    /// This reads the whole store.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] with the first inconsistency found.
    pub fn verify(&self) -> Result<Verified> {
        verify(&self.view(), &self.inner.catalog)
    }

    /// Reads each part from the newest view.
    fn values(&self, plan: Plan, vtable: &'static RecordVtable) -> impl Iterator<Item = Result<Bytes>> + use<S> {
        let store = self.clone();
        let mut rest = Some(Pages::for_reading(plan));
        let read_part = move || {
            let plan = rest.take()?;
            Some(match typed::read(&store.view(), &plan, vtable, Values {}) {
                Ok(part) => {
                    rest = part.rest_of(plan);
                    part.rows.into_iter().map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            })
        };
        iter::from_fn(read_part).flatten()
    }

    fn view(&self) -> View {
        self.inner.views.view()
    }

    fn write(&self, write: Write) -> Result<Receipt> {
        let mut writer = self.inner.writer()?;
        self.inner.expire(&mut writer)?;
        let round = writer.store.applied() + 1;
        let mut draft = writer.store.draft();
        let (rows, outcome) = self.inner.write_rules.apply(&draft, &self.inner.versions, &write, round)?;
        let applied = outcome.map_err(|refusal| self.inner.error_of(refusal))?;
        draft.write(rows);
        draft.install(round)?;
        writer.commit()?;
        Ok(Receipt::local(applied))
    }
}

impl Inner {
    /// Takes the next generated number of a record type.
    fn take_number(&self, draft: &mut Draft<'_>, record: RecordId, round: u64) -> Result<u64> {
        let taken = take_number(draft, record, round)?.map_err(|refusal| refusal.into_error(&self.catalog))?;
        Ok(taken.number.expect("`take_number` returns a number"))
    }

    fn error_of(&self, refusal: Refusal) -> Error {
        if let Refusal::StillReferenced { record, .. } = refusal
            && self.catalog.record(record).is_none()
            && let Some(lacking) = self.stored_schema.records().iter().find(|it| RecordId::named(&it.name) == record)
        {
            return Error::SchemaMismatch {
                ours: format!("one without `{}`", lacking.name),
                theirs: "one with records of that type, which refer to this record; remove it with a program that has both types, \
                         or keep the variant with `#[netabase(retired)]`, which erases all those records. A migration \
                         step (`Migrations::for_each`) can copy them first".to_owned(),
            };
        }
        refusal.into_error(&self.catalog)
    }

    fn writer(&self) -> Result<MutexGuard<'_, Writer>> {
        let writer = lock(&self.writer);
        if writer.failed {
            return Err(
                StoreError::Failed("an earlier write did not reach the disk: reopen the store".into()).into_error()
            );
        }
        Ok(writer)
    }
}

impl Writer {
    /// Makes an installed write durable. The caller gets [`Error::NotDurable`] if that fails.
    fn commit(&mut self) -> Result<()> {
        self.flush().map_err(|source| Error::NotDurable { source: Box::new(source) })?;

        self.commits += 1;
        self.compact();
        // This only releases a replaced file. After a failure, the next write is refused.
        let _ = self.flush();
        Ok(())
    }

    /// An unfinished copy ends with the program. So a program with short runs must finish its copy, or begin none.
    fn compact(&self) {
        let Some(usage) = self.store.usage() else { return };
        // While the file has never had more records, the next writes reuse its free pages.
        let has_shrunk = usage.reusable_bytes() > usage.record_bytes / 2;
        let suits_short_run = (has_shrunk || usage.is_plain) && usage.record_bytes <= WHOLE_COPY_BYTES_MAX;
        if !suits_short_run && self.commits < LONG_RUN_COMMITS {
            return;
        }

        // A copy that is due at the first write was too long for the last run, or follows a large removal.
        let steps = if self.commits == 1 { usize::MAX } else { COMPACTION_STEPS };
        let urgency = if has_shrunk { Urgency::Quiet } else { Urgency::Busy };
        (0..steps).all(|_| self.store.compact(urgency));
    }

    /// Makes all installed rounds durable.
    fn flush(&mut self) -> Result<()> {
        let Some(flush) = self.store.begin_flush() else { return Ok(()) };
        let done = flush.run([]).inspect_err(|_| {
            self.failed = true;
            self.store.discard_flush();
        })?;
        drop(self.store.end_flush(done)?);
        Ok(())
    }
}

/// Returns the put of a record. Fails if that would create one under the placeholder of a generated key.
fn put_of<S: Schema, R: RecordOf<S>>(inner: &Inner, rows: &impl RowsExt, record: &R) -> Result<Write> {
    let id = RecordId::of_member::<S, R>();
    if let Some(key) = placeholder_of(record)
        && rows.record(id, &R::__VTABLE, &key)?.is_none()
    {
        return Err(put_would_create(R::NAME));
    }
    Ok(Write::Put { record: id, value: encode::<S, R>(inner, record)? })
}

fn encode<S: Schema, R: RecordOf<S>>(inner: &Inner, record: &R) -> Result<Bytes> {
    encode_update::<S, R>(inner, record, None)
}

/// Like `encode`, for a record that was read from `stored`.
fn encode_update<S: Schema, R: RecordOf<S>>(inner: &Inner, record: &R, stored: Option<&[u8]>) -> Result<Bytes> {
    let active = inner.versions.active(RecordId::of_member::<S, R>());
    check_moved_fields(record, active, stored)?;

    // A store is open only after its switch, so it writes the newest versions.
    let value = record.__encode()?;
    let vtable = inner.catalog.record(RecordId::of_member::<S, R>()).unwrap_or(&R::__VTABLE);
    vtable.check_value(&value)?;
    within_limit(R::NAME, value.into())
}

fn within_limit(record: &str, value: Bytes) -> Result<Bytes> {
    let bytes = value.len();
    if bytes > RECORD_BYTES_MAX {
        return Err(Error::RecordTooLarge { record: record.to_owned(), bytes, bytes_max: RECORD_BYTES_MAX });
    }
    Ok(value)
}

impl<S: Schema> Clone for Store<S> {
    fn clone(&self) -> Self {
        Store { inner: Arc::clone(&self.inner), schema: PhantomData }
    }
}

impl<S: Schema> fmt::Debug for Store<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("catalog", &self.inner.catalog).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
