//! Wakes the requests that wait for a write to one of their scopes, and no others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::ScopeId;
use crate::sync::lock;

#[derive(Debug, Default)]
pub(in crate::eventual) struct Waiters {
    /// By each scope, and the number of the waiter.
    waiting: Mutex<BTreeMap<(ScopeId, u64), Arc<Notify>>>,
    next_number: AtomicU64,
}

/// Waits for some scopes until it is dropped.
pub(super) struct Waiter<'w> {
    waiters: &'w Waiters,
    places: Vec<(ScopeId, u64)>,
    changed: Arc<Notify>,
}

impl Waiters {
    pub(super) fn wait_for(&self, scopes: impl Iterator<Item = ScopeId>) -> Waiter<'_> {
        let (changed, number) = (Arc::new(Notify::new()), self.next_number.fetch_add(1, Ordering::Relaxed));
        let places: Vec<_> = scopes.map(|scope| (scope, number)).collect();
        lock(&self.waiting).extend(places.iter().map(|place| (*place, Arc::clone(&changed))));
        Waiter { waiters: self, places, changed }
    }

    pub(in crate::eventual) fn wake(&self, scope: ScopeId) {
        lock(&self.waiting).range((scope, 0)..=(scope, u64::MAX)).for_each(|(_, changed)| changed.notify_one());
    }
}

impl Waiter<'_> {
    /// Resolves if a scope has changed since the last call.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.waiters.waiting);
        self.places.iter().for_each(|place| drop(waiting.remove(place)));
    }
}
