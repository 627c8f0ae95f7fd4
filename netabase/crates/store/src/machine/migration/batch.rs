//! The reads and writes of one step for some records: a view, with the writes so far on top.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::changes_of;
use super::progress::Migration;
use super::release::{ChangedReference, Presence, RuleOfStep, StepRelease, how_to_state};
use crate::command::{NoteKind, Refusal, StepWrite, Write};
use crate::error::{Error, Result};
use crate::machine::numbers::last_number;
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::schema::{Catalog, IndexId, OnRemoval, Plan, RecordId, RecordVtable, StepDeclaration, ValueVersion};
use crate::storage::{Change, Lifetimes, Row, Rows, RowsExt, TransactionView, View, WriteSet, layout};

/// What the closures of a program need besides the rows.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) catalog: Catalog,
    pub(super) rules: WriteRules,
    pub(super) record_bytes_max: usize,
}

/// A record as a step sees it.
#[derive(Debug)]
pub struct StepRecord {
    pub value: Bytes,
    /// `None` if `value` gives them.
    pub retired_values: Option<Bytes>,
}

#[derive(Debug)]
pub struct StepBatch {
    program: Arc<Program>,
    versions: Versions,
    migration: Migration,
    step: StepDeclaration,
    /// `None` for a step that runs once.
    source: Option<RecordId>,
    release: StepRelease,
    changed_references: Vec<ChangedReference>,
    /// The types of which a new `ttl` hides records from the step, each with the version that has brought it.
    hidden: BTreeMap<RecordId, u8>,
    rows: TransactionView,
    /// The key of the record that the step is visiting.
    current_key: Bytes,
    /// Whether the batch has changed a record of the source after that one.
    has_written_ahead: bool,
    pub(super) writes: Vec<StepWrite>,
    /// The encoded size of `writes`.
    pub(super) bytes: usize,
    /// The number of queries, and of records in cascades. They take more time than their bytes show.
    pub(super) slow_calls: usize,
    /// The types that must be paused, each with the version to activate. With any of them, the batch is void.
    pub(super) unpaused: BTreeMap<RecordId, u8>,
    /// Why the closure has failed, even if it ignores the error of its call.
    pub(super) failure: Option<String>,
    /// About the last write, if it was refused. They may help if the closure then fails.
    pub(super) hints: Vec<String>,
}

impl StepBatch {
    pub(super) fn new(
        program: &Arc<Program>,
        view: &View,
        versions: &Versions,
        migration: &Migration,
        step: &StepDeclaration,
        release: &StepRelease,
    ) -> StepBatch {
        StepBatch {
            program: Arc::clone(program),
            versions: versions.clone(),
            migration: migration.clone(),
            step: step.clone(),
            source: step.source(),
            release: release.clone(),
            changed_references: release.changed_references(&program.catalog, versions),
            hidden: BTreeMap::new(),
            rows: TransactionView::new(view.clone()),
            current_key: Bytes::new(),
            has_written_ahead: false,
            writes: Vec::new(),
            bytes: 0,
            slow_calls: 0,
            unpaused: BTreeMap::new(),
            failure: None,
            hints: Vec::new(),
        }
    }

    /// Makes the step fail if it uses a type of which a new `ttl` has ended records. Only a rehearsal may do that, since more
    /// records expire while the steps run.
    pub(super) fn refuse_hidden_records(&mut self) -> Result<()> {
        let Some((preparation, now_ms)) = self.versions.preparation().zip(self.rows.read_at_ms()) else {
            return Ok(());
        };
        for rising in preparation.plan.rising.iter().filter(|rising| rising.changes_ttl()) {
            let vtable = self.vtable(rising.record);
            if let Some(version) = self.release.later_ttl(vtable, &self.versions)
                && Lifetimes::of(&self.rows, rising.record, vtable)?.is_due(&self.rows, now_ms)?
            {
                self.hidden.insert(rising.record, version);
            }
        }
        Ok(())
    }

    pub(super) fn check_not_hidden(&mut self, record: RecordId) -> Result<()> {
        let Some(version) = self.hidden.get(&record) else { return Ok(()) };
        let name = self.program.catalog.rust_name(record);
        Err(self.fail(format!(
            "the new `ttl` of `{name}` ends some records at the switch, before this step can see them. To keep them, let the \
             `From` of version {version} set their time, or first run a release with this step and without that `ttl`. If they \
             may go, put `.since::<{name}>({version})` before the step"
        )))
    }

