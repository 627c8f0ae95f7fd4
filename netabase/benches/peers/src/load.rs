//! The load generator: callers that each make one call after the other, the same for all systems.

use std::future::Future;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::order::Order;

pub(crate) const KEYS: u64 = 100_000;
pub(crate) const VALUE_BYTES: usize = 256;

/// The records with the first keys are the shops of the checkouts.
const SHOPS: u64 = 4;
/// How many records are stored at once before the measurements. By default, a transaction of etcd has at most 128.
const RECORDS_PER_WRITE: u64 = 100;
/// How many of these writes run in parallel.
const WRITERS: u64 = 8;
/// How many records one call of a load stores.
const RECORDS_PER_LOAD: u64 = 1_000;
/// Calls do not count during this time. It uses up what a limit of requests per second saves while there are none.
const WARM_UP: Duration = Duration::from_secs(1);
/// A local read never waits, so without a yield the other callers would not run.
const CALLS_PER_YIELD: u64 = 16;

/// A database, as its callers see it. All clones share one connection, or one open database.
pub(crate) trait Store: Clone + Send + Sync + 'static {
    /// Returns the handle for one more caller. It has its own connection if the system runs one call at a time on each.
    fn for_caller(&self) -> impl Future<Output = Result<Self>> + Send {
        async { Ok(self.clone()) }
    }

    /// Stores a record. Returns after it is synced to disk, by a majority if there are several nodes.
    fn put(&self, id: u64, value: Vec<u8>) -> impl Future<Output = Result<()>> + Send;

    /// Stores many records in one transaction or batch.
    fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> impl Future<Output = Result<()>> + Send;

    /// The same with records that have indexes.
    fn put_orders(&self, _orders: Vec<Order>) -> impl Future<Output = Result<()>> + Send {
        async { Err("this system has no indexes".into()) }
    }

    /// Reads two records, changes them with [`add_sale`], and stores a third one. Repeats that transaction until it commits.
    fn checkout(&self, _changed: [u64; 2], _order: u64, _value: Vec<u8>) -> impl Future<Output = Result<()>> + Send {
        async { Err("this system has no checkout".into()) }
    }

    /// Returns the value of a record. A linearizable read returns the latest acknowledged write. A local read returns what the
    /// node has that the callers use. With only one node, there is no difference.
    fn get(&self, id: u64, linearizable: bool) -> impl Future<Output = Result<Option<Vec<u8>>>> + Send;

    /// Returns whether the expected node is the leader. If not, the figures would be those of another setup.
    fn has_expected_leader(&self) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(true) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Operation {
    Put,
    /// A transaction that changes one of a few shops and a customer, and adds an order.
    Checkout,
    LinearizableGet,
    LocalGet,
    /// Replaces many records with one call.
    Load,
    /// Adds many orders with one call.
    IndexedLoad,
}

impl Operation {
    pub(crate) const PUTS: [Operation; 1] = [Operation::Put];
    pub(crate) const GETS: [Operation; 2] = [Operation::LinearizableGet, Operation::LocalGet];
    pub(crate) const LOADS: [Operation; 2] = [Operation::Load, Operation::IndexedLoad];

    pub(crate) fn all() -> Vec<Operation> {
        [&Self::PUTS[..], &[Operation::Checkout], &Self::GETS, &Self::LOADS].concat()
    }

    fn records_per_call(self) -> u64 {
        if Self::LOADS.contains(&self) { RECORDS_PER_LOAD } else { 1 }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Put => "put",
            Operation::Checkout => "checkout",
            Operation::LinearizableGet => "linearizable get",
            Operation::LocalGet => "local get",
            Operation::Load => "load",
            Operation::IndexedLoad => "indexed load",
        }
    }
}

pub(crate) fn add_sale(value: &mut [u8]) {
    value[0] = value[0].wrapping_add(1);
}

/// `1 caller`, `16 callers`.
pub(crate) fn callers_text(callers: usize) -> String {
    format!("{callers} {}", if callers == 1 { "caller" } else { "callers" })
}

/// The result of a measurement. A call that stores many records counts once for each, except in the latencies.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Calls {
    /// All calls, also those of the warm-up. The other values are without them.
    pub(crate) all: u64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
}

/// Stores all keys.
pub(crate) async fn fill(store: &impl Store) -> Result<()> {
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let store = store.clone();
            tokio::spawn(async move {
                for first in (writer * RECORDS_PER_WRITE..KEYS).step_by((WRITERS * RECORDS_PER_WRITE) as usize) {
                    let ids = first..KEYS.min(first + RECORDS_PER_WRITE);
                    store.put_all(ids.map(|id| (id, vec![id as u8; VALUE_BYTES])).collect()).await?;
                }
                Result::Ok(())
            })
        })
        .collect();
    for writer in writers {
        writer.await??;
    }
    Ok(())
}

