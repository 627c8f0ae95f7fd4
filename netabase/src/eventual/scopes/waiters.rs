//! Wakes the requests that wait for a write to one of their scopes, and no others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::Notify;

use super::ScopeId;
use crate::sync::lock;

#[derive(Debug, Default)]
pub(in crate::eventual) struct Waiters(Mutex<BTreeMap<ScopeId, Vec<Weak<Notify>>>>);

/// Waits for some scopes until it is dropped.
pub(super) struct Waiter<'w> {
    waiters: &'w Waiters,
    scopes: Vec<ScopeId>,
    changed: Arc<Notify>,
}

impl Waiters {
    pub(super) fn wait_for(&self, scopes: Vec<ScopeId>) -> Waiter<'_> {
        let (changed, mut waiting) = (Arc::new(Notify::new()), lock(&self.0));
        scopes.iter().for_each(|scope| waiting.entry(*scope).or_default().push(Arc::downgrade(&changed)));
        Waiter { waiters: self, scopes, changed }
    }

    pub(in crate::eventual) fn wake(&self, scope: ScopeId) {
        lock(&self.0).get(&scope).into_iter().flatten().filter_map(Weak::upgrade).for_each(|it| it.notify_one());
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
        let mut waiting = lock(&self.waiters.0);
        for scope in &self.scopes {
            let others = waiting.entry(*scope).or_default();
            others.retain(|other| other.as_ptr() != Arc::as_ptr(&self.changed));
            if others.is_empty() {
                waiting.remove(scope);
            }
        }
    }
}
