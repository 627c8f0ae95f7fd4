//! Runs each kind of large work under a memory budget, and measures the peak of the anonymous resident memory of the process.
//!
//! One process does all the work of the first node, one kind after the other, so that each begins with full caches. The node that
//! receives has a process of its own, and so has the `Store`. The benchmark fails if a peak exceeds the budget. It needs Linux.
//!
//! ```sh
//! cargo bench -p netabase --features uuid --bench memory -- 192 1000000    # MiB, and records of each consistency
//! cargo bench -p netabase --features uuid --bench memory -- soak 1200      # seconds, with the default budget
//! ```

mod gauge;
mod records;
mod soak;
mod work;

use std::path::Path;

use self::gauge::Gauge;
use self::work::Work;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|argument| argument != "--bench"));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let gauge = Gauge::start()?;
    match arguments[..] {
        ["soak", seconds] => soak::run(&gauge, seconds.parse()?).await,
        ["child", mib, records, directory, ref task @ ..] => {
            Work::new(gauge, mib.parse()?, records.parse()?, Path::new(directory)).run_child(task).await
        }
        [mib, records] => run(gauge, mib.parse()?, records.parse()?).await,
        [] => run(gauge, 64, 200_000).await,
        _ => Err("pass a budget in MiB and a number of records, or `soak` and a number of seconds".into()),
    }
}

async fn run(gauge: Gauge, budget_mib: usize, records: u64) -> Outcome {
    // A temporary directory may be in memory.
    let directory = tempfile::tempdir_in(".")?;
    println!("{records} records with a budget of {budget_mib} MiB\n");
    println!("{:<36}{:>10}{:>10}", "", "peak, MiB", "seconds");
    Work::new(gauge, budget_mib, records, directory.path()).run().await
}
