//! Changes the same few records for a long time. Once the history and the caches are full, the memory must not grow.

use std::time::{Duration, Instant};

use netabase::prelude::*;

use crate::Outcome;
use crate::gauge::Gauge;
use crate::records::{CUSTOMERS, Order, Shop, mix, note, order};

/// Of each consistency. Together they have 7 MB.
const RECORDS: u64 = 17_500;
const CALLERS: u64 = 16;
/// Each caller pauses for this long after a put, a query and an eventual put.
const PAUSE: Duration = Duration::from_millis(10);
const PARTS: u32 = 10;
const GROWTH_MAX: f64 = 1.05;

pub(crate) async fn run(gauge: &Gauge, seconds: u64) -> Outcome {
    let directory = tempfile::tempdir_in(".")?;
    let db = Netabase::<Shop>::start().data_dir(directory.path()).await?;
    db.put_records((0..RECORDS).map(order)).await?;
    db.put_records((0..RECORDS).map(note)).await?;

    let mut peaks = Vec::new();
    for part in 0..PARTS {
        let end = Instant::now() + Duration::from_secs(seconds) / PARTS;
        let caller = |caller| tokio::spawn(call(db.clone(), mix(u64::from(part) * CALLERS + caller), end));
        let mut turns = 0;
        for caller in Vec::from_iter((0..CALLERS).map(caller)) {
            turns += caller.await??;
        }
        let peak_mib = gauge.take_peak_mib();
        println!("part {part}: {turns} turns, at most {peak_mib:.0} MiB");
        peaks.push(peak_mib);
    }
    db.shutdown().await?;

    let (first, second) = peaks.split_at(peaks.len() / 2);
    let [first, second] = [first, second].map(|half| half.iter().copied().fold(0.0, f64::max));
    println!("the peaks of the halves: {first:.1} and {second:.1} MiB");
    if second > first * GROWTH_MAX { Err("the memory still grows".into()) } else { Ok(()) }
}

async fn call(db: Netabase<Shop>, mut random: u64, end: Instant) -> netabase::Result<u64> {
    let mut turns = 0;
    while Instant::now() < end {
        random = mix(random);
        db.put_record(Order { score: random, ..order(random % RECORDS) }).await?;
        db.query(Order::by_customer(random % CUSTOMERS)).await?;
        db.put_record(note(random % RECORDS)).await?;
        tokio::time::sleep(PAUSE).await;
        turns += 1;
    }
    Ok(turns)
}
