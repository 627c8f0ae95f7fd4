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
use std::sync::Arc;

use bytes::Bytes;

use super::expire::overdue_removal;
use super::read_set::{Extent, ReadSet};
use super::removal::doomed_in_the_way;
use super::versions::Versions;
use super::write_rules::{Affected, Cascade, CascadeBudget, WriteRules};
use crate::Error;
use crate::command::{Computed, ComputedWrite, Read, Refusal, Transaction, Write};
use crate::schema::{After, Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{Lifetimes, Rows, RowsExt, TransactionView, View};

/// After refused cascades have read this many records, all further ones are too large. That bounds the work for one request.
const REFUSED_RECORDS_MAX: usize = 16_384;

/// The state of a running transaction.
pub struct OpenTransaction {
    branch: TransactionView,
    read_set: ReadSet,
    /// The versions of the record types, loaded at the first write.
    versions: Option<Arc<Versions>>,
    budget: CascadeBudget,
    /// How many records the refused cascades have read.
    refused_records: usize,
    /// The expired records that have caused a refusal. No rule is asked about them, so clients must not get their keys.
    concealed: ReadSet,
    /// Reads from outside of this transaction, which clients must not get either.
    conditions: Option<Arc<[Read]>>,
    /// The accepted writes, each removal after the writes that clear the references to it.
    writes: Vec<Write>,
    /// Whether the last one has found a record.
    existed: bool,
    /// `None` if `apply` could come to another result, even on the same rows.
    computed: Option<Computed>,
}

/// A refused write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWrite {
    pub refusal: Refusal,
    /// Whether only expired records caused the refusal. No read returns them, and the log removes them soon.
    pub blocked_by_expired: bool,
}

impl OpenTransaction {
    /// Starts a transaction on this view.
    pub fn new(view: View) -> Self {
        OpenTransaction::on(TransactionView::new(view), None)
    }

    /// Starts a transaction that sees the writes of this one. Both must be committed as one.
    pub fn sequel(&self) -> Self {
        OpenTransaction::on(self.branch.fork(), self.versions.clone())
    }

    fn on(branch: TransactionView, versions: Option<Arc<Versions>>) -> Self {
        let computed = (!branch.may_have_removal()).then(|| Computed::new(branch.below().applied()));
        OpenTransaction {
            computed,
            branch,
            read_set: ReadSet::default(),
            versions,
            budget: CascadeBudget::per_command(),
            refused_records: 0,
            concealed: ReadSet::default(),
            conditions: None,
            writes: Vec::new(),
            existed: false,
        }
    }

    /// Returns the [`Applied::existed`](crate::command::Applied::existed) that this transaction would get alone, and notes that as a
    /// read. `None` if only the log can tell.
    pub fn read_existed(&mut self, write_rules: &WriteRules) -> Result<Option<bool>, Error> {
        let mut own = self.writes.iter().filter(|write| !matches!(write, Write::Clear { .. }));
        let (Some(only), None) = (own.next(), own.next()) else { return Ok(Some(false)) };
        let Some(key) = write_rules.key(only) else { return Ok(None) };
        self.read_set.add_record(&self.branch, only.record(), None, &key)?;
        Ok(Some(self.existed))
    }

    /// Returns the rows as the transaction sees them.
    pub fn rows(&self) -> &dyn Rows {
        &self.branch
    }

    /// Returns the stored value under `key`.
    pub fn get(&mut self, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.read_set.get(&self.branch, record, vtable, key)
    }

