//! Finds out what a removal leads to: which records go with it, which ones lose a reference, and which one prevents it.
//!
//! Every removal uses this walk: in `apply` and in a transaction with a budget, in a `Store` and for a large removal without one.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::versions::Versions;
use super::record_type::RecordType;
use super::references::{References, Referrer};
use crate::Error;
use crate::batch_size::batch_size;
use crate::collections::HashSet;
use crate::command::{RecordKey, Refusal};
use crate::schema::{OnRemoval, RecordId};
use crate::storage::{Doomed, Mark, Rows, RowsExt, layout};

/// How much the cascades of one command may still remove and clear.
#[derive(Clone, Copy, Debug)]
pub struct CascadeBudget {
    pub records: usize,
    removed_bytes: usize,
    /// This is less, since the new values travel in the command.
    cleared_bytes: usize,
}

impl CascadeBudget {
    pub const UNLIMITED: CascadeBudget =
        CascadeBudget { records: usize::MAX, removed_bytes: usize::MAX, cleared_bytes: usize::MAX };

    pub(crate) const NONE: CascadeBudget = CascadeBudget { records: 0, removed_bytes: 0, cleared_bytes: 0 };

    /// This is small, since a command delays all later ones.
    pub fn per_command() -> CascadeBudget {
        CascadeBudget { records: batch_size(256), removed_bytes: 4 << 20, cleared_bytes: 512 << 10 }
    }

    fn without(mut self, mark: Mark, bytes: usize) -> Option<CascadeBudget> {
        let left = if mark == Mark::Remove { &mut self.removed_bytes } else { &mut self.cleared_bytes };
        *left = left.checked_sub(bytes)?;
        self.records = self.records.checked_sub(1)?;
        Some(self)
    }
}

/// Distinct records, in the order in which they were found.
#[derive(Default)]
pub struct FoundRecords {
    list: Vec<RecordKey>,
    set: HashSet<RecordKey>,
}

impl FoundRecords {
    pub fn list(&self) -> &[RecordKey] {
        &self.list
    }

    pub fn contains(&self, record: &RecordKey) -> bool {
        self.set.contains(record)
    }

    /// Returns whether the record is new.
    fn insert(&mut self, record: &RecordKey) -> bool {
        let is_new = self.set.insert(record.clone());
        if is_new {
            self.list.push(record.clone());
        }
        is_new
    }
}

/// What the removal of some records, its *roots*, leads to. After a refusal, it has the records that have caused it.
pub struct Cascade {
    /// The roots that exist, and then the records that go with them.
    pub removed: FoundRecords,
    pub roots: usize,
    pub cleared: FoundRecords,
    pub(crate) blocker: Option<Blocker>,
    /// Whether expired records have helped to exceed the budget.
    has_spent_on_expired: bool,
    pub left: Result<CascadeBudget, Refusal>,
}

/// A record that would remain, and refers to a removed one.
pub(crate) struct Blocker {
    pub(crate) record: RecordKey,
    /// Then all such records have expired. No read shows them, and the log removes them soon.
    pub(crate) has_expired: bool,
    referrer: Referrer,
}

impl Cascade {
    pub fn is_blocked_by_expired(&self) -> bool {
        self.blocker.as_ref().map_or(self.has_spent_on_expired, |blocker| blocker.has_expired)
    }

    /// Returns all records but the roots.
    pub fn others(&self) -> impl Iterator<Item = &RecordKey> {
        let blocker = self.blocker.iter().map(|blocker| &blocker.record);
        self.removed.list[self.roots..].iter().chain(&self.cleared.list).chain(blocker)
    }
}

/// The search for a [`Cascade`].
pub(super) struct Walk<'w> {
    records: &'w BTreeMap<RecordId, RecordType>,
    references: &'w References,
    rows: &'w dyn Rows,
    versions: &'w Versions,
    doomed: Doomed,
    budget: CascadeBudget,
    removed: FoundRecords,
    cleared: FoundRecords,
    blocker: Option<Blocker>,
}

impl<'w> Walk<'w> {
    pub(super) fn new(
        records: &'w BTreeMap<RecordId, RecordType>,
        references: &'w References,
        rows: &'w dyn Rows,
        versions: &'w Versions,
        budget: CascadeBudget,
    ) -> Result<Self, Error> {
        Ok(Walk {
            records,
            references,
            rows,
            versions,
            doomed: Doomed::of(rows)?,
            budget,
            removed: FoundRecords::default(),
            cleared: FoundRecords::default(),
            blocker: None,
        })
    }

    pub(super) fn run(mut self, record: RecordId, keys: impl Iterator<Item = Bytes>) -> Result<Cascade, Error> {
        for key in keys {
            // The bytes may be no key at all, and select the rows of other keys.
            if self.rows.get(&layout::record_key(record, &key))?.is_some()
                && !self.doomed.contains(self.rows, record, &key)?
            {
                self.removed.insert(&(record, key));
            }
        }
        self.run_from(std::iter::empty())
    }