/// Calls an operation with random keys for some time, with one caller for each handle.
pub(crate) async fn run(stores: &[impl Store], operation: Operation, time: Duration) -> Result<Calls> {
    let begin = Instant::now() + WARM_UP;
    let end = begin + time;
    let callers: Vec<_> = (0..)
        .zip(stores)
        .map(|(caller, store)| tokio::spawn(call(begin, end, store.clone(), operation, caller)))
        .collect();
    let (mut all, mut latencies) = (0, Latencies::default());
    for caller in callers {
        let (calls, counted) = caller.await??;
        all += calls;
        latencies.add(&counted);
    }
    Ok(Calls {
        all: all * operation.records_per_call(),
        per_second: (latencies.count() * operation.records_per_call()) as f64 / time.as_secs_f64(),
        p50_us: latencies.percentile_us(0.5),
        p99_us: latencies.percentile_us(0.99),
    })
}

/// Calls an operation until `end`. Returns the number of all calls, and the latencies of those that ended after `begin`.
async fn call(
    begin: Instant,
    end: Instant,
    store: impl Store,
    operation: Operation,
    caller: u64,
) -> Result<(u64, Latencies)> {
    let mut latencies = Latencies::default();
    let mut started = Instant::now();
    let mut call = 0;
    loop {
        call_once(&store, operation, caller, call).await?;
        let ended = Instant::now();
        call += 1;
        if ended >= end {
            return Ok((call, latencies));
        }
        if ended >= begin {
            latencies.record(ended - started);
        }
        if call % CALLS_PER_YIELD == 0 {
            tokio::task::yield_now().await;
            started = Instant::now();
        } else {
            started = ended;
        }
    }
}

async fn call_once(store: &impl Store, operation: Operation, caller: u64, call: u64) -> Result<()> {
    let (id, value) = (random_id(caller, call), || vec![call as u8; VALUE_BYTES]);
    let numbers = call * RECORDS_PER_LOAD..(call + 1) * RECORDS_PER_LOAD;
    match operation {
        Operation::Put => store.put(id, value()).await,
        Operation::Checkout => {
            let order = KEYS + (caller << 40) + call;
            store.checkout([mix(order) % SHOPS, id.max(SHOPS)], order, value()).await
        }
        // The factor is prime to the number of keys, so the keys of one call are scattered and differ.
        Operation::Load => store.put_all(numbers.map(|number| (number * 7_919 % KEYS, value())).collect()).await,
        Operation::IndexedLoad => store.put_orders(numbers.map(Order::numbered).collect()).await,
        Operation::LinearizableGet | Operation::LocalGet => {
            match store.get(id, operation == Operation::LinearizableGet).await? {
                Some(value) if value.len() == VALUE_BYTES => Ok(()),
                _ => Err(format!("the record {id} is missing or has a wrong length").into()),
            }
        }
    }
}

/// Each caller uses the keys in a different pseudo-random order.
fn random_id(caller: u64, call: u64) -> u64 {
    mix((caller << 40).wrapping_add(call)) % KEYS
}

/// Returns a different pseudo-random number for each number (SplitMix64; Steele, Lea and Flood, 2014).
pub(crate) fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Counts latencies in buckets whose width is 1/32 of their value. A list of all latencies of a fast database would
/// take more memory than the database.
#[derive(Default)]
struct Latencies {
    buckets: Vec<u64>,
}

impl Latencies {
    fn record(&mut self, latency: Duration) {
        let bucket = bucket(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] += 1;
    }

    fn add(&mut self, other: &Latencies) {
        self.buckets.resize(self.buckets.len().max(other.buckets.len()), 0);
        for (sum, count) in self.buckets.iter_mut().zip(&other.buckets) {
            *sum += count;
        }
    }

    fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Returns the latency in microseconds that this part of the calls did not exceed.
    fn percentile_us(&self, part: f64) -> f64 {
        let rank = (self.count() as f64 * part).ceil() as u64;
        let mut before = 0;
        let bucket = self.buckets.iter().position(|count| {
            before += count;
            before >= rank
        });
        bucket.map_or(0.0, |bucket| upper_bound(bucket) as f64 / 1e3)
    }
}

const BITS: u32 = 5;

/// The first 32 buckets have one value each. After that, there are 32 buckets between two powers of two.
fn bucket(nanoseconds: u64) -> usize {
    let shift = (nanoseconds | 1).ilog2().saturating_sub(BITS);
    ((u64::from(shift) << BITS) + (nanoseconds >> shift)) as usize
}

fn upper_bound(bucket: usize) -> u64 {
    let shift = (bucket >> BITS).saturating_sub(1) as u32;
    (((bucket as u64 - (u64::from(shift) << BITS)) + 1) << shift) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_contains_its_latencies() {
        for nanoseconds in (0..5_000).chain([1 << 20, (1 << 20) + 1, 123_456_789]) {
            let upper = upper_bound(bucket(nanoseconds));
            assert!((nanoseconds..=nanoseconds + nanoseconds / 32).contains(&upper), "{nanoseconds}: {upper}");
        }
    }

    #[test]
    fn percentiles_are_close() {
        let mut latencies = Latencies::default();
        for microseconds in 1..=1_000 {
            latencies.record(Duration::from_micros(microseconds));
        }
        assert_eq!(latencies.count(), 1_000);
        assert!((500.0..520.0).contains(&latencies.percentile_us(0.5)));
        assert!((990.0..1_030.0).contains(&latencies.percentile_us(0.99)));
    }
}
