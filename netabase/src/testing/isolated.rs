//! Runs tests of nodes alone in a process, which then can measure its memory, count panics, and change its clock.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::in_own_process;
use super::waiting::simulated;

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// Runs the calling test alone in a new process.
pub(crate) fn isolated<F: Future<Output = ()>>(test: impl FnOnce() -> F) {
    if in_own_process() {
        run(test());
    }
}

/// The same on virtual time. There, a panic of a node fails the test at once.
pub(crate) fn isolated_simulation(test: impl AsyncFn()) {
    if in_own_process() {
        simulated(test);
    }
}

fn run(test: impl Future<Output = ()>) {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        // Counts only panics in the threads of nodes. A panic in the test itself makes it fail anyway.
        if std::thread::current().name().is_some_and(|name| name.starts_with("netabase-")) {
            PANICS.fetch_add(1, Ordering::Relaxed);
        }
        before(info);
    }));
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let _ = tracing_subscriber::fmt().with_writer(std::io::stderr).with_env_filter(filter).try_init();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("the system can start threads").block_on(test);
}

/// Returns how many threads of nodes panicked.
pub(crate) fn panics() -> usize {
    PANICS.load(Ordering::Relaxed)
}

/// Returns the resident memory of this process in bytes, or 0 if the operating system does not report it.
pub(crate) fn resident_bytes() -> usize {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else { return 0 };
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.trim().parse().ok());
    kib.map_or(0, |kib: usize| kib << 10)
}