    /// Continues with more roots, which exist.
    pub(super) fn run_from(mut self, roots: impl Iterator<Item = RecordKey>) -> Result<Cascade, Error> {
        roots.for_each(|root| _ = self.removed.insert(&root));
        let roots = self.removed.list.len();

        let too_many = match self.follow(OnRemoval::Cascade)? {
            Some(last) => Some(self.first_to_remove()?.unwrap_or(last)),
            None => {
                self.follow(OnRemoval::Restrict)?;
                self.follow(OnRemoval::Clear)?
            }
        };

        let mut has_spent_on_expired = false;
        for removed in self.removed.list[roots..].iter().filter(|_| too_many.is_some()) {
            has_spent_on_expired |= self.has_expired(removed)?;
        }

        let left = match (self.blocker.as_ref().map(|blocker| blocker.referrer), too_many) {
            (Some(Referrer { record, index, .. }), _) => Err(Refusal::StillReferenced { record, index }),
            (None, Some(Referrer { record, index, .. })) => Err(Refusal::CascadeTooLarge { record, index }),
            (None, None) => Ok(self.budget),
        };
        Ok(Cascade {
            removed: self.removed,
            roots,
            cleared: self.cleared,
            blocker: self.blocker,
            has_spent_on_expired,
            left,
        })
    }

    /// Visits the records that refer to a removed one with this rule. Returns the reference that has exceeded the budget.
    fn follow(&mut self, rule: OnRemoval) -> Result<Option<Referrer>, Error> {
        let mut next = 0;
        while let Some((target, key)) = self.removed.list.get(next).cloned() {
            next += 1;
            for referrer in self.references.to(self.versions, target, rule) {
                if !self.visit(referrer, rule, &key)? {
                    return Ok(Some(referrer));
                }
            }
        }
        Ok(None)
    }

    /// Visits the records with one reference to one key. Returns whether the budget suffices.
    fn visit(&mut self, referrer: Referrer, rule: OnRemoval, key: &Bytes) -> Result<bool, Error> {
        for found in referrer.records(self.rows, self.doomed, key)? {
            if self.blocker.as_ref().is_some_and(|blocker| !blocker.has_expired) {
                break;
            }
            let found = found?;
            if self.removed.contains(&found) {
                continue;
            }

            let has_expired = rule != OnRemoval::Cascade && self.has_expired(&found)?;
            let mark = if rule == OnRemoval::Restrict || has_expired {
                self.blocker = Some(Blocker { record: found, has_expired, referrer });
                continue;
            } else if rule == OnRemoval::Cascade {
                self.removed.insert(&found);
                Mark::Remove
            } else if self.cleared.insert(&found) {
                Mark::Clear
            } else {
                continue;
            };

            let bytes = self.rows.get(&layout::record_key(found.0, &found.1))?.map_or(0, |row| row.len());
            let Some(rest) = self.budget.without(mark, bytes) else { return Ok(false) };
            self.budget = rest;
        }
        Ok(true)
    }

    /// Always `false` in `apply`, which reads at no time.
    fn has_expired(&self, (record, key): &RecordKey) -> Result<bool, Error> {
        let vtable = self.records.get(record).map(RecordType::vtable).filter(|vtable| vtable.expires());
        vtable.map_or(Ok(false), |vtable| Ok(self.rows.record(*record, vtable, key)?.is_none()))
    }

    /// After a cascade has exceeded the budget, names the records that a caller could remove first. Also looks for a record that
    /// would prevent the removal of the first root anyway.
    fn first_to_remove(&mut self) -> Result<Option<Referrer>, Error> {
        let references = self.references;
        let root = self.removed.list[0].clone();
        let reachable = references.reachable(self.versions, root.0);
        for referrer in references.to(self.versions, root.0, OnRemoval::Restrict) {
            if !reachable.contains(&referrer.record) {
                self.visit(referrer, OnRemoval::Restrict, &root.1)?;
            }
        }

        let mut direct = Vec::new();
        for referrer in references.to(self.versions, root.0, OnRemoval::Cascade) {
            if referrer.records(self.rows, self.doomed, &root.1)?.any(|found| found.as_ref().ok() != Some(&root)) {
                direct.push(referrer);
            }
        }
        // Records that others can hold back come last, since the cascade may remove those others.
        let is_held_back = |it: &Referrer| !references.to(self.versions, it.record, OnRemoval::Restrict).is_empty();
        Ok(direct.into_iter().min_by_key(is_held_back))
    }
}

/// A record that a removal concerns, for the rules of the application.
pub struct Affected {
    pub record: RecordId,
    pub key: Bytes,
    pub value: Bytes,
    pub effect: Effect,
}

pub enum Effect {
    /// The removal is refused, which reveals that the record exists.
    Revealed,
    Removed,
    /// With the new value.
    Cleared(Bytes),
}
