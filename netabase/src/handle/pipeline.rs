//! Keeps many writes of one call in flight, and reports the first one that fails.
//!
//! ```text
//! caller: reads records, and paces them ─▶ outbox ─▶ its task: sends groups of them ─▶ outcomes, in order ─▶ caller
//! ```
//! Invariant: only one write to a key is in flight, since the commands of one session may be applied in any order.

mod outbox;

use std::collections::VecDeque;
use std::hash::BuildHasher;

use futures::future::BoxFuture;

use self::outbox::Outbox;
pub(super) use self::outbox::{Grouping, Outcomes};
use super::Receipt;
use crate::batch_size::batch_size;
use crate::cluster::Window;
use crate::collections::HashSet;
use crate::error::{Error, Result};
use crate::tasks::time::{self, Instant};

/// The maximum number of writes of one call that are in flight, if each has a command of its own.
pub(super) const IN_FLIGHT_MAX: usize = 896;

#[cfg(feature = "client")]
const _: () = assert!(
    IN_FLIGHT_MAX <= crate::cluster::OUTSTANDING_MAX / 8 * 7,
    "the rest of the session's limit is for other writes of the handle"
);

/// A value with the key of its record and its size in bytes.
pub(super) type Keyed<V> = (Vec<u8>, usize, V);

/// Runs `put` for each value. Values with the same key are stored in their order.
#[cfg(any(test, feature = "tools", all(feature = "json", target_family = "wasm")))]
pub(super) async fn run_all<V, F: Future<Output = Result<Receipt>> + Send + 'static>(
    values: impl Iterator<Item = Result<Keyed<V>>>,
    in_flight_max: usize,
    window: Window,
    put: impl Fn(V) -> F,
) -> Result<Receipt> {
    let outbox = Outbox::open(Grouping::ALONE, in_flight_max, await_each);
    Pipeline::new(outbox, in_flight_max, window).run(values, |value| Box::pin(put(value)) as _).await
}

#[cfg(any(test, feature = "tools", all(feature = "json", target_family = "wasm")))]
fn await_each(writes: Vec<BoxFuture<'static, Result<Receipt>>>) -> BoxFuture<'static, Outcomes> {
    Box::pin(futures::future::join_all(writes))
}

/// Like [`run_all`], but `send` gets several values at once. It returns an outcome for each of them.
pub(super) async fn run_in_groups<V: Send + 'static>(
    values: impl Iterator<Item = Result<Keyed<V>>>,
    in_flight_max: usize,
    window: Window,
    grouping: Grouping,
    send: impl Fn(Vec<V>) -> BoxFuture<'static, Outcomes> + Send + 'static,
) -> Result<Receipt> {
    let outbox = Outbox::open(grouping, in_flight_max, send);
    Pipeline::new(outbox, in_flight_max, window).run(values, |value| value).await
}

struct RunningWrite {
    index: u64,
    key_hash: u64,
    weight: usize,
    began: Instant,
}

/// The writes of one call that are in flight, in the order of their records.
struct Pipeline<W> {
    outbox: Outbox<W>,
    running: VecDeque<RunningWrite>,
    in_flight_max: usize,
    running_weight: usize,
    window: Window,
    /// Two keys with the same hash only wait for each other.
    key_hashes: HashSet<u64>,
    applied: u64,
    receipt: Receipt,
    /// The first record that is known to have failed, by its position in the input.
    failed: Option<(u64, Error)>,
    /// The number of records whose outcome is unknown.
    unknown: u64,
}

impl<W> Pipeline<W> {
    fn new(outbox: Outbox<W>, in_flight_max: usize, window: Window) -> Self {
        Pipeline {
            outbox,
            running: VecDeque::new(),
            in_flight_max,
            running_weight: 0,
            window,
            key_hashes: HashSet::default(),
            applied: 0,
            receipt: Receipt::nothing(),
            failed: None,
            unknown: 0,
        }
    }

    async fn run<V>(
        mut self,
        values: impl Iterator<Item = Result<Keyed<V>>>,
        begin: impl Fn(V) -> W,
    ) -> Result<Receipt> {
        for (index, next) in (0..).zip(values) {
            let (key, bytes, value) = match next {
                Ok(next) => next,
                Err(source) => {
                    self.fail(index, source);
                    break;
                }
            };

            let weight = Window::weight(bytes);
            let key_hash = self.key_hashes.hasher().hash_one(key);
            while !self.has_room_for(weight) || !self.key_hashes.insert(key_hash) {
                self.finish_group().await;
            }
            if self.failed.is_some() {
                break;
            }

            self.outbox.push(begin(value), bytes);
            self.running_weight += weight;
            self.running.push_back(RunningWrite { index, key_hash, weight, began: time::now() });
        }
        self.finish().await
    }

