//! Counts what each client or user has in progress.

use std::cell::RefCell;
use std::hash::Hash;
use std::rc::Rc;

use crate::cluster::client_message::ServerError;
use crate::collections::HashMap;

pub(super) struct Quota<K> {
    max: usize,
    used: Rc<RefCell<HashMap<K, usize>>>,
}

/// Counts until it is dropped.
pub(super) struct InProgress<K: Eq + Hash> {
    used: Rc<RefCell<HashMap<K, usize>>>,
    holder: K,
    amount: usize,
}

impl<K: Copy + Eq + Hash> Quota<K> {
    pub(super) fn new(max: usize) -> Self {
        Quota { max, used: Rc::default() }
    }

    pub(super) fn take(&self, holder: K, amount: usize) -> Result<InProgress<K>, ServerError> {
        let mut used = self.used.borrow_mut();
        let sum = used.get(&holder).map_or(amount, |used| used.saturating_add(amount));
        if sum > self.max {
            return Err(ServerError::Overloaded { limit: self.max as u64 });
        }
        used.insert(holder, sum);
        Ok(InProgress { used: Rc::clone(&self.used), holder, amount })
    }
}

impl<K: Eq + Hash> Drop for InProgress<K> {
    fn drop(&mut self) {
        let mut used = self.used.borrow_mut();
        match used.get_mut(&self.holder) {
            Some(sum) if *sum > self.amount => *sum -= self.amount,
            _ => drop(used.remove(&self.holder)),
        }
    }
}
