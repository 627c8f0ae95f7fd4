//! Lets the reads that a closure awaits together share one round trip.
//!
//! Reads still end one after the other. The first one also fetches the answers of those that wait behind it.
//!
//! Invariant: a read sees all writes from before its turn. It discards an early answer if one of them may have changed it. Otherwise
//! one of two concurrent updates of a record would be lost.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;

use super::KeptWrite;
use crate::cluster::client_message::PAGE_BYTES;
use crate::command::RecordKey;
use crate::read::Part;
use crate::schema::{Plan, RecordId};
use crate::sync::lock;

/// The most queries that accompany a read.
const QUERIES_MAX: usize = 32;
/// How much a key takes in a request, in addition to its bytes.
const KEY_OVERHEAD_BYTES: usize = 16;

pub(super) enum Wanted {
    Values { record: RecordId, keys: Vec<Bytes> },
    Page(Box<Plan>),
}

pub(super) enum Found {
    /// Those of the first keys, at least one.
    Values(Vec<Option<Bytes>>),
    Page(Part<Bytes>),
}

pub(super) struct WaitingRead {
    pub(super) wanted: Wanted,
    answer: Mutex<Option<EarlyAnswer>>,
}

struct EarlyAnswer {
    found: Found,
    /// How many writes of the run it has seen.
    writes: usize,
}

/// The reads that no request has asked for yet.
#[derive(Default)]
pub(super) struct WaitingReads(Mutex<VecDeque<Weak<WaitingRead>>>);

/// The reads of one request: a page, or any number of values.
pub(super) struct Bundle(Vec<Arc<WaitingRead>>);

impl WaitingReads {
    pub(super) fn add(&self, wanted: Wanted) -> Arc<WaitingRead> {
        let read = Arc::new(WaitingRead { wanted, answer: Mutex::default() });
        lock(&self.0).push_back(Arc::downgrade(&read));
        read
    }

    /// Adds waiting reads to a bundle, and returns further bundles, with at most one request for all values.
    pub(super) fn accompany(&self, first: &mut Bundle) -> Vec<Bundle> {
        let mut values = Vec::new();
        let mut key_bytes = 0;
        let mut bundles = Vec::new();
        while key_bytes < PAGE_BYTES && bundles.len() < QUERIES_MAX {
            let Some(next) = lock(&self.0).pop_front() else { break };
            let Some(read) = next.upgrade().filter(|read| !Arc::ptr_eq(read, &first.0[0])) else { continue };
            if let Wanted::Values { keys, .. } = &read.wanted {
                key_bytes += keys.iter().map(|key| KEY_OVERHEAD_BYTES + key.len()).sum::<usize>();
                values.push(read);
            } else {
                bundles.push(Bundle::of(&read));
            }
        }

        if matches!(first.wanted(), Wanted::Values { .. }) {
            first.0.append(&mut values);
        } else if !values.is_empty() {
            bundles.insert(0, Bundle(values));
        }
        bundles
    }
}

impl WaitingRead {
    /// Returns its answer, if that is still right after these writes of the run.
    pub(super) fn take_answer(&self, writes: &[KeptWrite]) -> Option<Found> {
        let answer = lock(&self.answer).take()?;
        let is_outdated = writes.iter().skip(answer.writes).any(|write| self.may_depend_on(write));
        (!is_outdated).then_some(answer.found)
    }

    fn may_depend_on(&self, KeptWrite { write, key, .. }: &KeptWrite) -> bool {
        // A removal may cascade to any type.
        if write.value().is_none() {
            return true;
        }
        match &self.wanted {
            Wanted::Values { record, keys } => {
                *record == write.record() && key.as_ref().is_none_or(|key| keys.contains(key))
            }
            // A condition or an order may follow a reference.
            Wanted::Page(plan) => {
                plan.record == write.record()
                    || !plan.conditions.is_empty()
                    || plan.order.is_some()
                    || !plan.then_by.is_empty()
            }
        }
    }
}

impl Bundle {
    pub(super) fn of(read: &Arc<WaitingRead>) -> Bundle {
        Bundle(vec![Arc::clone(read)])
    }

    /// Returns what its first read wants.
    pub(super) fn wanted(&self) -> &Wanted {
        &self.0[0].wanted
    }

    pub(super) fn keys(&self) -> Vec<RecordKey> {
        let mut all = Vec::new();
        for read in &self.0 {
            if let Wanted::Values { record, keys } = &read.wanted {
                all.extend(keys.iter().map(|key| (*record, key.clone())));
            }
        }
        all
    }

    /// Lets its reads accompany a later one.
    pub(super) fn postpone(self, waiting: &WaitingReads) {
        lock(&waiting.0).extend(self.0.iter().map(Arc::downgrade));
    }

    /// Gives each read its part of an answer that has seen this many writes. Those that it does not reach wait again.
    pub(super) fn distribute(self, found: Found, writes: usize, waiting: &WaitingReads) {
        let Found::Values(values) = found else {
            *lock(&self.0[0].answer) = Some(EarlyAnswer { found, writes });
            return;
        };

        let mut values = values.into_iter();
        for read in &self.0 {
            match &read.wanted {
                Wanted::Values { keys, .. } if values.len() > 0 => {
                    let found = Found::Values(values.by_ref().take(keys.len()).collect());
                    *lock(&read.answer) = Some(EarlyAnswer { found, writes });
                }
                _ => lock(&waiting.0).push_back(Arc::downgrade(read)),
            }
        }
    }
}
