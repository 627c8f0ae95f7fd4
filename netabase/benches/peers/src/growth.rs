//! Measures one node of Netabase while its data grows: the rate of a bulk load, disk, memory, and a restart after SIGKILL.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::load::{Store, mix};
use crate::plan::Plan;
use crate::process::Worker;
use crate::report::median_of;
use crate::systems::netabase::SingleNode;
use crate::worker::{Request, Role};
use crate::{Result, usage};

/// A record has a key of 8 bytes, and a value that cannot be compressed.
const RECORD_BYTES: usize = 100;
/// The number of records that one call loads.
const STEP_RECORDS: u64 = 100_000;

/// The load to measure.
#[derive(Clone, Copy, Default)]
pub(crate) struct Growth {
    pub(crate) records: u64,
    /// Whether the keys are random. Otherwise they ascend.
    pub(crate) random: bool,
    pub(crate) fjall: bool,
}

/// The names of the values that `measure` returns.
const COLUMNS: [&str; 6] =
    ["first 100,000 /s", "last tenth /s", "all /s", "disk, % of data", "memory, MiB", "restart, ms"];

pub(crate) async fn run(plan: &Plan) -> Result<()> {
    let print = |name: &str, values: [f64; COLUMNS.len()]| {
        println!("{name:<8}{}", values.map(|value| format!("{value:>18.0}")).concat());
    };
    println!("{:<8}{}", "", COLUMNS.map(|name| format!("{name:>18}")).concat());
    let mut turns = Vec::new();
    for turn in 1..=plan.turns {
        let values = measure(plan.growth, plan.new_directory()?.path()).await?;
        print(&format!("turn {turn}"), values);
        turns.push(values);
    }
    let median = |column: usize| median_of(turns.iter().map(|turn| turn[column]).collect()).unwrap_or_default();
    print("median", std::array::from_fn(median));
    Ok(())
}

async fn measure(Growth { records, random, fjall }: Growth, directory: &Path) -> Result<[f64; COLUMNS.len()]> {
    let role = Role::NetabaseSingleNode(SingleNode { data_dir: directory.to_owned(), fjall });
    let mut node = Worker::start(&role)?;
    node.wait_until_started().await?;
    let mut steps = Vec::new();
    for first in (0..records).step_by(STEP_RECORDS as usize) {
        let began = Instant::now();
        node.ask(&Request::Grow { first, random }).await?;
        steps.push(began.elapsed());
    }
    let memory = usage::memory_peak(node.process.id()).unwrap_or_default();
    // Kills the node while the last records are only in its log.
    drop(node);
    let disk = disk_bytes(directory)?;
    let began = Instant::now();
    let mut node = Worker::start(&role)?;
    node.wait_until_started().await?;
    let restart = began.elapsed();

    let loaded = |steps: &[Duration]| steps.len() as f64 * STEP_RECORDS as f64;
    let rate = |steps: &[Duration]| loaded(steps) / steps.iter().sum::<Duration>().as_secs_f64();
    Ok([
        rate(&steps[..1]),
        rate(&steps[steps.len() * 9 / 10..]),
        rate(&steps),
        100.0 * disk as f64 / (loaded(&steps) * RECORD_BYTES as f64),
        (memory >> 20) as f64,
        restart.as_secs_f64() * 1e3,
    ])
}

/// Stores the records of one step. Runs in the process of the node.
pub(crate) async fn load_step(store: &impl Store, first: u64, random: bool) -> Result<()> {
    let record = |number: u64| {
        let value = (number << 4..).flat_map(|part| mix(part).to_be_bytes()).take(RECORD_BYTES - 8).collect();
        (if random { mix(number) } else { number }, value)
    };
    store.put_all((first..first + STEP_RECORDS).map(record).collect()).await
}

/// Returns the space that a file or a directory takes. The parts of a file that were never written take none.
pub(crate) fn disk_bytes(path: &Path) -> Result<u64> {
    if path.is_dir() {
        path.read_dir()?.map(|entry| disk_bytes(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.blocks() * 512)
    }
}
