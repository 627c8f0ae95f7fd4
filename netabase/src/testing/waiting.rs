//! Helpers for this crate's tests of nodes: virtual time, waits for a condition, and calls in the background.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::Simulation;

/// How long a test waits for a condition before it fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// Runs a test on virtual time.
#[track_caller]
pub(crate) fn simulated(test: impl AsyncFn()) {
    Simulation::seeds(1).run(async |_| {
        test().await;
        Ok::<(), Infallible>(())
    });
}

/// Polls until the condition holds.
pub(crate) async fn until(condition: impl FnMut() -> bool) {
    until_within(DEADLINE, condition).await;
}

pub(crate) async fn until_within(time: Duration, mut condition: impl FnMut() -> bool) {
    poll_for(time, async || condition().then_some(())).await.expect("the condition holds in time");
}

/// Polls until `look` returns a value. Returns `None` if the deadline passes first.
pub(crate) async fn until_some<T>(look: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    poll_for(DEADLINE, look).await
}

async fn poll_for<T>(time: Duration, mut look: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = look().await;
        if found.is_some() || start.elapsed() >= time {
            return found;
        }
        // The pauses grow, so that a wait of a minute has 700 checks instead of 60,000.
        sleep(PAUSE_MIN.max(start.elapsed() / 100)).await;
    }
}

/// A call that runs in its own task, on real or on virtual time. It continues if this is dropped.
pub(crate) struct Pending<T>(oneshot::Receiver<T>);

impl<T: Send + 'static> Pending<T> {
    pub(crate) fn spawn(call: impl Future<Output = T> + Send + 'static) -> Self {
        let (sender, result) = oneshot::channel();
        drop(super::spawn(async move { drop(sender.send(call.await)) }));
        Pending(result)
    }

    /// Returns whether the result is ready to be awaited.
    pub(crate) fn is_finished(&self) -> bool {
        !self.0.is_empty()
    }
}

impl<T> Future for Pending<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.0).poll(context).map(|result| result.expect("the call does not panic"))
    }
}
