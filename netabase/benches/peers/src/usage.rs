//! The CPU time and the memory of processes, from `/proc`. Other systems than Linux do not have it.

use std::time::Duration;

/// On Linux, `/proc` counts CPU time in hundredths of a second.
const TICK: Duration = Duration::from_millis(10);

// The positions of fields in `/proc/PID/stat`, after the name of the program. The system time follows each user time.
const PARENT_FIELD: usize = 1;
const USER_TIME_FIELD: usize = 11;
const ENDED_CHILDREN_USER_TIME_FIELD: usize = 13;

/// Returns the CPU time of a process since its start, including threads that have ended.
pub(crate) fn cpu_time(process: u32) -> Option<Duration> {
    user_and_system_time(process, USER_TIME_FIELD)
}

/// Returns the CPU time of a server and of its children, also those that have ended. Each child must have one thread, as those
/// of PostgreSQL have.
pub(crate) fn server_cpu_time(server: u32) -> Option<Duration> {
    // Whole ticks would be too coarse for hundreds of children that each run for a short time.
    let running: Duration = children(server).into_iter().filter_map(|child| run_time(&child.to_string()).ok()).sum();
    let ended = user_and_system_time(server, ENDED_CHILDREN_USER_TIME_FIELD)?;
    Some(cpu_time(server)? + running + ended)
}

fn user_and_system_time(process: u32, user_field: usize) -> Option<Duration> {
    Some(TICK * (stat_field(process, user_field)? + stat_field(process, user_field + 1)?))
}

fn stat_field(process: u32, position: usize) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The name of the program is in brackets and may contain spaces.
    stat.rsplit_once(')')?.1.split_whitespace().nth(position)?.parse().ok()
}

fn children(parent: u32) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    processes.filter(|process| stat_field(*process, PARENT_FIELD) == Some(parent)).collect()
}

/// Returns the CPU time of this process.
pub(crate) fn own_cpu_time() -> crate::Result<Duration> {
    Ok(cpu_time(std::process::id()).ok_or("`/proc` has no CPU time of this process: use Linux")?)
}

/// Returns the CPU time of this thread. Do not await between two readings: a task can move to another thread.
pub(crate) fn thread_cpu_time() -> crate::Result<Duration> {
    run_time("thread-self")
}

/// Returns the CPU time of the thread with this name in `/proc`.
fn run_time(thread: &str) -> crate::Result<Duration> {
    let counters = std::fs::read_to_string(format!("/proc/{thread}/schedstat"))?;
    let nanos = counters.split_whitespace().next().ok_or("the kernel counts no CPU time of threads")?;
    Ok(Duration::from_nanos(nanos.parse()?))
}

/// Returns the most memory that a process has used since its start or since the last `reset_memory_peak`, in bytes. That
/// includes the parts of files that it has mapped.
pub(crate) fn memory_peak(process: u32) -> Option<u64> {
    memory_field(process, "status", "VmHWM:")
}

/// Returns the memory of a server and of its children, in bytes.
///
/// Their peaks would count the shared memory once for each child. So a server with children has the sum of their current
/// proportional set sizes, which divide each page among the processes that map it.
pub(crate) fn server_memory(server: u32) -> Option<u64> {
    let children = children(server);
    if children.is_empty() {
        return memory_peak(server);
    }

    let share = |process| memory_field(process, "smaps_rollup", "Pss:");
    Some(share(server)? + children.into_iter().filter_map(share).sum::<u64>())
}

fn memory_field(process: u32, file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/{file}")).ok()?;
    let kibibytes = text.lines().find_map(|line| line.strip_prefix(name)?.trim().strip_suffix("kB"))?;
    Some(kibibytes.trim().parse::<u64>().ok()? << 10)
}

pub(crate) fn reset_memory_peak(process: u32) {
    // If this fails, the peak includes earlier measurements.
    let _ = std::fs::write(format!("/proc/{process}/clear_refs"), "5");
}

/// Returns the bytes that this process has written. `write_bytes` would count a whole large page of the cache for each
/// small write, although the disk gets only the changed blocks.
pub(crate) fn written_bytes() -> crate::Result<u64> {
    let counters = std::fs::read_to_string("/proc/self/io")?;
    Ok(counters.lines().find_map(|line| line.strip_prefix("wchar: ")).ok_or("the kernel counts no writes")?.parse()?)
}
