//! `put_records`: keeps many writes in flight.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use tokio::sync::mpsc;
use tokio::task::coop;

use super::encode::{encode, encode_unmarked};
use super::origin::Origin;
use super::save::{IfExists, save};
use super::write::submit;
use super::{Answer, Receipt};
use crate::batch_size::batch_size;
use crate::cluster::Window;
use crate::collections::HashSet;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::read::StoredType;
use crate::schema::{Key, RecordOf, Schema};
use crate::tasks::{self, time::Instant};

/// The maximum number of writes of one call that are in flight.
pub(super) const IN_FLIGHT_MAX: usize = 896;

#[cfg(feature = "client")]
const _: () = assert!(
    IN_FLIGHT_MAX <= crate::cluster::OUTSTANDING_MAX / 8 * 7,
    "the rest of the session's limit is for other writes of the handle"
);

/// Stores the records one after the other, without waiting for each one.
pub(super) fn put_all<S: Schema, R: RecordOf<S>>(
    origin: Origin,
    mut records: Box<dyn Iterator<Item = R> + Send>,
) -> Answer<Receipt> {
    if const { R::__VTABLE.merged.is_some() } {
        let encoding = origin.clone();
        let sized = std::iter::from_fn(move || {
            let record = records.next()?;
            Some(
                encode_unmarked::<S, R>(&encoding, &record).map(|value| (record.key().to_bytes(), value.len(), record)),
            )
        });
        let window = origin.window();
        let put = move |record| save::<S, R>(origin.clone(), record, IfExists::Merge);
        return Answer::pending(run_all(sized, IN_FLIGHT_MAX, window, put));
    }

    let next: EncodeNext = Box::new(move |origin| {
        let record = records.next()?;
        Some(encode::<S, R>(origin, &record).map(|value| (record.key().to_bytes(), value.len(), value)))
    });
    put_encoded(origin, StoredType::of::<S, R>(), next)
}

/// Returns the key, the size and the value of the next record.
type EncodeNext = Box<dyn FnMut(&Origin) -> Option<Result<(Vec<u8>, usize, Bytes)>> + Send>;

fn put_encoded(origin: Origin, stored: StoredType, mut next: EncodeNext) -> Answer<Receipt> {
    let encoding = origin.clone();
    let writes = std::iter::from_fn(move || next(&encoding));
    let window = origin.window();
    let put = move |value| submit(origin.clone(), stored.vtable, None, Write::Put { record: stored.id, value });
    Answer::pending(run_all(writes, IN_FLIGHT_MAX, window, put))
}

/// Runs `put` for each value, which comes with its key and its size in bytes. Values with the same key are stored in their order.
pub(super) async fn run_all<V, F: Future<Output = Result<Receipt>> + Send + 'static>(
    keys_and_values: impl Iterator<Item = Result<(Vec<u8>, usize, V)>>,
    in_flight_max: usize,
    window: Window,
    put: impl Fn(V) -> F,
) -> Result<Receipt> {
    let mut pipeline = Pipeline::start(in_flight_max, window);
    for (index, next) in (0..).zip(keys_and_values) {
        let (key, bytes, value) = match next {
            Ok(next) => next,
            Err(source) => {
                pipeline.fail(index, source);
                break;
            }
        };
        let bytes = Window::weight(bytes);
        // Commands of one session may be applied in any order, so only one write to a key may be in flight.
        while !pipeline.can_start(bytes) || pipeline.keys.contains(&key) {
            pipeline.finish_one().await;
        }
        if pipeline.failed.is_some() {
            break;
        }
        pipeline.push(index, key, bytes, put(value));
    }
    pipeline.finish().await
}

type PendingWrite = BoxFuture<'static, Result<Receipt>>;

struct RunningWrite {
    index: u64,
    key: Vec<u8>,
    bytes: usize,
    began: Instant,
}

/// The writes of one `put_records` call that are in flight, in the order of their records.
struct Pipeline {
    /// Dropping this ends the writes.
    writes: mpsc::Sender<PendingWrite>,
    outcomes: mpsc::Receiver<Result<Receipt>>,
    running: VecDeque<RunningWrite>,
    in_flight_max: usize,
    running_bytes: usize,
    window: Window,
    keys: HashSet<Vec<u8>>,
    applied: u64,
    receipt: Receipt,
    /// The first record that is known to have failed, by its position in the input.
    failed: Option<(u64, Error)>,
    /// The number of records whose outcome is unknown.
    unknown: u64,
}