    /// The `From` has seen the record without this write. So what it has derived from the old values would stay.
    fn check_not_converted_too_early(&mut self, record: RecordId) -> Result<()> {
        let Some(version) = self.release.later_conversion(self.vtable(record), &self.versions) else { return Ok(()) };
        let name = self.program.catalog.rust_name(record);
        Err(self.fail(format!(
            "it writes a `{name}`, but the `From` of the later version {version} has already run, and has not seen that write. \
             Let the step also set the fields that this `From` derives, and then put `.since::<{name}>({version})` before it"
        )))
    }

    /// Makes the step fail, whatever its closure does with the error.
    fn fail(&mut self, reason: String) -> Error {
        self.failure.get_or_insert_with(|| reason.clone());
        Error::abort(reason)
    }

    /// Moves on to a row of the view, and returns its current record. `None` if the step has removed or added that.
    pub(super) fn visit(&mut self, source: RecordId, row: Row) -> Result<Option<StepRecord>> {
        self.current_key = row.key.clone();
        if self.note(NoteKind::Added, source, &row.key)?.is_some_and(|step| step == self.step.name) {
            return Ok(None);
        }
        if self.has_written_ahead {
            return self.get(source, &row.key);
        }
        self.with_retired_values(source, &row.key, row.value).map(Some)
    }

    pub fn get(&mut self, record: RecordId, key: &[u8]) -> Result<Option<StepRecord>> {
        self.check_not_hidden(record)?;
        let found = self.rows.record(record, self.vtable(record), key)?;
        found.map(|(_, value)| self.with_retired_values(record, key, value)).transpose()
    }

    pub fn query(&mut self, plan: &Plan) -> Result<Vec<StepRecord>> {
        self.check_not_hidden(plan.record)?;
        self.slow_calls += 1;
        let rows = self.rows.select(plan, self.vtable(plan.record))?;
        rows.map(|row| row.and_then(|row| self.with_retired_values(plan.record, &row.key, row.value))).collect()
    }

    pub fn count(&mut self, plan: &Plan) -> Result<u64> {
        self.check_not_hidden(plan.record)?;
        self.slow_calls += 1;
        self.rows.count(plan, self.vtable(plan.record))
    }

    /// Returns the next generated key. Storing its record uses it up, since nobody else takes numbers of a paused type.
    pub fn next_number(&self, record: RecordId) -> Result<u64> {
        // The batch may have removed the last record, whose key must not return.
        let last = last_number(&self.rows, record)?.max(last_number(self.rows.below(), record)?);
        let used_up = || self.error_of(Refusal::undecodable(record, "no number is left for its key".to_owned()));
        last.checked_add(1).ok_or_else(used_up)
    }

    /// An invalid record may stay so, since a later step may fill the field that today's check demands.
    fn check_new_value(&self, record: RecordId, value: &[u8]) -> Result<()> {
        let vtable = self.vtable(record);
        let Err(refusal) = vtable.check_value(value) else { return Ok(()) };
        let Ok((_, rows)) = vtable.stored_rows(value) else { return Err(refusal) };
        let stored = self.rows.record(record, vtable, &rows.key)?;
        if stored.is_some_and(|(_, stored)| vtable.failed_check(&stored).is_some()) { Ok(()) } else { Err(refusal) }
    }

