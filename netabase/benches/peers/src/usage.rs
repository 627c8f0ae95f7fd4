//! The CPU time and the memory of processes, from `/proc`. Other systems than Linux do not have it.

use std::time::Duration;

/// On Linux, `/proc` counts CPU time in hundredths of a second.
const TICK: Duration = Duration::from_millis(10);

/// Returns the CPU time of a process since its start, including threads that have ended.
pub(crate) fn cpu_time(process: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The name of the program is in brackets and may contain spaces. The user and the system time are the 12th and the
    // 13th field after it.
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut ticks = || times.next()?.parse::<u32>().ok();
    Some(TICK * (ticks()? + ticks()?))
}

/// Returns the CPU time of this process.
pub(crate) fn own_cpu_time() -> crate::Result<Duration> {
    Ok(cpu_time(std::process::id()).ok_or("`/proc` has no CPU time of this process: use Linux")?)
}

/// Returns the CPU time of this thread. Do not await between two readings: a task can move to another thread.
pub(crate) fn thread_cpu_time() -> crate::Result<Duration> {
    let counters = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = counters.split_whitespace().next().ok_or("the kernel counts no CPU time of threads")?;
    Ok(Duration::from_nanos(nanos.parse()?))
}

/// Returns the most memory that a process has used since its start or since the last `reset_memory_peak`, in bytes. That
/// includes the parts of files that it has mapped.
pub(crate) fn memory_peak(process: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix("kB"))?;
    Some(peak.trim().parse::<u64>().ok()? << 10)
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
