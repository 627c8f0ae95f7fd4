//! Measures what a keystroke costs as a text grows, next to yrs, and what a write costs after many starts.
//!
//! Run it on Linux with `cargo run --release --manifest-path netabase/benches/typing/Cargo.toml -- [KEYSTROKES [STARTS]]`.
//! The files are in `TMPDIR`. The CPU time is that of the whole process, so it includes both devices and the kernel.

mod session;
mod starts;
mod typing;

use std::time::Duration;

use netabase::prelude::*;
use netabase::{Counter, Set, Text};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
    #[netabase(merge)]
    opened: Counter,
    #[netabase(merge)]
    tags: Set<u64>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let argument = |position, default| std::env::args().nth(position).map_or(Ok(default), |word| word.parse());
    let keystrokes = argument(1, 2_000)?;
    let starts = argument(2, 1_000)?;

    let directory = tempfile::tempdir()?;
    typing::compare(directory.path(), keystrokes).await?;
    starts::compare(directory.path(), starts as u64).await
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("the CPU time is not negative")
}

fn micros(time: Duration, count: usize) -> f64 {
    time.as_secs_f64() * 1e6 / count as f64
}
