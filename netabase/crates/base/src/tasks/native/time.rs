//! The timers of tokio, on real time also if the caller has no runtime or has paused its clock.
//!
//! Code that runs on the thread of a caller must use [`now`]. `Instant::now` and `Instant::elapsed` read the paused clock.

use std::time::Duration;

pub use tokio::time::{Instant, Sleep};
use tokio::time::{Interval, Timeout};

use super::fallback::{enter_if_needed, is_time_simulated};

/// Returns the time on the clock of these timers.
pub fn now() -> Instant {
    if is_time_simulated() { Instant::now() } else { std::time::Instant::now().into() }
}

/// Returns the time on a clock that also advances while the machine is suspended. Never compare it with [`now`].
pub fn now_counting_suspends() -> Instant {
    #[cfg(all(feature = "native", any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
    if !is_time_simulated() {
        static ORIGIN: std::sync::LazyLock<(Instant, Duration)> = std::sync::LazyLock::new(|| (now(), since_boot()));
        let (instant, since_boot_then) = *ORIGIN;
        return instant + since_boot().saturating_sub(since_boot_then);
    }
    // On Windows, this clock counts suspends.
    now()
}

#[cfg(all(feature = "native", any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn since_boot() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_vendor = "apple")]
    const CLOCK: ClockId = ClockId::Monotonic;
    #[cfg(not(target_vendor = "apple"))]
    const CLOCK: ClockId = ClockId::Boottime;

    Duration::try_from(clock_gettime(CLOCK)).unwrap_or_default()
}

/// The longest time for which [`tick`] keeps its value. A kernel has at least 100 ticks per second.
pub const TICK_MAX: Duration = Duration::from_millis(50);

/// Returns a number that changes within [`TICK_MAX`], and during a suspend. It takes a fraction of the time of [`now`].
///
/// Compare it only for equality, since it follows the wall clock. `None` if the system has no such clock, or in a simulation.
pub fn tick() -> Option<u64> {
    #[cfg(all(feature = "native", any(target_os = "linux", target_os = "android")))]
    if !is_time_simulated() {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::RealtimeCoarse);
        return Some((time.tv_sec as u64) << 30 | time.tv_nsec as u64);
    }
    None
}

pub fn sleep(duration: Duration) -> Sleep {
    let _runtime = enter_if_needed();
    tokio::time::sleep(duration)
}

pub fn sleep_until(deadline: Instant) -> Sleep {
    let _runtime = enter_if_needed();
    tokio::time::sleep_until(deadline)
}

pub fn timeout<F: IntoFuture>(duration: Duration, future: F) -> Timeout<F::IntoFuture> {
    let _runtime = enter_if_needed();
    tokio::time::timeout(duration, future)
}

pub fn timeout_at<F: IntoFuture>(deadline: Instant, future: F) -> Timeout<F::IntoFuture> {
    let _runtime = enter_if_needed();
    tokio::time::timeout_at(deadline, future)
}

pub fn interval(period: Duration) -> Interval {
    let _runtime = enter_if_needed();
    tokio::time::interval(period)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_clock_that_counts_suspends_advances() {
        const PAUSE: Duration = Duration::from_millis(20);

        let before = now_counting_suspends();
        sleep(PAUSE).await;
        assert!(now_counting_suspends() >= before + PAUSE);
    }

    #[tokio::test]
    async fn a_tick_ends_in_time() {
        let before = tick();
        sleep(TICK_MAX).await;
        assert!(before.is_none() || tick() != before);
    }
}
