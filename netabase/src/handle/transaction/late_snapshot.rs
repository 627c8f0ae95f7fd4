//! Lets a first run wait for its turn at its first read. Otherwise each contended closure would run once in vain, only to find its queue.
//!
//! ```text
//! Unused ─ a first read of a busy record ─▶ Waiting ─ its turn ─▶ Ready ─ that read ─▶ InUse
//!    └───── any other first call ─▶ InUse      └──── any other call ┴─▶ Spoiled: the closure is dropped, and runs again
//! ```
//! A run waits only if the same closure has already begun like this, and then joined that queue. So one that only reads does not wait.
//! Neither does a closure with many round trips on a client: see [`FirstRun::Explores`].
//!
//! Invariant: all calls of a run that is not spoiled use one snapshot, in their order.

use std::any::type_name;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::queue::Line;
use super::run::{Sequel, Snapshot};
use crate::client::RunResult;
use crate::command::{RecordKey, Write};
use crate::error::{Error, Result};
use crate::handle::Answer;
use crate::handle::backend::Reads;
use crate::read::StoredType;
use crate::schema::{Plan, RecordId, RecordVtable};

/// Tells the closures of a program apart, well enough to schedule them. Those of one function have the same name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Site {
    bytes: usize,
    name: &'static str,
}

impl Site {
    pub(super) fn of<Fut>() -> Site {
        Site { bytes: size_of::<Fut>(), name: type_name::<Fut>() }
    }
}

/// A closure, and the type of the record that it has read first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Opening {
    record: RecordId,
    site: Site,
}

/// What a first run does if it begins with a busy record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstRun {
    Waits,
    /// It finds its keys while others have the turn, and then lines up. In its own turn, it fetches them in one round trip.
    Explores,
}

enum Phase {
    Unused(Arc<dyn Snapshot>),
    Waiting,
    Ready(Arc<dyn Snapshot>),
    InUse(Arc<dyn Snapshot>),
    Spoiled,
    Abandoned,
}

#[derive(Clone)]
pub(super) struct LateSnapshot(Arc<Shared>);

struct Shared {
    line: Line,
    site: Site,
    first_read: OnceLock<RecordKey>,
    phase: watch::Sender<Phase>,
}

impl LateSnapshot {
    pub(super) fn new(line: Line, site: Site, newest: Box<dyn Snapshot>) -> LateSnapshot {
        let phase = watch::Sender::new(Phase::Unused(newest.into()));
        LateSnapshot(Arc::new(Shared { line, site, first_read: OnceLock::new(), phase }))
    }

    /// Returns how the run has begun, and with which record.
    pub(super) fn opening(&self) -> Option<(Opening, RecordKey)> {
        self.0.first_read.get().map(|key| (Opening { record: key.0, site: self.0.site }, key.clone()))
    }

    /// Resolves with the busy record, if the first read waits for one.
    pub(super) async fn waits(&self) -> RecordKey {
        self.reaches(|phase| matches!(phase, Phase::Waiting | Phase::Spoiled)).await;
        self.0.first_read.get().expect("only a first read waits").clone()
    }

    pub(super) async fn spoiled(&self) {
        self.reaches(|phase| matches!(phase, Phase::Spoiled)).await;
    }

    /// Lets the first read continue on this snapshot.
    pub(super) fn resume(&self, snapshot: Box<dyn Snapshot>) {
        self.0.phase.send_modify(|phase| {
            if matches!(phase, Phase::Waiting) {
                *phase = Phase::Ready(snapshot.into());
            }
        });
    }

    async fn reaches(&self, is_wanted: fn(&Phase) -> bool) {
        drop(self.0.phase.subscribe().wait_for(is_wanted).await);
    }

