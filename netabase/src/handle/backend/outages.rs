//! Tells a watch that its node is cut off from the majority, or stuck.

use std::fmt;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::sync::lock;

/// The mutex only makes the future `Sync`.
pub(super) struct Outages(Mutex<BoxFuture<'static, watch::Receiver<bool>>>);

impl Outages {
    pub(super) fn new(is_out: watch::Receiver<bool>) -> Self {
        Outages(Mutex::new(Box::pin(next_report(is_out))))
    }

    /// Is ready once for each report of an outage that still lasts.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut next = lock(&self.0);
        let is_out = ready!(next.as_mut().poll(cx));
        *next = Box::pin(next_report(is_out));
        Poll::Ready(())
    }
}

async fn next_report(mut is_out: watch::Receiver<bool>) -> watch::Receiver<bool> {
    while is_out.changed().await.is_ok() {
        if *is_out.borrow_and_update() {
            return is_out;
        }
    }
    // The node has stopped, which the watch reports itself.
    std::future::pending().await
}

impl fmt::Debug for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outages").finish_non_exhaustive()
    }
}
