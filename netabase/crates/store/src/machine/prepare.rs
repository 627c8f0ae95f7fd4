//! Checks all records against a new program before the point of no return.
//!
//! ```text
//! check    the old versions and constraints hold; the leader converts each record on trial, and stores its claims
//! rehearse the leader runs the pending migration steps on a branch (`machine::rehearsal`)
//! switch   one round activates all new versions, if no record is unchecked; the new constraints then hold through the claims
//! migrate  `machine::migration` runs the program's pending steps
//! convert  `machine::convert` replaces each value, and its claims by index rows
//! ```
//! Invariants:
//! - No step before the switch needs the new program, or changes a record. So the old program can return.
//! - A record that violates the new version stays unchecked, unless migration steps may correct it.
//! - All record types switch together.

mod checker;
mod plan;
mod preparer;
mod report;

pub use self::checker::conversion_growth;
pub(crate) use self::plan::Programs;
pub use self::plan::{DifferentPrograms, upgrade_plan};
pub use self::preparer::{Next, Preparer, Rehearsals};
pub use self::report::{PlannedChange, VIOLATIONS_MAX, planned_changes};
use super::claims::{self, first_keys, has_rows};
use super::migration;
use super::upgrade::activate;
use super::versions::Versions;
use crate::Error;
use crate::batch_size::batch_size;
use crate::command::{CheckedRecord, PrepareCommand, PrepareStep};
use crate::schema::{Catalog, Fingerprint, IndexId, RecordVtable};
use crate::storage::layout::UpgradeRow;
use crate::storage::{Draft, Preparation, RisingType, Rows, RowsExt, UpgradePhase, UpgradePlan, WriteSet};

/// The most records whose rows one step changes.
const STEP_RECORDS: usize = 256;

/// Applies a step. One that comes too late has no effect.
pub(super) fn execute(
    catalog: &Catalog,
    programs: &dyn Programs,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    PrepareCommand { run, step }: &PrepareCommand,
    round: u64,
) -> Result<(), Error> {
    let mut preparation = match (versions.preparation(), step) {
        (None, PrepareStep::Begin(plan)) => Preparation {
            run: *run,
            plan: plan.clone(),
            phase: UpgradePhase::Checking,
            checked_round: None,
            violations: Vec::new(),
            requested_round: 0,
            is_approved: false,
            failed_step: None,
        },
        (Some(current), _) if current.run == *run && is_in_time(step, current.phase) => current.clone(),
        _ => return Ok(()),
    };

    match step {
        PrepareStep::Begin(_) => {}
        PrepareStep::Checked { record, round, records } => {
            let Some(rising) = preparation.plan.rising(*record) else { return Ok(()) };
            return records.iter().try_for_each(|checked| store_result(draft, rising, *round, checked));
        }
        PrepareStep::FindOrphans => return find_orphans(draft, &preparation.plan),
        PrepareStep::Report { round, violations } | PrepareStep::ReportFailure { round, violations, .. } => {
            preparation.failed_step = step.failure().cloned();
            preparation.checked_round = Some(*round);
            preparation.violations.clone_from(violations);
            preparation.is_approved &= violations.is_empty();
            preparation.phase = UpgradePhase::Checking;
        }
        PrepareStep::Request { approves } => {
            preparation.requested_round = round;
            preparation.is_approved |= approves;
        }
        PrepareStep::Freeze => preparation.phase = UpgradePhase::Frozen,
        PrepareStep::Switch
        | PrepareStep::SwitchTo(_)
        | PrepareStep::SwitchWithSteps(..)
        | PrepareStep::SwitchDespiteViolations => {
            let plan = &preparation.plan;
            find_orphans(draft, plan)?;
            // A node may have returned to the old program since the check.
            let is_supported = plan.rising.iter().all(|it| programs.readable(it.record) >= Some(it.version))
                && plan.retired.iter().all(|record| programs.have_retired(*record));
            if !is_supported
                || (*step != PrepareStep::SwitchDespiteViolations && has_rows(draft, plan, UpgradeRow::Unchecked)?)
                || has_rows(draft, plan, UpgradeRow::Lost)?
            {
                return Ok(());
            }

            let ours = fingerprint(catalog, plan, versions);
            for rising in &plan.rising {
                activate(catalog, versions, draft, rising.record, rising.version)?;
            }
            if matches!(step, PrepareStep::SwitchTo(theirs) | PrepareStep::SwitchWithSteps(theirs, _) if *theirs != ours)
            {
                return Err(Error::SchemaMismatch {
                    ours: "a version that was pending".to_owned(),
                    theirs: "another one with that number, which is now in use; start the program of the other nodes"
                        .to_owned(),
                });
            }
            if let PrepareStep::SwitchWithSteps(_, steps) = step {
                draft.write(migration::begin(versions, plan, steps, round));
            }
            preparation.phase = UpgradePhase::Switched;
            preparation.violations.clear();
            preparation.failed_step = None;
        }
        PrepareStep::Drop | PrepareStep::End => {
            preparation.phase = UpgradePhase::Dropping;
            preparation.violations.clear();
            preparation.failed_step = None;
            if !drop_rows(draft, &preparation.plan)? {
                draft.write(versions.set_preparation(None));
                return Ok(());
            }
        }
    }
    draft.write(versions.set_preparation(Some(preparation)));
    Ok(())
}

