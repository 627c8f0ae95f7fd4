//! Measures what a continuous backup costs: the speed of puts next to a node without one, and the uploads of a quiet day.
//!
//! Records have 100 bytes and random keys. Both nodes take turns, and the table has the medians. Run it with `cargo bench -p netabase
//! --features testing,s3 --bench continuous_backup -- [PLACE]`. The default place is a temporary folder.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::testing::{Bucket, Cluster, Simulation};
use netabase::{Result, Tuning};
use serde::{Deserialize, Serialize};

const TURNS: usize = 7;
/// Longer than the delay of an increment.
const PUT_TIME: Duration = Duration::from_secs(10);
const CALLERS: [u64; 2] = [1, 64];
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);
const DAY_BYTES: u64 = 100_000_000;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Entry {
    #[netabase(key)]
    id: u64,
    text: String,
}

fn entry(number: u64, bytes: usize) -> Entry {
    Entry { id: number.wrapping_mul(0x9e37_79b9_7f4a_7c15), text: format!("{number:0bytes$}") }
}

async fn puts_per_second(callers: u64, place: Option<String>) -> Result<f64> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut start = Netabase::<Entry>::start().data_dir(directory.path());
    if let Some(place) = place {
        start = start.backups(place, DAY, 2).continuous_backup();
    }
    let db = start.await?;

    let began = Instant::now();
    let call = async |caller: u64| -> Result<u64> {
        let mut puts = 0;
        while began.elapsed() < PUT_TIME {
            db.put_record(entry(puts * callers + caller, 90)).await?;
            puts += 1;
        }
        Ok(puts)
    };
    let puts: u64 = try_join_all((0..callers).map(call)).await?.into_iter().sum();
    let speed = puts as f64 / began.elapsed().as_secs_f64();

    let backups = db.status().await?.backups;
    assert_eq!(backups.and_then(|status| status.failure), None);
    db.shutdown().await?;
    Ok(speed)
}

async fn compare_puts(place: &str) -> Result<()> {
    println!("{:12}{:>12}{:>12}{:>8}", "callers", "without/s", "with/s", "ratio");
    for callers in CALLERS {
        let mut speeds = [Vec::new(), Vec::new()];
        for turn in 0..TURNS {
            for has_backup in [turn % 2 == 0, turn % 2 == 1] {
                let place = has_backup.then(|| format!("{place}/{callers}-{turn}"));
                speeds[usize::from(has_backup)].push(puts_per_second(callers, place).await?);
            }
        }
        let [without, with] = speeds.map(|mut speeds| {
            speeds.sort_by(f64::total_cmp);
            speeds[TURNS / 2]
        });
        println!("{callers:<12}{without:12.0}{with:12.0}{:8.2}", with / without);
    }
    Ok(())
}

/// Runs on virtual time. The measured day begins after the load, and has one scheduled backup.
async fn quiet_day() -> Result<()> {
    let bucket = Bucket::new(0);
    // Without a history, a full backup has about the size of the records.
    let tuning = Tuning::default().history_bytes_max(0).heartbeat(MINUTE / 60, MINUTE / 12);
    let cluster = Cluster::<Entry>::start(1).tuning(tuning).continuous_backups(bucket.place(), DAY, 2).await?;
    let db = cluster.node(0);
    db.put_records((0..DAY_BYTES / 1_000).map(|number| entry(number, 1_000))).await?;
    tokio::time::sleep(10 * MINUTE).await;

    let bytes_before = bucket.uploaded_bytes();
    let requests_before = bucket.requests();
    for minute in 0..DAY.as_secs() / 60 {
        db.put_record(entry(minute, 90)).await?;
        tokio::time::sleep(MINUTE).await;
    }
    let bytes = bucket.uploaded_bytes() - bytes_before;
    println!(
        "a day with 100 MB and a put per minute: {:.1} MB in {} requests, 1/{:.1} of 24 times 100 MB",
        bytes as f64 / 1e6,
        bucket.requests() - requests_before,
        (24 * DAY_BYTES) as f64 / bytes as f64
    );
    Ok(())
}

fn main() -> Result<()> {
    Simulation::of_seed(0).time_limit(2 * DAY).run(async |_| quiet_day().await);

    let folder = tempfile::tempdir().expect("a temporary directory");
    let place = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let place = place.unwrap_or_else(|| folder.path().display().to_string());
    tokio::runtime::Runtime::new().expect("a runtime").block_on(compare_puts(&place))
}
