//! Lets the transactions that read one record form a group on a client: each one needs only the value that the previous one has written.
//!
//! Their writes are expected to succeed. If one does not, the log refuses the group, and each closure runs again alone.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::future::BoxFuture;

use super::run::{Sequel, Snapshot};
use crate::client::{RunResult, used_after_return};
use crate::command::{Read, RecordKey, Transaction, Write};
use crate::error::{Error, Result};
use crate::handle::backend::Reads;
use crate::handle::{Answer, Origin};
use crate::read::StoredType;
use crate::schema::{Plan, RecordVtable};
use crate::sync::lock;

/// A closure that does more than to read this record and then store records must run again.
struct OneRecord {
    origin: Origin,
    key: RecordKey,
    value: Bytes,
    /// `None` after its end.
    run: Mutex<Option<RunResult>>,
}

/// Returns the sequel of a run at a member, if it has found one record and replaced it.
pub(super) fn sequel_of(run: &Transaction, updated: Option<&RecordKey>, origin: &Origin) -> Option<Sequel> {
    let found = run.reads.iter().filter(|read| matches!(read, Read::Record { round: 1.., .. }));
    let key =
        found.flat_map(Read::claims).find(|key| updated.map_or(run.reads.len() == 1, |updated| updated == key))?;
    sequel_after(&run.writes, key, origin)
}

fn sequel_after(writes: &[Write], key: RecordKey, origin: &Origin) -> Option<Sequel> {
    if !writes.iter().all(stores_record) {
        return None;
    }
    let catalog = origin.catalog().ok()?;
    // A tool cannot decode keys, but only its updates get here.
    let has_key = |write: &&Write| write.record() == key.0 && write.key(catalog).is_none_or(|written| written == key.1);
    let value = writes.iter().rfind(has_key)?.payload().clone();

    let origin = origin.clone();
    let begin = move |_| {
        Box::new(OneRecord {
            origin: origin.clone(),
            key: key.clone(),
            value: value.clone(),
            run: Mutex::new(Some(RunResult::default())),
        }) as _
    };
    Some(Sequel { existed: writes.len() == 1, begin: Arc::new(begin) })
}

/// A removal may cascade to the record.
fn stores_record(write: &Write) -> bool {
    matches!(write, Write::Put { .. } | Write::Insert { .. })
}

impl OneRecord {
    /// Takes a step that returns `None` if it needs the member.
    fn step<T>(&self, step: impl FnOnce(&mut Vec<Write>) -> Option<T>) -> Result<T> {
        let mut run = lock(&self.run);
        let run = run.as_mut().ok_or_else(used_after_return)?;
        let result = step(&mut run.transaction.writes);
        run.again |= result.is_none();
        result.ok_or(Error::Conflict)
    }
}

impl Reads for OneRecord {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        // An update can make its record expire. Then the next one must not get it.
        let is_known = (record.id, key.into()) == self.key && !record.vtable.expires();
        Answer::ready(self.step(|writes| {
            let is_unchanged = writes.iter().all(|write| write.record() != record.id);
            (is_known && is_unchanged).then(|| Some(self.value.clone()))
        }))
    }

    fn get_all(&self, _: StoredType, _: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        Answer::ready(self.step(|_| None))
    }

    fn query(&self, _: Plan, _: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        Answer::ready(self.step(|_| None))
    }
}

impl Snapshot for OneRecord {
    fn write(&self, write: Write) -> Result<()> {
        self.step(|writes| stores_record(&write).then(|| writes.push(write)))
    }

    fn release(&self) {}

    fn abandon(&self) {
        *lock(&self.run) = None;
    }

    fn end(&self, returned_ok: bool, _named: bool) -> BoxFuture<'_, Result<RunResult>> {
        let mut run = lock(&self.run).take().unwrap_or_default();
        // The log does not check the writes of a run that aborts, and a refusal could have given it another result.
        run.again |= !returned_ok && !run.transaction.writes.is_empty();
        Box::pin(async { Ok(run) })
    }

    fn sequel(&self) -> Option<Sequel> {
        sequel_after(&lock(&self.run).as_ref()?.transaction.writes, self.key.clone(), &self.origin)
    }

    fn may_be_stale(&self) -> Result<bool> {
        Ok(true)
    }
}
