//! Lets a write rule mean the same for many records as for one: there must be an order in which the user could remove them one by one.
//!
//! The search goes backwards. It begins without the records, and puts back each one that the rule would allow to go last.
//!
//! | The rule | Removing Ada and Bob |
//! | --- | --- |
//! | the last admin stays | neither can go last, so it is refused |
//! | members remove members, and Ada calls | Ada can go last, and Bob before her |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::access::Access;
use super::write_rule::RuleRecords;
use crate::error::{Error, Result};
use crate::machine::{Affected, Effect, OpenTransaction};
use crate::schema::{Plan, RecordId, RecordVtable};
use crate::storage::{RowsExt, View};
use crate::sync::lock;

/// A tree whose rule reads the parent can need one pass for each level.
const PASSES_MAX: usize = 256;

/// Where a removal is checked.
pub(super) enum Checked<'c> {
    /// Each read of a rule is a condition of the commit.
    InCommand(&'c mut OpenTransaction),
    /// A write that depends on a marked record of its own type waits for the end of the removal (`machine/removal.rs`).
    WithMarks(&'c View),
}

impl Checked<'_> {
    fn seen(&mut self) -> Option<&mut OpenTransaction> {
        if let Checked::InCommand(seen) = self { Some(seen) } else { None }
    }

    fn value(&self, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
        let stored = match self {
            Checked::InCommand(seen) => seen.rows().stored(record, key)?,
            Checked::WithMarks(view) => view.stored(record, key)?,
        };
        Ok(stored.map(|(_, value)| value))
    }
}

/// The records of one removal whose rules have read their own type.
pub(super) struct RemovalOrder<'c> {
    access: &'c Access,
    checked: Checked<'c>,
    dependent: BTreeMap<RecordId, BTreeSet<Bytes>>,
}

impl<'c> RemovalOrder<'c> {
    pub(super) fn new(access: &'c Access, checked: Checked<'c>) -> Self {
        RemovalOrder { access, checked, dependent: BTreeMap::new() }
    }

    /// Returns whether the user may remove this record while all others exist.
    pub(super) fn add(&mut self, record: RecordId, key: &Bytes, value: Option<&[u8]>) -> bool {
        // Nothing changes, so the rule has nothing to judge. The commit depends on the absence of the record.
        if value.is_none() {
            return self.access.may_write_any(record);
        }

        let scene = self.access.write_rule_reads(record).then(|| Scene::new(record, BTreeSet::new()));
        let is_allowed = self.access.ask_write_rule(self.checked.seen(), scene.as_ref(), record, value, None);
        if scene.is_some_and(|scene| scene.was_read.load(Ordering::Relaxed)) {
            self.dependent.entry(record).or_default().insert(key.clone());
        }
        is_allowed
    }

    /// The same for a record that the removal takes, changes or reveals through a reference.
    pub(super) fn add_affected(&mut self, Affected { record, key, value, effect }: &Affected) -> bool {
        self.access.may_read(*record, value)
            && match effect {
                Effect::Revealed => true,
                Effect::Removed => self.add(*record, key, Some(value)),
                Effect::Cleared(after) => {
                    self.access.ask_write_rule(self.checked.seen(), None, *record, Some(value), Some(after))
                }
            }
    }

    /// Returns a record type for which there is no order.
    pub(super) fn forbidden(mut self) -> Result<Option<RecordId>> {
        for (record, keys) in std::mem::take(&mut self.dependent) {
            if keys.len() > 1 && !self.has_order(&Scene::new(record, keys))? {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    fn has_order(&mut self, scene: &Arc<Scene>) -> Result<bool> {
        for pass in 0..PASSES_MAX {
            let mut open = Vec::from_iter(lock(&scene.removed).iter().cloned());
            // A chain usually follows the keys in one direction.
            if pass % 2 == 1 {
                open.reverse();
            }

            for key in &open {
                lock(&scene.removed).remove(key);
                let value = self.checked.value(scene.record, key)?;
                if !self.access.ask_write_rule(self.checked.seen(), Some(scene), scene.record, value.as_deref(), None) {
                    lock(&scene.removed).insert(key.clone());
                }
            }
            if lock(&scene.removed).len() == open.len() {
                break;
            }
        }
        Ok(lock(&scene.removed).is_empty())
    }
}

/// The records of one type, as a rule sees them in the middle of a removal.
#[derive(Debug)]
pub(crate) struct Scene {
    record: RecordId,
    removed: Mutex<BTreeSet<Bytes>>,
    removed_max: usize,
    /// A rule usually makes the same query for each record, and a transaction would count its rows each time.
    last_query: Mutex<Option<Queried>>,
    was_read: AtomicBool,
}

#[derive(Debug)]
struct Queried {
    plan: Plan,
    /// Each value with its key.
    records: Vec<(Vec<u8>, Bytes)>,
}

impl Scene {
    fn new(record: RecordId, removed: BTreeSet<Bytes>) -> Arc<Scene> {
        Arc::new(Scene {
            record,
            removed_max: removed.len(),
            removed: Mutex::new(removed),
            last_query: Mutex::default(),
            was_read: AtomicBool::new(false),
        })
    }

    pub(super) fn get(
        &self,
        all: &RuleRecords,
        record: RecordId,
        vtable: &RecordVtable,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        self.was_read.fetch_or(record == self.record, Ordering::Relaxed);
        Ok(all.get(record, vtable, key)?.filter(|_| record != self.record || !lock(&self.removed).contains(key)))
    }

    pub(super) fn query(&self, all: &RuleRecords, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>> {
        self.was_read.fetch_or(plan.record == self.record, Ordering::Relaxed);
        if plan.record != self.record || self.removed_max == 0 {
            return all.query(plan, vtable);
        }

        let mut last = lock(&self.last_query);
        let queried = match last.take().filter(|last| last.plan == *plan) {
            Some(queried) => last.insert(queried),
            None => last.insert(self.query_with_removed(all, plan, vtable)?),
        };
        let removed = lock(&self.removed);
        let shown =
            queried.records.iter().filter(|(key, _)| !removed.contains(&key[..])).map(|(_, value)| value.clone());
        Ok(shown.skip(plan.offset).take(plan.limit.unwrap_or(usize::MAX)).collect())
    }

    fn query_with_removed(&self, all: &RuleRecords, plan: &Plan, vtable: &RecordVtable) -> Result<Queried> {
        let limit = plan.limit.map(|limit| limit.saturating_add(plan.offset).saturating_add(self.removed_max));
        let values = all.query(&Plan { limit, offset: 0, ..plan.clone() }, vtable)?;

        let records = values.into_iter().map(|value| Ok((vtable.stored_rows(&value)?.1.key, value)));
        let records = records
            .collect::<Result<_, String>>()
            .map_err(|reason| Error::Codec { record: vtable.name.to_owned(), reason })?;
        Ok(Queried { plan: plan.clone(), records })
    }
}
