//! Counts the allocations of all threads of this process.

use std::alloc::System;
use std::fs::File;
use std::io::{Read, Seek};
use std::time::{Duration, Instant};

use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

use crate::Outcome;
use crate::operations::Workload;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The number of calls that [`undisturbed`] counts one by one.
const SINGLE_CALLS: u64 = 200;
/// Only a thread that never sleeps reaches this timeout.
const SLEEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A reallocation counts as one allocation, and with the bytes that it adds.
#[derive(Clone, Copy)]
pub(crate) struct Allocated {
    pub(crate) allocations: usize,
    pub(crate) bytes: usize,
}

impl Allocated {
    fn since(start: &Region<'_, System>) -> Self {
        let change = start.change();
        Allocated { allocations: change.allocations + change.reallocations, bytes: change.bytes_allocated }
    }

    pub(crate) fn min_of_each(self, other: Self) -> Self {
        Allocated { allocations: self.allocations.min(other.allocations), bytes: self.bytes.min(other.bytes) }
    }
}

/// Returns the sum over all calls of the workload, with the timers and flushes of that time.
pub(crate) async fn total(workload: &Workload) -> Outcome<Allocated> {
    let start = Region::new(ALLOCATOR);
    workload.run().await?;
    Ok(Allocated::since(&start))
}

/// Returns the counts of a single call during which no timer or flush runs, and no buffer grows.
pub(crate) async fn undisturbed(workload: &Workload) -> Outcome<Allocated> {
    let mut allocations = Vec::new();
    let mut bytes = Vec::new();

    for number in 0..SINGLE_CALLS {
        let threads = OtherThreads::open();
        threads.wait_until_asleep()?;

        let start = Region::new(ALLOCATOR);
        workload.call(number).await?;
        // A node continues to work after it has answered. Without this wait, the scheduler would decide how much of
        // that counts.
        threads.wait_until_asleep()?;

        let allocated = Allocated::since(&start);
        allocations.push(allocated.allocations);
        bytes.push(allocated.bytes);
    }
    Ok(Allocated { allocations: lower_quartile(allocations), bytes: lower_quartile(bytes) })
}

/// The median does not repeat, since about half of the puts grow a buffer or meet a timer. Neither does the minimum,
/// since in some runs a few puts save one allocation.
fn lower_quartile(mut counts: Vec<usize>) -> usize {
    counts.sort_unstable();
    counts[counts.len() / 4]
}

/// The `stat` files of all threads but the main one, which makes the calls. They stay open, since opening them
/// allocates.
struct OtherThreads {
    stat_files: Vec<File>,
}

impl OtherThreads {
    /// Finds no threads on a system without `/proc`. A count then lacks some of the work after the answer.
    fn open() -> Self {
        let main_thread = std::process::id().to_string();
        let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        let others = threads.filter(|thread| thread.file_name() != *main_thread);

        // A thread may have ended since the listing.
        let stat_files = others.filter_map(|thread| File::open(thread.path().join("stat")).ok()).collect();
        OtherThreads { stat_files }
    }

    fn wait_until_asleep(&self) -> Outcome {
        let deadline = Instant::now() + SLEEP_TIMEOUT;

        // One pass is not enough: a thread can wake another one that the pass has already read, and then fall asleep.
        while self.is_any_busy() || self.is_any_busy() {
            if Instant::now() > deadline {
                return Err(format!("a thread was busy for {SLEEP_TIMEOUT:?}: look for a loop that never waits").into());
            }
            std::thread::yield_now();
        }
        Ok(())
    }

    fn is_any_busy(&self) -> bool {
        self.stat_files.iter().any(is_busy)
    }
}

/// Returns whether the thread runs, waits for a core or waits for the disk. Its file begins like `4711 (name) R`.
fn is_busy(mut stat_file: &File) -> bool {
    let mut start = [0; 64];
    let Ok(length) = stat_file.rewind().and_then(|()| stat_file.read(&mut start)) else {
        // The thread has ended.
        return false;
    };

    start[..length].windows(3).any(|bytes| bytes == b") R" || bytes == b") D")
}
