//! Test helpers for watches: a hand-written record type, and a store with its hub.

use std::ops::Bound;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;

use super::{Event, Hub, Start, Watcher};
use crate::Error;
use crate::schema::{IndexId, IndexVtable, KeyForm, Plan, RecordId, RecordRows, RecordVtable};
use crate::storage::{Change, ChangePosition, Engine, MemoryEngine, Rows, Store, WriteSet, layout};

/// A value has up to two index keys: a length, the first key, a length (or 255 for none), the second key, and a
/// payload.
pub(super) const VTABLE: RecordVtable = RecordVtable {
    indexes: &[
        IndexVtable::new("by_first", false, || KeyForm::Bytes),
        IndexVtable::new("by_second", false, || KeyForm::Bytes),
    ],
    rows: |value| {
        let take = |value: &mut &[u8]| -> Option<Option<Vec<u8>>> {
            let (&length, rest) = value.split_first()?;
            *value = rest;
            if length == u8::MAX {
                return Some(None);
            }
            let (key, rest) = rest.split_at_checked(usize::from(length))?;
            *value = rest;
            Some(Some(key.to_vec()))
        };
        let mut rest = value;
        let index_keys = take(&mut rest).zip(take(&mut rest));
        let (first, second) = index_keys.ok_or_else(|| "too short".to_owned())?;
        Ok(RecordRows { key: Vec::new(), index_keys: vec![Vec::from_iter(first), Vec::from_iter(second)] })
    },
    ..RecordVtable::untyped("note", 1)
};

/// How long to wait for an event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const NOTE: RecordId = RecordId(7);

/// Returns a value with these index keys.
pub(super) fn value(first: &[u8], second: Option<&[u8]>, payload: usize) -> Bytes {
    let mut value = vec![first.len() as u8];
    value.extend(first);
    match second {
        Some(second) => {
            value.push(second.len() as u8);
            value.extend(second);
        }
        None => value.push(u8::MAX),
    }
    value.resize(value.len() + payload, 0);
    value.into()
}

pub(super) fn plan(record: RecordId) -> Plan {
    let (lower, upper) = (Bound::Unbounded, Bound::Unbounded);
    Plan {
        record,
        index: None,
        lower,
        upper,
        limit: None,
        reverse: false,
        after: None,
        version: None,
        conditions: Vec::new(),
        order: None,
        offset: 0,
        then_by: Vec::new(),
        totals: None,
        reading: None,
        group_order: None,
    }
}

/// Selects the records with exactly this first index key.
pub(super) fn with_first(key: &[u8]) -> Plan {
    let at = Bound::Included(key.to_vec());
    Plan { index: Some(IndexId::named("by_first")), lower: at.clone(), upper: at, ..plan(NOTE) }
}

/// A store in memory with its hub. Rounds are applied in the way of the machine.
pub(super) struct Stage {
    engine: Arc<dyn Engine>,
    store: Store,
    applied: watch::Sender<u64>,
    pub(super) hub: Arc<Hub>,
}

impl Stage {
    pub(super) fn new(change_bytes_max: u64) -> Stage {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = Store::open_with(Arc::clone(&engine), change_bytes_max).expect("memory opens");
        let applied = watch::Sender::new(0);
        let hub = Hub::new(store.views(), applied.subscribe());
        Stage { engine, store, applied, hub }
    }

    pub(super) fn applied(&self) -> u64 {
        self.store.applied()
    }

    /// Applies a round; `None` removes a record. Returns the expected changes.
    pub(super) fn apply(&mut self, writes: &[(u8, Option<Bytes>)]) -> Vec<(ChangePosition, Change)> {
        let round = self.store.applied() + 1;
        let mut draft = self.store.draft();
        let mut changes = Vec::new();
        for (key, after) in writes {
            let row_key = layout::record_key(NOTE, &[*key]);
            let before = draft.get(&row_key).expect("memory reads").and_then(|row| layout::split_record_value(&row));
            let key = Bytes::copy_from_slice(&[*key]);
            let mut rows = WriteSet::default();
            let index_rows = |value: &Bytes| {
                let keys = (VTABLE.rows)(value).expect("a valid value").index_keys;
                let keys = VTABLE
                    .indexes
                    .iter()
                    .zip(keys)
                    .filter_map(|(index, index_key)| Some((index, index_key.into_iter().next()?)));
                let row = |(index, index_key): (&IndexVtable, Vec<u8>)| {
                    let row_key = layout::index_key(NOTE, IndexId::named(index.name), &index_key, &key);
                    (row_key, layout::index_value(&index_key))
                };
                keys.map(row).collect::<Vec<_>>()
            };
            for (row_key, _) in before.iter().flat_map(|(_, value)| index_rows(value)) {
                rows.remove(row_key);
            }
            match after {
                Some(value) => {
                    rows.put(row_key, layout::record_value(round, value));
                    for (row_key, row) in index_rows(value) {
                        rows.put(row_key, row);
                    }
                }
                None => rows.remove(row_key),
            }
            if before.is_some() || after.is_some() {
                let change = Change { record: NOTE, key, before, after: after.clone() };
                changes.push((ChangePosition { round, position: changes.len() as u32 }, change.clone()));
                rows.change = Some(change);
            }
            draft.write(rows);
        }
        draft.install(round).expect("memory reads");
        self.applied.send_replace(round);
        changes
    }

    pub(super) fn flush(&mut self) {
        if let Some(flush) = self.store.begin_flush() {
            drop(self.store.end_flush(flush.run([]).expect("a flush")).expect("a flush is running"));
        }
    }

    pub(super) fn watch(&self, plan: &Plan, start: Start) -> Result<Reader, Error> {
        Watcher::start(Arc::clone(&self.hub), plan, VTABLE, start).map(Reader)
    }

    /// Returns how many handles of the engine exist.
    pub(super) fn holders(&self) -> usize {
        Arc::strong_count(&self.engine)
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        self.hub.close(None);
    }
}

/// Polls a watcher from the thread of a test, without a runtime.
pub(super) struct Reader(pub(super) Watcher);

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Reader {
    /// Waits for the next event.
    pub(super) fn next(&mut self) -> Option<Result<Event, Error>> {
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        let mut cx = Context::from_waker(&waker);
        let deadline = Instant::now() + EVENT_TIMEOUT;
        loop {
            match self.0.poll_next(&mut cx) {
                Poll::Ready(item) => return item,
                Poll::Pending => std::thread::park_timeout(EVENT_TIMEOUT),
            }
            assert!(Instant::now() < deadline, "no event in time");
        }
    }

    /// Waits for the next event. Panics if there is an error or the end instead.
    pub(super) fn event(&mut self) -> (ChangePosition, Change) {
        let event = self.next().expect("the watch continues").expect("it is an event");
        (event.place, Change::clone(&event.change))
    }

    /// Polls until the hub feeds the watcher. Panics if there is an event.
    pub(super) fn until_fed(&mut self) {
        while !self.0.is_fed() {
            assert!(self.poll().is_none(), "there must be no event");
        }
    }

    /// Polls once. Returns `None` if nothing is ready.
    pub(super) fn poll(&mut self) -> Option<Option<Result<Event, Error>>> {
        match self.0.poll_next(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(item) => Some(item),
            Poll::Pending => None,
        }
    }
}