    /// Stores a record whose value has the newest version.
    pub fn put(&mut self, record: RecordId, new: StepRecord, may_replace: bool) -> Result<()> {
        let StepRecord { value, retired_values } = new;
        self.hints.clear();
        self.check_not_converted_too_early(record)?;
        let vtable = self.vtable(record);
        let bytes_max = self.program.record_bytes_max;
        if value.len() > bytes_max {
            return Err(Error::RecordTooLarge { record: vtable.name.to_owned(), bytes: value.len(), bytes_max });
        }
        self.check_new_value(record, &value)?;
        self.require_pause(record, vtable.version);

        let mut write = StepWrite::Record(if may_replace {
            Write::Put { record, value: value.clone() }
        } else {
            Write::Insert { record, value: value.clone() }
        });
        let (mut changes, mut outcome) =
            changes_of(&self.program.rules, &self.versions, &self.rows, &write, self.round())?;
        let is_unchecked = outcome.as_ref().is_err_and(|refusal| self.is_checked_later(refusal));
        if is_unchecked {
            write = StepWrite::Unchecked { record, value: value.clone() };
            (changes, outcome) = changes_of(&self.program.rules, &self.versions, &self.rows, &write, self.round())?;
        }
        if let Err(refusal) = outcome {
            self.name_refused_record(record, value);
            return Err(self.error_of(refusal));
        }

        let change = changes.change.take();
        self.add(write, changes);
        // A new record that has expired already changes nothing.
        let Some(change) = change else { return Ok(()) };

        if is_unchecked {
            self.set_note(NoteKind::Unchecked, &change, Some(self.step.name.clone().into()));
        }
        if self.is_ahead(&change) {
            self.has_written_ahead = true;
            if change.before.is_none() {
                self.set_note(NoteKind::Added, &change, Some(self.step.name.clone().into()));
            }
        }
        if retired_values.is_some() || self.note(NoteKind::RetiredValues, record, &change.key)?.is_some() {
            self.set_note(NoteKind::RetiredValues, &change, retired_values);
        }
        Ok(())
    }

    /// The errors of writes have no keys, since those are not for clients. But the author of a step needs them.
    fn name_refused_record(&mut self, record: RecordId, value: Bytes) {
        let Some(key) = self.program.rules.key(&Write::Put { record, value }) else { return };
        let key = self.program.rules.show_key(record, &key);
        self.hints.insert(0, format!("The refused `{}` has the key {key}", self.program.catalog.rust_name(record)));
    }

    pub fn remove(&mut self, record: RecordId, key: Bytes) -> Result<()> {
        // A retired type without a version has no records.
        let Some(active) = self.versions.active(record) else { return Ok(()) };
        self.require_pause(record, active);
        self.hints.clear();

        let rules = &self.program.rules;
        let is_changed = |record, index| self.changed_references.iter().any(|it| it.is_in(record, index));
        let (changes, outcome) =
            rules.remove_ignoring(&self.rows, &self.versions, (record, key.clone()), is_changed, self.round())?;
        outcome.map_err(|refusal| self.error_of(refusal))?;
        let leaves_orphans = self.leaves_orphans(&changes)?;

        self.slow_calls += changes.cascaded.len();
        for change in changes.cascaded.iter().chain(&changes.change) {
            self.require_pause(change.record, self.versions.active(change.record).unwrap_or_default());
            self.has_written_ahead |= self.is_ahead(change);
            self.add_cleared(change)?;
            if leaves_orphans && change.after.is_none() {
                let removal = StepWrite::RemoveUnchecked { record: change.record, key: change.key.clone() };
                self.add(removal, WriteSet::default());
            }
        }

        if leaves_orphans {
            self.rows.write(&changes);
        } else {
            self.add(StepWrite::Record(Write::Remove { record, key }), changes);
        }
        Ok(())
    }

    /// Returns whether records keep referring to those that these changes remove, because their reference is of a later release.
    /// Fails if the release of the step may have had another rule for them.
    fn leaves_orphans(&mut self, changes: &WriteSet) -> Result<bool> {
        let mut leaves_orphans = false;
        for reference in &self.changed_references {
            let Some(removed) = reference.first_referred(&self.rows, &self.versions, changes)? else { continue };
            let catalog = &self.program.catalog;
            let what = format!(
                "it removes the `{}` with the key {}, to which the `{}` of a `{}` refers",
                catalog.rust_name(reference.target),
                self.program.rules.show_key(reference.target, &removed),
                reference.index.name,
                catalog.rust_name(reference.record),
            );
            let restricted =
                Refusal::StillReferenced { record: reference.record, index: IndexId::named(reference.index.name) };

            let failure = match reference.rule {
                RuleOfStep::Known(None) => {
                    leaves_orphans = true;
                    continue;
                }
                RuleOfStep::Known(Some(OnRemoval::Restrict)) => return Err(self.error_of(restricted)),
                RuleOfStep::Known(Some(rule)) => format!(
                    "{what} with a `{}` that a later release has ended. Let the step first remove or change those records itself",
                    rule.word()
                ),
                RuleOfStep::Unknown { since, may_write: false } => {
                    self.hints.push(how_to_state(catalog, reference.record, since));
                    return Err(self.error_of(restricted));
                }
                RuleOfStep::Unknown { since, may_write: true } => format!(
                    "{what}, and this upgrade changes what a removal does to such records. {}",
                    how_to_state(catalog, reference.record, since)
                ),
            };
            return Err(self.fail(failure));
        }
        Ok(leaves_orphans)
    }

