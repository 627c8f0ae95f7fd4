//! The system clock: for timestamps in logs, and for the expiry of invites and records.
//!
//! Clocks differ between machines and may be set back, so nothing else may depend on them.
//! So `netabase/clippy.toml` bans reading the clock, and each function that does states its reason.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[cfg(feature = "testing")]
use crate::simulated::{Host, World};

/// Seconds that tests add to the clock of this process.
static SKEW_S: AtomicI64 = AtomicI64::new(0);

#[cfg(feature = "testing")]
thread_local! {
    /// Seconds that tests add to the clock of one thread. Other threads are not affected.
    static THREAD_SKEW_S: std::cell::Cell<i64> = const { std::cell::Cell::new(0) };
}

/// Returns the time of the system clock.
pub fn now() -> SystemTime {
    let skew_s = SKEW_S.load(Ordering::Relaxed);
    #[cfg(feature = "testing")]
    let skew_s = skew_s + THREAD_SKEW_S.get();
    #[cfg(feature = "testing")]
    let skew_s = skew_s.saturating_add(Host::skew_s());
    skewed(system_time(), skew_s)
}

#[cfg(not(target_family = "wasm"))]
#[expect(clippy::disallowed_methods, reason = "this module provides the clock")]
fn system_time() -> SystemTime {
    #[cfg(feature = "testing")]
    if let Some(world) = World::current() {
        return world.now();
    }
    SystemTime::now()
}

/// The standard library has no clock for web pages.
#[cfg(target_family = "wasm")]
fn system_time() -> SystemTime {
    use web_time::web::SystemTimeExt as _;
    web_time::SystemTime::now().to_std()
}

/// Returns the time in milliseconds since 1970, or 0 if the clock is before that.
#[expect(clippy::disallowed_methods, reason = "this module provides the clock")]
pub fn now_ms() -> u64 {
    u64::try_from(now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

fn skewed(time: SystemTime, seconds: i64) -> SystemTime {
    let skew = Duration::from_secs(seconds.unsigned_abs());
    let moved = if seconds < 0 { time.checked_sub(skew) } else { time.checked_add(skew) };
    moved.unwrap_or(time)
}

/// Shifts the clock by this many seconds, for all nodes in this process.
///
/// Invites and records expire by this clock. For replicated records, it counts only as far as a majority of the voters'
/// clocks agree.
#[cfg(feature = "testing")]
pub fn skew_clock(seconds: i64) {
    SKEW_S.store(seconds, Ordering::Relaxed);
}

/// Shifts the clock for this thread only: for a handle that a test uses on this thread, but not for its node.
#[cfg(feature = "testing")]
pub fn skew_thread_clock(seconds: i64) {
    THREAD_SKEW_S.set(seconds);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test sets times relative to the clock")]
    fn a_skewed_clock_is_shifted_by_the_given_seconds() {
        let (day, time) = (Duration::from_secs(86_400), SystemTime::now());
        assert_eq!(skewed(time, 0), time);
        assert_eq!(skewed(time, 86_400), time + day);
        assert_eq!(skewed(time, -86_400), time - day);
        assert_eq!(skewed(time, i64::MAX), time, "a time that cannot be represented is ignored");
    }
}