    /// Returns the stored values that the plan selects.
    pub fn query(&mut self, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>, Error> {
        self.read_set.query(&self.branch, plan, vtable, Extent::ALL).map(|(values, _)| values)
    }

    /// Returns the first of these values, and the position after which the next page starts, if there is one.
    pub fn page(
        &mut self,
        plan: &Plan,
        vtable: &RecordVtable,
        extent: Extent<'_>,
    ) -> Result<(Vec<Bytes>, Option<After>), Error> {
        self.read_set.query(&self.branch, plan, vtable, extent)
    }

    /// Makes each write to this record type a conflict, so that the transaction may read any number of its records.
    pub fn depend_on_whole_type(&mut self, record: RecordId) -> Result<(), Error> {
        self.read_set.add_whole_type(&self.branch, record)
    }

    /// Makes the commit also depend on these reads, which may come from another view.
    pub fn set_conditions(&mut self, reads: Arc<[Read]>) {
        self.conditions = Some(reads);
        self.computed = None;
    }

    /// Performs a write, which later reads of the transaction see, unless it is refused.
    pub fn write(
        &mut self,
        write_rules: &WriteRules,
        catalog: &Catalog,
        write: &Write,
    ) -> Result<Result<(), RefusedWrite>, Error> {
        // Any round above that of the view works: own writes are not part of the read set.
        let round = self.branch.below().applied() + 1;
        let versions = &*self.versions()?;
        // The writer may not have learned of a switch yet.
        let updated = write_rules.updated(versions, write);
        if updated.is_some()
            && let Some(refusal) = write_rules.refusal_of_overtaken(versions, write)
        {
            return Ok(Err(RefusedWrite { refusal, blocked_by_expired: false }));
        }
        let write = updated.as_ref().unwrap_or(write);
        while let Some(swept) = doomed_in_the_way(write_rules, versions, &self.branch, write, round)? {
            self.branch.write(&swept);
        }
        if let Some(cascade) = write_rules.cascade(&self.branch, versions, write, self.budget)? {
            self.computed = None;
            return self.remove(write_rules, versions, write, &cascade);
        }

        let (rows, outcome) = write_rules.apply_within(&self.branch, versions, (write, round), &mut self.budget)?;
        if let Some(removal) = overdue_removal((write_rules, versions), &self.branch, (write, &outcome), round)? {
            self.branch.write(&removal);
            self.computed = None;
            return self.write(write_rules, catalog, write);
        }
        let refusal = match outcome {
            Ok(applied) => {
                self.accept(ComputedWrite { write: write.clone(), rows, applied });
                return Ok(Ok(()));
            }
            Err(refusal) => refusal,
        };
        let (record, active) = (write.record(), versions.active(write.record()));
        let newest = catalog.record(record);
        // Use the version in which the write was refused.
        if let Some(vtable) = newest.and_then(|vtable| vtable.at(active?)) {
            self.read_set.refused(&self.branch, write, &refusal, vtable)?;
        }
        if let Refusal::MissingReference { .. } = refusal {
            for (record, key) in write_rules.targets(record, write.payload()) {
                self.read_set.add_record(&self.branch, record, None, &key)?;
            }
        }
        let is_in_the_way = matches!(refusal, Refusal::AlreadyExists { .. } | Refusal::UniqueViolation { .. });
        let blocked_by_expired = match newest.filter(|vtable| is_in_the_way && vtable.expires()) {
            Some(vtable) => {
                let keys = write_rules.conflicting_keys(&self.branch, versions, write)?;
                // An insert is refused for its own key, which comes first, whatever its unique values are.
                let causes = if matches!(refusal, Refusal::AlreadyExists { .. }) { keys.get(..1) } else { None };
                all_hidden(&self.branch, (record, vtable), causes.unwrap_or(&keys))?
            }
            None => false,
        };
        Ok(Err(RefusedWrite { refusal, blocked_by_expired }))
    }

    fn accept(&mut self, accepted: ComputedWrite) {
        self.existed = accepted.applied.existed;
        self.branch.write(&accepted.rows);
        self.writes.push(accepted.write.clone());

        let computed = self.computed.take();
        if accepted.write.is_plain() {
            self.computed = computed.and_then(|computed| computed.with(accepted));
        }
    }

    fn remove(
        &mut self,
        write_rules: &WriteRules,
        versions: &Versions,
        write: &Write,
        cascade: &Cascade,
    ) -> Result<Result<(), RefusedWrite>, Error> {
        let round = self.branch.below().applied() + 1;
        let (rows, outcome) = write_rules.remove_cascade(&self.branch, versions, cascade, round)?;
        if let Err(refusal) = outcome {
            self.note_causes(write_rules, cascade)?;
            return Ok(Err(RefusedWrite { refusal, blocked_by_expired: cascade.is_blocked_by_expired() }));
        }

        // Later reads show which records went with it, so the same ones must go at the commit. A root may be missing here.
        let roots = write.removed_keys().map(|key| (write.record(), key));
        for (record, key) in roots.chain(cascade.removed.list()[cascade.roots..].iter().cloned()) {
            for (referrer, index) in write_rules.cascading(versions, record) {
                self.read_set.add_index_key(&self.branch, referrer, index, &key)?;
            }
        }
        for change in &rows.cascaded {
            if let Some(value) = change.after.clone() {
                self.read_set.add_record(&self.branch, change.record, None, &change.key)?;
                self.writes.push(Write::Clear { record: change.record, value });
            }
        }

        self.existed = cascade.roots > 0;
        self.budget = cascade.left.clone().unwrap_or(self.budget);
        self.branch.write(&rows);
        self.writes.push(write.clone());
        Ok(Ok(()))
    }

    /// Notes the records that have caused the refusal of a removal.
    fn note_causes(&mut self, write_rules: &WriteRules, cascade: &Cascade) -> Result<(), Error> {
        self.count_refused(cascade.others().count());
        for (record, key) in cascade.removed.list()[..cascade.roots].iter().chain(cascade.others()) {
            let Some(vtable) = write_rules.vtable(*record) else { continue };
            let is_visible = self.branch.record(*record, vtable, key)?.is_some();
            let notes = if is_visible { &mut self.read_set } else { &mut self.concealed };
            notes.add_record(&self.branch, *record, None, key)?;
        }
        Ok(())
    }

    /// Returns the other records that this write would remove, change, or reveal by its refusal.
    pub fn affected(&mut self, write_rules: &WriteRules, write: &Write) -> Result<Vec<Affected>, Error> {
        let versions = self.versions()?;
        let Some(cascade) = write_rules.cascade(&self.branch, &versions, write, self.budget)? else {
            return Ok(Vec::new());
        };
        cascade
            .others()
            .filter_map(|other| write_rules.affected(&self.branch, &versions, &cascade, other).transpose())
            .collect()
    }

    /// Counts the records that a refused cascade has read.
    pub fn count_refused(&mut self, records: usize) {
        self.refused_records += records;
        if self.refused_records > REFUSED_RECORDS_MAX {
            self.budget = CascadeBudget::NONE;
        }
    }

    /// Returns the writes for the commit that were added since the last call.
    pub fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    /// Returns the whole transaction for the commit on this node.
    pub fn into_transaction(mut self) -> Transaction {
        let writes = self.take_writes();
        let computed = self.computed.take();
        Transaction { reads: self.into_reads(), writes, computed, ..Transaction::default() }
    }

    /// Returns everything that was read.
    pub fn into_reads(self) -> Vec<Read> {
        let mut reads = self.read_set.into_reads();
        reads.extend(self.concealed.into_reads());
        reads.extend_from_slice(self.conditions.as_deref().unwrap_or_default());
        reads
    }

    /// Returns the reads that a client may see.
    pub fn visible_reads(&self) -> Vec<Read> {
        self.read_set.clone().into_reads()
    }

    /// Returns the number of the [visible reads](Self::visible_reads).
    pub fn visible_read_count(&self) -> usize {
        self.read_set.len()
    }

    fn versions(&mut self) -> Result<Arc<Versions>, Error> {
        Ok(Arc::clone(match &mut self.versions {
            Some(versions) => versions,
            unknown => unknown.insert(Arc::new(Versions::load(self.branch.below())?)),
        }))
    }
}

/// Returns whether at least one of these records exists and all that exist have expired. A record that the transaction
/// wrote itself does not count as expired.
fn all_hidden(
    branch: &TransactionView,
    (record, vtable): (RecordId, &RecordVtable),
    keys: &[Bytes],
) -> Result<bool, Error> {
    let Some(now_ms) = branch.read_at_ms() else { return Ok(false) };
    let lifetimes = Lifetimes::of(branch, record, vtable)?;
    let mut some = false;
    for key in keys {
        let Some((round, value)) = branch.stored(record, key)? else { continue };
        if round > branch.below().applied() || !lifetimes.has_expired(branch, key, &value, now_ms)? {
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