    fn has_room_for(&self, weight: usize) -> bool {
        self.running.is_empty()
            || (self.running.len() < batch_size(self.in_flight_max)
                && self.running_weight + weight <= self.window.bytes())
    }

    fn fail(&mut self, index: u64, source: Error) {
        self.unknown += u64::from(source.may_have_happened());
        // Records in flight have lower positions than a record that could not be encoded, and may still fail.
        if self.failed.as_ref().is_none_or(|(first, _)| index < *first) {
            self.failed = Some((index, source));
        }
    }

    /// Waits for the oldest group.
    async fn finish_group(&mut self) {
        // A task that panicked or was cancelled may have sent its writes.
        let outcomes = self.outbox.next_outcomes().await.unwrap_or_else(|| vec![Err(Error::ConnectionLost)]);
        let now = time::now();
        for outcome in outcomes {
            let Some(RunningWrite { index, key_hash, weight, began }) = self.running.pop_front() else { return };
            self.window.on_done(weight, self.running_weight, now - began);
            self.running_weight -= weight;
            self.key_hashes.remove(&key_hash);

            match outcome {
                Ok(receipt) => {
                    self.applied += 1;
                    self.receipt = self.receipt.and(receipt);
                }
                Err(source) => self.fail(index, source),
            }
        }
    }

    /// Waits for all writes.
    async fn finish(mut self) -> Result<Receipt> {
        while !self.running.is_empty() {
            self.finish_group().await;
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
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use crate::memory::Budget;

    fn receipt(round: u64, existed: bool) -> Receipt {
        Receipt::of(crate::command::Applied::new(round, existed))
    }

    fn keyed<V>(values: impl IntoIterator<Item = V>) -> impl Iterator<Item = Result<Keyed<V>>> {
        (0_u32..).zip(values).map(|(key, value)| Ok((key.to_be_bytes().to_vec(), 1, value)))
    }

    async fn run_outcomes(outcomes: Vec<Result<Receipt>>) -> Result<Receipt> {
        run_all(keyed(outcomes), IN_FLIGHT_MAX, Window::new(Budget::default()), std::future::ready).await
    }

    #[tokio::test]
    async fn the_receipt_covers_writes_that_were_applied_out_of_order() {
        let all = run_outcomes(vec![Ok(receipt(9, true)), Ok(receipt(8, false))]).await;
        assert_eq!(all.unwrap(), receipt(9, true));
    }

    #[tokio::test]
    async fn a_write_whose_task_panicked_may_have_happened() {
        let put = |()| async { panic!("a bug after the write was sent") };
        let error = run_all(keyed([()]), IN_FLIGHT_MAX, Window::new(Budget::default()), put).await.unwrap_err();
        assert!(error.may_have_happened(), "{error}");
    }

    #[tokio::test]
    async fn an_unknown_outcome_after_the_first_failure_is_reported() {
        let error = run_outcomes(vec![Err(Error::NoQuorum), Err(Error::Timeout)]).await.unwrap_err();
        assert!(matches!(error, Error::Batch { applied: 0, index: 0, unknown: 1, .. }), "{error:?}");
        assert!(error.may_have_happened());
    }

    /// The iterator may be the end of a channel, whose sender waits until it can read the last record.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_record_does_not_wait_for_the_next_one() {
        let (sent, received) = mpsc::sync_channel(3);
        let after_the_last_one = (0..3).inspect(move |value| {
            if *value > 0 {
                assert_eq!(received.recv_timeout(Duration::from_secs(30)), Ok(vec![value - 1]));
            }
        });
        let send = move |values: Vec<i32>| {
            let _ = sent.send(values);
            Box::pin(async { vec![Ok(receipt(1, false))] }) as _
        };

        let grouping = Grouping { writes_max: 64, bytes_max: 1 << 20 };
        run_in_groups(keyed(after_the_last_one), 64, Window::new(Budget::default()), grouping, send).await.unwrap();
    }
}