    /// Adds the write for a record that loses its reference. That converts it, so its old value is kept for its retired fields.
    fn add_cleared(&mut self, change: &Change) -> Result<()> {
        let (Some((_, old)), Some(cleared)) = (&change.before, &change.after) else { return Ok(()) };
        let record = change.record;
        self.add(StepWrite::Record(Write::Clear { record, value: cleared.clone() }), WriteSet::default());

        let is_converted = ValueVersion::of(old) != ValueVersion::of(cleared);
        if is_converted && self.note(NoteKind::RetiredValues, record, &change.key)?.is_none() {
            self.set_note(NoteKind::RetiredValues, change, Some(old.clone()));
        }
        // It may violate a new constraint, which the check has left to the steps.
        if is_converted {
            self.set_note(NoteKind::Unchecked, change, Some(self.step.name.clone().into()));
        }
        Ok(())
    }

    /// Say release 2 rewrites each task, and release 3 adds a required owner and fills it. If a user skips release 2, its step writes
    /// tasks without an owner. That must work.
    fn is_checked_later(&mut self, refusal: &Refusal) -> bool {
        let (Refusal::UniqueViolation { record, index } | Refusal::MissingReference { record, index }) = *refusal
        else {
            return false;
        };
        let newest = self.vtable(record);
        let has_constraint = |version: &RecordVtable| match refusal {
            Refusal::UniqueViolation { .. } => newest.same_index_in(index, version).is_some_and(|it| it.unique),
            _ => newest.counterpart(index, version.version).is_some_and(|it| it.index.reference.is_some()),
        };

        let presence = self.release.presence(newest, &self.versions, has_constraint);
        let was_added = !newest.versions().all(has_constraint);
        let is_visited_later = self.migration.steps.iter().skip(1).any(|it| it.declaration.source() == Some(record));
        if presence == Presence::Absent || (was_added && is_visited_later) {
            return true;
        }

        if let Presence::Unknown { since } = presence {
            self.hints.push(how_to_state(&self.program.catalog, record, since));
        }
        false
    }

    fn require_pause(&mut self, record: RecordId, version: u8) {
        let active = self.versions.active(record);
        if !self.is_paused(record) || active < Some(version) {
            self.unpaused.insert(record, version);
        }
        if active < Some(version) {
            // The closure runs again after the pause. Until then, it should see no error that it might report.
            self.versions.assume_active(record, version);
        }
    }

    fn with_retired_values(&self, record: RecordId, key: &[u8], value: Bytes) -> Result<StepRecord> {
        Ok(StepRecord { value, retired_values: self.note(NoteKind::RetiredValues, record, key)? })
    }

    fn note(&self, kind: NoteKind, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
        if !self.migration.noted.contains(&(kind, record)) {
            return Ok(None);
        }
        self.rows.get(&layout::note_key(record, kind as u8, key))
    }

    fn set_note(&mut self, kind: NoteKind, change: &Change, value: Option<Bytes>) {
        let mut changes = WriteSet::default();
        changes.rows.push((layout::note_key(change.record, kind as u8, &change.key).into(), value.clone()));
        self.add(StepWrite::Note { kind, record: change.record, key: change.key.clone(), value }, changes);
    }

    fn add(&mut self, write: StepWrite, changes: WriteSet) {
        self.rows.write(&changes);
        self.migration.follow(&write);
        self.bytes += write.bytes();
        self.writes.push(write);
    }

    fn is_ahead(&self, change: &Change) -> bool {
        Some(change.record) == self.source && change.key > self.current_key
    }

    pub(super) fn rows(&self) -> &TransactionView {
        &self.rows
    }

    pub(super) fn versions(&self) -> &Versions {
        &self.versions
    }

    pub(super) fn is_paused(&self, record: RecordId) -> bool {
        self.migration.paused.contains(&record)
    }

    pub(super) fn vtable(&self, record: RecordId) -> &'static RecordVtable {
        self.program.catalog.record(record).expect("the steps and the catalog have the same schema")
    }

    fn round(&self) -> u64 {
        self.rows.below().applied() + 1
    }

    fn error_of(&self, refusal: Refusal) -> Error {
        refusal.into_error(&self.program.catalog)
    }
}
