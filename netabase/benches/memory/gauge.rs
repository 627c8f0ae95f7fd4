//! Samples the memory of this process. Linux keeps a peak only of the sum with the mapped files.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::Outcome;

const INTERVAL: Duration = Duration::from_millis(2);

pub(crate) struct Gauge(Arc<AtomicUsize>);

impl Gauge {
    #[expect(clippy::disallowed_methods, reason = "takes samples")]
    pub(crate) fn start() -> Outcome<Gauge> {
        let peak_kib = Arc::new(AtomicUsize::new(used_kib().ok_or("this benchmark needs `/proc` of Linux")?));
        let sampled = Arc::clone(&peak_kib);
        std::thread::spawn(move || {
            while let Some(kib) = used_kib() {
                sampled.fetch_max(kib, Relaxed);
                std::thread::sleep(INTERVAL);
            }
        });
        Ok(Gauge(peak_kib))
    }

    /// Returns the peak since the last call.
    pub(crate) fn take_peak_mib(&self) -> f64 {
        self.0.swap(used_kib().unwrap_or(0), Relaxed) as f64 / 1_024.0
    }
}

fn used_kib() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"))?.trim().parse().ok()
}
