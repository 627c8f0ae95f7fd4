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
