//! One run of the closure of a transaction, without the types of the user.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::generated_keys::GeneratedKeys;
use super::renewable::RenewableReads;
use crate::client::{EarlierRuns, RunResult};
use crate::command::{Write, entry_bytes_max};
use crate::error::{Error, Result};
use crate::handle::backend::Reads;
use crate::handle::placeholder::Placeholder;
use crate::handle::{Answer, Origin};
use crate::read::StoredType;
use crate::schema::{Generator, Plan, RecordId, RecordVtable};
use crate::sync::lock;

/// How long the reads of one run can use the same view.
pub(super) const VIEW_LIFETIME: Duration = Duration::from_secs(5);

/// The records of one moment, with the writes of one run on top. It notes everything that is read.
pub(crate) trait Snapshot: Reads {
    /// Adds a write, or returns the refusal that it gets on these records.
    fn write(&self, write: Write) -> Result<()>;

    /// Releases the view. If the closure reads or writes afterwards, it must run again.
    fn release(&self);

    /// Ends the run without a result. Later reads and writes fail.
    fn abandon(&self);

    /// Ends the run after the closure has returned. A `named` call has a request id.
    fn end(&self, returned_ok: bool, named: bool) -> BoxFuture<'_, Result<RunResult>>;

    /// Returns the records after the writes so far, if they are here. Must be called before `end`.
    fn sequel(&self) -> Option<Sequel> {
        None
    }

    /// Whether it has each write that was acknowledged before it was taken, as on the only node of a cluster.
    fn is_current(&self) -> bool {
        false
    }

    /// Whether a new snapshot could have rounds that this one lacks.
    fn may_be_stale(&self) -> Result<bool>;

    /// Returns the type of a record that this write may not change.
    ///
    /// A client cannot run the rules, so it refuses each limited `access`. Its member checks the rights of the client itself.
    #[cfg(feature = "http")]
    fn forbidden(&self, access: &crate::rights::Access, _: &RecordVtable, write: &Write) -> Result<Option<RecordId>> {
        Ok((!access.is_unlimited()).then(|| write.record()))
    }
}

/// The records after a run, on which the next run of its group begins.
#[derive(Clone)]
pub(crate) struct Sequel {
    /// For the receipt of that run.
    pub(in crate::handle) existed: bool,
    pub(in crate::handle) begin: Arc<BeginSnapshot>,
}

type BeginSnapshot = dyn Fn(Arc<Mutex<EarlierRuns>>) -> Box<dyn Snapshot> + Send + Sync;

/// One run of the closure.
pub(in crate::handle) struct Run {
    pub(in crate::handle) origin: Origin,
    pub(in crate::handle) snapshot: Box<dyn Snapshot>,
    /// The size of its writes so far.
    write_bytes: AtomicUsize,
    pub(super) renewable_reads: Mutex<RenewableReads>,
    pub(super) generated_keys: GeneratedKeys,
    /// Of the types with generated keys. No new record gets one of them, also after this run has removed its record.
    stored_keys: Mutex<BTreeSet<(RecordId, Vec<u8>)>>,
    /// Those under which it has put a record, and which must therefore have one. A put cannot wait for that read.
    placeholders: Mutex<Vec<Placeholder>>,
    stored_result: Mutex<Bytes>,
}

impl Run {
    /// Begins a run on the newest records, outside of any queue.
    pub(in crate::handle) async fn begin(origin: &Origin, earlier_runs: &Arc<Mutex<EarlierRuns>>) -> Result<Arc<Run>> {
        let snapshot = origin.in_cluster("transaction")?.snapshot(Arc::clone(earlier_runs)).await?;
        Ok(Run::on(origin, snapshot, GeneratedKeys::default()))
    }

    pub(super) fn on(origin: &Origin, snapshot: Box<dyn Snapshot>, generated_keys: GeneratedKeys) -> Arc<Run> {
        Arc::new(Run {
            origin: origin.clone(),
            snapshot,
            write_bytes: AtomicUsize::new(0),
            renewable_reads: Mutex::default(),
            generated_keys,
            stored_keys: Mutex::default(),
            placeholders: Mutex::default(),
            stored_result: Mutex::default(),
        })
    }

    pub(in crate::handle) async fn new_key(&self, record: RecordId, generator: Generator) -> Result<Vec<u8>> {
        loop {
            let key = self.generated_keys.take(&self.origin, record, generator).await?;
            if !lock(&self.stored_keys).contains(&(record, key.clone())) {
                return Ok(key);
            }
        }
    }

    /// Adds a write, which later reads of the closure see. Returns the refusal that the write would get now.
    pub(in crate::handle) fn write(&self, write: Write) -> Result<()> {
        write.check(self.origin.catalog()?)?;
        let bytes = write.payload_bytes();
        check_size(&self.origin, self.write_bytes.load(Ordering::Relaxed) + bytes)?;
        let record = write.record();
        let generated = self.origin.catalog()?.record(record).filter(|vtable| vtable.generated);
        let key = generated.and_then(|vtable| Some(vtable.stored_rows(write.value()?).ok()?.1.key));

        self.snapshot.write(write)?;
        lock(&self.stored_keys).extend(key.map(|key| (record, key)));
        self.write_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Adds a put that may only replace a record.
    pub(in crate::handle) fn put_under(&self, placeholder: Placeholder, put: Write) -> Result<()> {
        let has_stored_it = lock(&self.stored_keys).contains(&(placeholder.record.id, placeholder.key.clone()));
        self.write(put)?;
        if !has_stored_it {
            lock(&self.placeholders).push(placeholder);
        }
        Ok(())
    }

    /// Fails if a put of the closure would create a record under a placeholder.
    pub(super) async fn check_placeholders(&self) -> Result<()> {
        let placeholders = std::mem::take(&mut *lock(&self.placeholders));
        for placeholder in placeholders {
            // The box keeps the future of each transaction small.
            Box::pin(placeholder.check(&self.origin)).await?;
        }
        Ok(())
    }

    /// Sets the encoded value that a repetition under the same request id returns.
    pub(in crate::handle) fn store_result(&self, value: Bytes) {
        *lock(&self.stored_result) = value;
    }

    pub(super) fn stored_result(&self) -> Bytes {
        lock(&self.stored_result).clone()
    }

    /// Makes every later change of this record a conflict, even a renewal.
    fn forbid_renewal(&self, record: StoredType, key: &[u8]) {
        if record.vtable.expires() {
            lock(&self.renewable_reads).exclude(record.id, key);
        }
    }
}

impl Reads for Run {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        self.forbid_renewal(record, &key);
        self.snapshot.get(record, key)
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        keys.iter().for_each(|key| self.forbid_renewal(record, key));
        self.snapshot.get_all(record, keys)
    }

    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        self.snapshot.query(plan, vtable)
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
