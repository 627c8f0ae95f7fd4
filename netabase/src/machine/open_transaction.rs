//! A running transaction: a snapshot of the records, the transaction's own writes, and its read set.
//!
//! Invariants:
//! - Everything that the caller could learn is noted, including what a refusal revealed.
//! - A write is refused exactly as it would be if it were applied now. This includes refusals because of expired
//!   records that no read returns: only the log removes those, after the clocks of a majority have passed their expiry.
//!   The caller is told, and can wait for the removal.
//!
//! The handle of a node uses this directly, the client server on behalf of its clients.

use std::fmt;

use bytes::Bytes;

use super::expire::overdue_removal;
use super::read_set::{Extent, ReadSet};
use super::versions::Versions;
use super::write_rules::{CascadeBudget, WriteRules};
use crate::Error;
use crate::command::{Read, Refusal, Write};
use crate::schema::{After, Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{Row, Rows, RowsExt, TransactionView, View};

/// The state of a running transaction.
pub(crate) struct OpenTransaction {
    branch: TransactionView,
    read_set: ReadSet,
    /// The versions of the record types, loaded at the first write.
    versions: Option<Versions>,
    budget: CascadeBudget,
}

/// A refused write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RefusedWrite {
    pub(crate) refusal: Refusal,
    /// Whether only expired records caused the refusal. No read returns them, and the log removes them soon.
    pub(crate) blocked_by_expired: bool,
}

impl OpenTransaction {
    /// Starts a transaction on this view.
    pub(crate) fn new(view: View) -> Self {
        OpenTransaction {
            branch: TransactionView::new(view),
            read_set: ReadSet::default(),
            versions: None,
            budget: CascadeBudget::per_command(),
        }
    }

    /// Returns the rows as the transaction sees them.
    pub(crate) fn rows(&self) -> &dyn Rows {
        &self.branch
    }

    /// Returns the stored value under `key`.
    pub(crate) fn get(&mut self, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.read_set.get(&self.branch, record, vtable, key)
    }

    /// Returns the stored values that the plan selects.
    pub(crate) fn query(&mut self, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>, Error> {
        self.read_set.query(&self.branch, plan, vtable, Extent::All).map(|(values, _)| values)
    }

    /// Returns the first of these values, up to the row for which `more` returns `false`, and the position after which
    /// the next page starts, if there is one.
    pub(crate) fn page(
        &mut self,
        plan: &Plan,
        vtable: &RecordVtable,
        mut more: impl FnMut(&Row) -> bool,
    ) -> Result<(Vec<Bytes>, Option<After>), Error> {
        self.read_set.query(&self.branch, plan, vtable, Extent::Page(&mut more))
    }

    /// Performs a write, which later reads of the transaction see, unless it is refused.
    pub(crate) fn write(
        &mut self,
        write_rules: &WriteRules,
        catalog: &Catalog,
        write: &Write,
    ) -> Result<Result<(), RefusedWrite>, Error> {
        // Any round above that of the view works: own writes are not part of the read set.
        let round = self.branch.below().applied() + 1;
        let versions = loaded(&mut self.versions, &self.branch)?;
        if let Some(cascade) = write_rules.cascade(&self.branch, versions, write, self.budget)? {
            for (record, key) in &cascade.records {
                if cascade.left.is_err() {
                    self.read_set.add_record(&self.branch, *record, None, key)?;
                    continue;
                }
                // Later reads show which records went with it, so the same ones must go at the commit.
                for (referrer, index) in write_rules.cascading(versions, *record) {
                    self.read_set.add_index_key(&self.branch, referrer, index, key)?;
                }
            }
        }
        let (rows, outcome) = write_rules.apply_within(&self.branch, versions, (write, round), &mut self.budget)?;
        if let Some(removal) = overdue_removal((write_rules, versions), &self.branch, (write, &outcome), round)? {
            self.branch.write(removal);
            return self.write(write_rules, catalog, write);
        }
        let Err(refusal) = outcome else {
            self.branch.write(rows);
            return Ok(Ok(()));
        };
        let (record, active) = (write.record(), versions.active(write.record()));
        let newest = catalog.record(record);
        // Use the version in which the write was refused.
        if let Some(vtable) = newest.and_then(|vtable| vtable.at(active?)) {
            self.read_set.refused(&self.branch, write, &refusal, vtable)?;
        }
        if let Refusal::MissingReference { .. } = refusal {
            for (record, key) in write_rules.targets(write) {
                self.read_set.add_record(&self.branch, record, None, &key)?;
            }
        }
        let is_in_the_way = matches!(refusal, Refusal::AlreadyExists { .. } | Refusal::UniqueViolation { .. });
        let blocked_by_expired = match newest.filter(|vtable| is_in_the_way && vtable.expires()) {
            Some(vtable) => all_hidden(
                &self.branch,
                (record, vtable),
                &write_rules.conflicting_keys(&self.branch, versions, write)?,
            )?,
            None => false,
        };
        Ok(Err(RefusedWrite { refusal, blocked_by_expired }))
    }

    /// Returns the type of a record that this write would remove with its own, or name as a cause of its refusal, although
    /// `is_allowed` forbids that. It gets the type and the value of each such record, and whether it would be removed.
    pub(crate) fn forbidden_in_cascade(
        &mut self,
        write_rules: &WriteRules,
        write: &Write,
        is_allowed: impl Fn(RecordId, &[u8], bool) -> bool,
    ) -> Result<Option<RecordId>, Error> {
        let versions = loaded(&mut self.versions, &self.branch)?;
        let Some(cascade) = write_rules.cascade(&self.branch, versions, write, self.budget)? else { return Ok(None) };
        for (record, key) in cascade.records.iter().skip(1) {
            if !self
                .branch
                .stored(*record, key)?
                .is_some_and(|(_, value)| is_allowed(*record, &value, cascade.left.is_ok()))
            {
                self.budget = CascadeBudget::NONE;
                return Ok(Some(*record));
            }
        }
        Ok(None)
    }

    /// Returns everything that was read.
    pub(crate) fn into_reads(self) -> Vec<Read> {
        self.read_set.into_reads()
    }
}

fn loaded<'v>(versions: &'v mut Option<Versions>, branch: &TransactionView) -> Result<&'v Versions, Error> {
    Ok(match versions {
        Some(versions) => versions,
        versions => versions.insert(Versions::load(branch.below())?),
    })
}

/// Returns whether at least one of these records exists and all that exist have expired. A record that the transaction
/// wrote itself does not count as expired.
fn all_hidden(
    branch: &TransactionView,
    (record, vtable): (RecordId, &RecordVtable),
    keys: &[Bytes],
) -> Result<bool, Error> {
    let Some(now_ms) = branch.read_at_ms() else { return Ok(false) };
    let mut some = false;
    for key in keys {
        let Some((round, value)) = branch.stored(record, key)? else { continue };
        if round > branch.below().applied() || !vtable.has_expired(&value, now_ms) {
            return Ok(false);
        }
        some = true;
    }
    Ok(some)
}

impl fmt::Debug for OpenTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").field("branch", &self.branch).finish_non_exhaustive()
    }
}