/// Runs the writes of one call. They hold permits that other calls need, so they must continue while the caller is not polled.
async fn run_writes(mut writes: mpsc::Receiver<PendingWrite>, outcomes: mpsc::Sender<Result<Receipt>>) {
    let mut running = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            write = writes.recv() => match write {
                // `recv` yields to other tasks for the writes. With a budget, hundreds of them would be polled in vain.
                Some(write) => running.push_back(coop::unconstrained(write)),
                None => return,
            },
            // There is room for the outcomes of all writes in flight.
            Some(outcome) = running.next() => drop(outcomes.try_send(outcome)),
        }
    }
}

impl Pipeline {
    fn start(in_flight_max: usize, window: Window) -> Self {
        let (writes, queued) = mpsc::channel(in_flight_max);
        let (finished, outcomes) = mpsc::channel(in_flight_max);
        drop(tasks::spawn(run_writes(queued, finished)));
        Pipeline {
            writes,
            outcomes,
            running: VecDeque::new(),
            in_flight_max,
            running_bytes: 0,
            window,
            keys: HashSet::default(),
            applied: 0,
            receipt: Receipt::nothing(),
            failed: None,
            unknown: 0,
        }
    }

    fn can_start(&self, bytes: usize) -> bool {
        self.running.is_empty()
            || (self.running.len() < batch_size(self.in_flight_max)
                && self.running_bytes + bytes <= self.window.bytes())
    }

    fn push(
        &mut self,
        index: u64,
        key: Vec<u8>,
        bytes: usize,
        write: impl Future<Output = Result<Receipt>> + Send + 'static,
    ) {
        // This fails only if the task has ended, which `finish_one` reports.
        let _ = self.writes.try_send(Box::pin(write));
        self.keys.insert(key.clone());
        self.running_bytes += bytes;
        self.running.push_back(RunningWrite { index, key, bytes, began: Instant::now() });
    }

    fn fail(&mut self, index: u64, source: Error) {
        self.unknown += u64::from(source.may_have_happened());
        // Records in flight have lower positions than a record that could not be encoded, and may still fail.
        if self.failed.as_ref().is_none_or(|(first, _)| index < *first) {
            self.failed = Some((index, source));
        }
    }

    /// Waits for the oldest write.
    async fn finish_one(&mut self) {
        let Some(RunningWrite { index, key, bytes, began }) = self.running.pop_front() else { return };
        // A task that panicked or was cancelled may have sent its write.
        let result = self.outcomes.recv().await.unwrap_or(Err(Error::ConnectionLost));
        self.window.on_done(bytes, self.running_bytes, began.elapsed());
        self.running_bytes -= bytes;
        self.keys.remove(&key);
        match result {
            Ok(receipt) => {
                self.applied += 1;
                self.receipt = self.receipt.and(receipt);
            }
            Err(source) => self.fail(index, source),
        }
    }

    /// Waits for all writes.
    async fn finish(mut self) -> Result<Receipt> {
        while !self.running.is_empty() {
            self.finish_one().await;
        }
        match self.failed {
            None => Ok(self.receipt),
            Some((index, source)) => {
                // `source` already describes the outcome of the first failed record.
                let unknown = self.unknown - u64::from(source.may_have_happened());
                Err(Error::Batch { applied: self.applied, index, unknown, source: Box::new(source) })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_receipt_covers_writes_that_were_applied_out_of_order() {
        let receipt = |round, existed| Receipt::of(crate::command::Applied::new(round, existed));
        let mut pipeline = Pipeline::start(IN_FLIGHT_MAX, Window::new(crate::memory::Budget::default()));
        pipeline.push(0, vec![0], 1, async move { Ok(receipt(9, true)) });
        pipeline.push(1, vec![1], 1, async move { Ok(receipt(8, false)) });
        assert_eq!(pipeline.finish().await.unwrap(), receipt(9, true));
    }

    #[tokio::test]
    async fn a_write_whose_task_panicked_may_have_happened() {
        let mut pipeline = Pipeline::start(IN_FLIGHT_MAX, Window::new(crate::memory::Budget::default()));
        pipeline.push(0, Vec::new(), 1, async { panic!("a bug after the write was sent") });
        let error = pipeline.finish().await.unwrap_err();
        assert!(error.may_have_happened(), "{error}");
    }

    #[tokio::test]
    async fn an_unknown_outcome_after_the_first_failure_is_reported() {
        let mut pipeline = Pipeline::start(IN_FLIGHT_MAX, Window::new(crate::memory::Budget::default()));
        pipeline.push(0, vec![0], 1, async { Err(Error::NoQuorum) });
        pipeline.push(1, vec![1], 1, async { Err(Error::Timeout) });
        let error = pipeline.finish().await.unwrap_err();
        assert!(matches!(error, Error::Batch { applied: 0, index: 0, unknown: 1, .. }), "{error:?}");
        assert!(error.may_have_happened());
    }
}
