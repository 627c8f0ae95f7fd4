//! The timers of the browser, with the names and the behaviour of `tokio::time`.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use futures_timer::Delay;
pub use web_time::Instant;

/// Resolves at a certain time.
pub type Sleep = Delay;

/// The time has passed before the future was ready.
#[derive(Debug)]
pub struct Elapsed;

pub fn now() -> Instant {
    Instant::now()
}

pub fn sleep(duration: Duration) -> Sleep {
    Delay::new(duration)
}

pub fn sleep_until(deadline: Instant) -> Sleep {
    sleep(deadline.saturating_duration_since(Instant::now()))
}

pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    match select(pin!(future), sleep(duration)).await {
        Either::Left((output, _)) => Ok(output),
        Either::Right(_) => Err(Elapsed),
    }
}

pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    timeout(deadline.saturating_duration_since(Instant::now()), future).await
}

/// Ticks at once, and then once per period.
pub struct Interval {
    next: Instant,
    period: Duration,
}

pub fn interval(period: Duration) -> Interval {
    Interval { next: Instant::now(), period }
}

impl Interval {
    /// Waits for the next tick, and returns the time for which it was due. A tick is not lost if this future is dropped.
    pub async fn tick(&mut self) -> Instant {
        let due = self.next;
        if due > Instant::now() {
            sleep_until(due).await;
        }
        // A page in the background gets its timers late. Missed ticks are skipped.
        self.next = due.max(Instant::now()) + self.period;
        due
    }
}