    /// Returns the snapshot for any call but the waiting read. `None` if that call spoils the run.
    fn snapshot(&self) -> Option<Arc<dyn Snapshot>> {
        let mut found = None;
        self.0.phase.send_if_modified(|phase| {
            match phase {
                Phase::Unused(snapshot) | Phase::InUse(snapshot) => {
                    found = Some(Arc::clone(snapshot));
                    *phase = Phase::InUse(Arc::clone(snapshot));
                }
                Phase::Waiting | Phase::Ready(_) => *phase = Phase::Spoiled,
                Phase::Spoiled | Phase::Abandoned => {}
            }
            found.is_none()
        });
        found
    }

    /// Returns whether this is a first read that must wait. That frees the view, and the place among the runs of a client.
    fn begins_to_wait(&self, record: RecordId, key: &[u8]) -> bool {
        let Shared { line, site, first_read, phase } = &*self.0;
        phase.send_if_modified(|phase| {
            if !matches!(phase, Phase::Unused(_)) {
                return false;
            }
            let key = first_read.get_or_init(|| (record, Bytes::copy_from_slice(key)));
            let is_busy = line.first_run_of(Opening { record, site: *site }, key) == Some(FirstRun::Waits);
            if is_busy {
                *phase = Phase::Waiting;
            }
            is_busy
        })
    }

    fn read<T: 'static>(&self, read: impl FnOnce(&dyn Snapshot) -> Answer<T>) -> Answer<T> {
        if let Some(snapshot) = self.snapshot() {
            return read(&*snapshot);
        }
        // Only a task that the closure has spawned gets this error.
        let late = self.clone();
        Answer::pending(async move {
            late.reaches(|phase| matches!(phase, Phase::Abandoned)).await;
            Err(Error::Conflict)
        })
    }

    async fn get_in_turn(self, record: StoredType, key: Vec<u8>) -> Result<Option<Bytes>> {
        self.reaches(|phase| !matches!(phase, Phase::Waiting)).await;
        self.0.phase.send_modify(|phase| {
            if let Phase::Ready(snapshot) = phase {
                *phase = Phase::InUse(Arc::clone(snapshot));
            }
        });
        self.read(|snapshot| snapshot.get(record, key)).await
    }
}

impl Reads for LateSnapshot {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        if self.begins_to_wait(record.id, &key) {
            return Answer::pending(self.clone().get_in_turn(record, key));
        }
        self.read(|snapshot| snapshot.get(record, key))
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        self.read(|snapshot| snapshot.get_all(record, keys))
    }

    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        self.read(|snapshot| snapshot.query(plan, vtable))
    }
}

impl Snapshot for LateSnapshot {
    fn write(&self, write: Write) -> Result<()> {
        self.snapshot().map_or(Ok(()), |snapshot| snapshot.write(write))
    }

    fn release(&self) {
        if let Some(snapshot) = self.snapshot() {
            snapshot.release();
        }
    }

    fn abandon(&self) {
        match self.snapshot() {
            Some(snapshot) => snapshot.abandon(),
            None => drop(self.0.phase.send_replace(Phase::Abandoned)),
        }
    }

    fn end(&self, returned_ok: bool, named: bool) -> BoxFuture<'_, Result<RunResult>> {
        Box::pin(async move {
            match self.snapshot() {
                Some(snapshot) => snapshot.end(returned_ok, named).await,
                None => Ok(RunResult { again: true, ..RunResult::default() }),
            }
        })
    }

    fn sequel(&self) -> Option<Sequel> {
        self.snapshot()?.sequel()
    }

    fn is_current(&self) -> bool {
        self.snapshot().is_some_and(|snapshot| snapshot.is_current())
    }

    fn may_be_stale(&self) -> Result<bool> {
        self.snapshot().map_or(Ok(true), |snapshot| snapshot.may_be_stale())
    }

    #[cfg(feature = "http")]
    fn forbidden(
        &self,
        access: &crate::rights::Access,
        vtable: &RecordVtable,
        write: &Write,
    ) -> Result<Option<RecordId>> {
        self.snapshot().ok_or(Error::Conflict)?.forbidden(access, vtable, write)
    }
}