/// Hashes the versions that a plan activates.
fn fingerprint(catalog: &Catalog, plan: &UpgradePlan, versions: &Versions) -> Fingerprint {
    let mut hashes = Vec::new();
    for rising in &plan.rising {
        let name = catalog.record(rising.record).map_or("", |vtable| vtable.name);
        let first = versions.active(rising.record).map_or(rising.version, |active| active.saturating_add(1));
        let activated = (first..=rising.version).filter_map(|version| catalog.descriptor().version(name, version));
        hashes.extend(activated.flat_map(|version| version.exact_fingerprint().0));
    }
    Fingerprint::of("netabase 2026 activated versions 1", &hashes)
}

/// Up to 0.1.5, a type with `from` and without `into` has switched together with its violating records.
fn is_unwritable(newest: &RecordVtable, version: Option<u8>) -> bool {
    newest.versions().any(|vtable| Some(vtable.version) > version && !vtable.writes_before)
}

/// Returns whether a switch may have left violating records that the conversion has not tried yet. Fails if one is stuck.
pub fn awaits_unchecked(rows: &dyn Rows, catalog: &Catalog) -> Result<bool, Error> {
    let versions = Versions::load(rows)?;
    if versions.migration().is_some() {
        return Ok(false);
    }
    let mut awaits = false;
    for (record, vtable) in catalog.records() {
        // A later version may correct the record, and has a check of its own.
        let Some(stored) = versions.get(record).filter(|stored| stored.active == vtable.version && !vtable.retired)
        else {
            continue;
        };
        let Some(pass) = &stored.pass else { continue };
        if pass.is_stuck(rows, record, stored.active)? {
            let reason = pass.reason.clone().unwrap_or_default();
            return Err(Error::ConversionStuck { record: vtable.name.to_owned(), records: pass.stuck, reason });
        }
        awaits |= is_unwritable(vtable, Some(stored.floor));
    }
    Ok(awaits)
}

fn is_in_time(step: &PrepareStep, phase: UpgradePhase) -> bool {
    match phase {
        UpgradePhase::Checking | UpgradePhase::Frozen => true,
        UpgradePhase::Switched => *step == PrepareStep::End,
        UpgradePhase::Dropping => *step == PrepareStep::Drop,
    }
}

/// Stores the claims of a record, or leaves it unchecked.
fn store_result(draft: &mut Draft<'_>, rising: &RisingType, round: u64, checked: &CheckedRecord) -> Result<(), Error> {
    let CheckedRecord { key, claims } = checked;
    if draft.stored(rising.record, key)?.is_none_or(|(written, _)| written > round) {
        // That write has left it unchecked.
        return Ok(());
    }
    let mut claims = claims.as_deref();
    for claim in claims.unwrap_or_default() {
        if claims::clash(draft, rising, key, claim)?.is_some() {
            claims = None;
        }
    }

    let mut changes = WriteSet::default();
    claims::remove(draft, rising.record, key, &mut changes)?;
    claims::add(rising.record, key, claims.unwrap_or_default(), &mut changes);
    claims::set_flag(draft, UpgradeRow::Unchecked.key(rising.record, key), claims.is_none(), &mut changes)?;
    draft.write(changes);
    Ok(())
}

fn find_orphans(draft: &mut Draft<'_>, plan: &UpgradePlan) -> Result<(), Error> {
    let mut left = batch_size(STEP_RECORDS);
    for rising in &plan.rising {
        for lost in first_keys(draft, UpgradeRow::Lost, rising.record, left)? {
            let index = IndexId(u32::from_be_bytes(lost.first_chunk().copied().unwrap_or_default()));
            let claim = (index, lost.slice(lost.len().min(size_of::<IndexId>())..));
            for key in claims::claimants(draft, rising.record, &claim, left)? {
                store_result(draft, rising, u64::MAX, &CheckedRecord { key, claims: None })?;
                left -= 1;
            }
            if left == 0 {
                return Ok(());
            }
            draft.write(WriteSet::of_row(draft, UpgradeRow::Lost.key(rising.record, &lost), None)?);
        }
    }
    Ok(())
}

/// Removes some rows of the check. Returns whether there were any.
fn drop_rows(draft: &mut Draft<'_>, plan: &UpgradePlan) -> Result<bool, Error> {
    let kinds = [UpgradeRow::Claims, UpgradeRow::Unchecked, UpgradeRow::Lost];
    for (record, kind) in plan.rising.iter().flat_map(|rising| kinds.map(|kind| (rising.record, kind))) {
        let mut changes = WriteSet::default();
        for key in first_keys(draft, kind, record, batch_size(STEP_RECORDS))? {
            match kind {
                UpgradeRow::Claims => claims::remove(draft, record, &key, &mut changes)?,
                _ => claims::set_flag(draft, kind.key(record, &key), false, &mut changes)?,
            }
        }
        if !changes.rows.is_empty() {
            draft.write(changes);
            return Ok(true);
        }
    }
    Ok(false)
}
