//! Chooses the next step of a preparation, on the leader and in a `Store`.
//!
//! A trial switches all record types together, and so does a program with pending migration steps.
//! Otherwise, a violation holds back only its own type: the others switch first, in a run
//! of their own. A type that the program cannot write before the switch is never held back, since released programs correct its records
//! after their start. Those records keep the claims that they can have.

use super::checker::Pass;
use super::{fingerprint, is_unwritable};
use crate::Error;
use crate::command::{PrepareCommand, PrepareStep};
use crate::level::Level;
use crate::machine::claims::has_rows;
use crate::machine::migration::{Stage, pending_steps};
use crate::machine::versions::{StoredVersions, Versions};
use crate::machine::write_rules::WriteRules;
use crate::schema::{Catalog, IndexId, IndexVtable, RecordId, RecordVtable};
use crate::storage::layout::UpgradeRow;
use crate::storage::{Constraint, Preparation, RisingType, UpgradePhase, UpgradePlan, View, Violations};

const LOG_TARGET: &str = "netabase::machine::prepare::preparer";

/// Puts wait for the last pass, so it should be short. It begins after a pass with at most this many records, or once the
/// passes no longer shrink.
const SHORT_PASS_RECORDS: usize = 256;

/// The programs that must all support an upgrade.
pub trait Programs {
    /// Returns the newest version that all of them read.
    fn readable(&self, record: RecordId) -> Option<u8>;

    fn have_retired(&self, record: RecordId) -> bool;

    /// Returns whether each has exactly the migration steps of this one.
    fn have_steps_of(&self, catalog: &Catalog) -> bool;
}

/// The one program of a `Store`.
impl Programs for Catalog {
    fn readable(&self, record: RecordId) -> Option<u8> {
        self.record(record).filter(|vtable| !vtable.retired).map(|vtable| vtable.version)
    }

    fn have_retired(&self, record: RecordId) -> bool {
        self.record(record).is_some_and(|vtable| vtable.retired)
    }

    fn have_steps_of(&self, _: &Catalog) -> bool {
        true
    }
}

/// Programs that define a pending version in different ways.
pub struct DifferentPrograms;

impl Programs for DifferentPrograms {
    fn readable(&self, _: RecordId) -> Option<u8> {
        None
    }

    fn have_retired(&self, _: RecordId) -> bool {
        false
    }

    fn have_steps_of(&self, _: &Catalog) -> bool {
        false
    }
}

/// Returns the upgrade that all programs support, and that has not switched yet. It is empty if it has only migration steps.
pub fn upgrade_plan(catalog: &Catalog, programs: &dyn Programs, versions: &Versions) -> Option<UpgradePlan> {
    let has_steps = match Stage::of(catalog, versions) {
        Stage::Finished => false,
        Stage::BeforeSwitch => true,
        Stage::Running | Stage::LacksStep(_) => return None,
    };

    let mut plan = UpgradePlan::default();
    for (record, vtable) in catalog.records() {
        let stored = versions.get(record);
        if vtable.retired && stored.is_some() && programs.have_retired(record) && !versions.is_retiring(record) {
            plan.retired.push(record);
        }
        // Steps write the newest versions.
        if has_steps && !vtable.retired && programs.readable(record) < Some(vtable.version) {
            return None;
        }
        // The upgrade of a running migration gives way to this one, so its records need their claims again.
        let is_repeated = versions.migration().is_some() && stored.is_some_and(StoredVersions::is_converting);
        if let Some(version) =
            programs.readable(record).filter(|version| is_repeated || Some(*version) > versions.active(record))
        {
            // This node has just returned to the old program, and is about to announce that.
            let new = vtable.at(version)?;
            let constraints = stored.map(|stored| new_constraints(catalog, new, stored)).unwrap_or_default();
            plan.rising.push(RisingType { record, version, constraints });
        }
    }

    // A leader without the steps of another node would erase the values that they copy.
    ((has_steps || !plan.is_empty()) && programs.have_steps_of(catalog)).then_some(plan)
}

pub(super) fn new_constraints(catalog: &Catalog, new: &RecordVtable, stored: &StoredVersions) -> Vec<Constraint> {
    let constraint = |index: &IndexVtable| Constraint {
        index: IndexId::named(index.name),
        unique: index.unique,
        target: index.reference.and_then(|reference| catalog.target(&reference)).map(|(target, _)| target),
    };
    let is_enforced_in = |wanted: &Constraint, version: u8| {
        new.at(version).and_then(|old| new.same_index_in(wanted.index, old)).map(constraint) == Some(*wanted)
    };
    let all = new.indexes.iter().map(constraint).filter(|it| it.unique || it.target.is_some());
    let mut constraints: Vec<Constraint> =
        all.filter(|wanted| !(stored.floor..=stored.active).all(|version| is_enforced_in(wanted, version))).collect();

    // The end of a `ttl` is a constraint, too: its records get no claims, and so never expire.
    let index = IndexId::expiry();
    let has_other_ttl =
        |old: &RecordVtable| old.index(index).or(new.index(index)).is_some() && new.same_index_in(index, old).is_none();
    if (stored.floor..=stored.active).filter_map(|version| new.at(version)).any(has_other_ttl) {
        constraints.push(Constraint { index, unique: false, target: None });
    }
    constraints
}

/// The state of one run. Apply each of its commands before you ask for the next one. After a failure, take a new `Preparer`.
pub struct Preparer {
    catalog: Catalog,
    rules: WriteRules,
    record_bytes_max: usize,
    /// Whether the switch waits for an operator.
    is_trial: bool,
    /// `None` before this one has begun a run.
    run: Option<u64>,
    pass: Option<Pass>,
    /// The number of records in the last pass. `None` before the end of the first one, which reads all records.
    last_reads: Option<usize>,
    /// Whether the switch has waited for an operator since that pass.
    has_waited: bool,
    /// The record types that this run leaves out.
    held_back: Vec<RecordId>,
    /// Whether the violating records switch with their types.
    accepts_violations: bool,
}

impl Preparer {
    pub fn new(catalog: &Catalog, record_bytes_max: usize, is_trial: bool) -> Preparer {
        let rules = WriteRules::new(catalog);
        Preparer {
            catalog: catalog.clone(),
            rules,
            record_bytes_max,
            is_trial,
            run: None,
            pass: None,
            last_reads: None,
            has_waited: false,
            held_back: Vec::new(),
            accepts_violations: false,
        }
    }

    /// Returns `None` if there is nothing to do now. With `is_report_old`, checks the writes since the last report. Runs the user's
    /// code, so call it on a thread that may block.
    pub fn next(
        &mut self,
        view: &View,
        programs: &dyn Programs,
        is_report_old: bool,
    ) -> Result<Option<PrepareCommand>, Error> {
        let versions = Versions::load(view)?;
        let plan = upgrade_plan(&self.catalog, programs, &versions).map(|plan| self.without_held_back(plan));
        let Some(preparation) = versions.preparation() else {
            return Ok(plan.map(|plan| self.begin(&versions, plan)));
        };

        let step = if preparation.phase == UpgradePhase::Switched {
            is_cleaned_up(&preparation.plan, programs, &versions, plan.is_some()).then_some(PrepareStep::End)
        } else if preparation.is_checking()
            && Some(preparation.run) == self.run
            && Some(&preparation.plan) == plan.as_ref()
        {
            self.check(view, &versions, preparation, is_report_old)?
        } else {
            Some(PrepareStep::Drop)
        };
        Ok(step.map(|step| PrepareCommand { run: preparation.run, step }))
    }

    fn without_held_back(&mut self, mut plan: UpgradePlan) -> UpgradePlan {
        if plan.rising.iter().all(|rising| self.held_back.contains(&rising.record)) {
            self.held_back.clear();
        }
        if !self.held_back.is_empty() {
            plan.rising.retain(|rising| !self.held_back.contains(&rising.record));
            // The old version of a type that waits may still refer to a retired one.
            plan.retired.clear();
        }
        plan
    }

    fn begin(&mut self, versions: &Versions, plan: UpgradePlan) -> PrepareCommand {
        let is_risky = |record| versions.active(record).is_some() && self.is_unwritable(versions, record);
        if !self.switches_together(versions) && plan.rising.iter().any(|rising| is_risky(rising.record)) {
            tracing::warn!(
                target: LOG_TARGET,
                "a record type with `from` and without `into` switches even if records fail the check: to keep the way back \
                 in such an upgrade, add `into` or use `Tuning::upgrade_trial`"
            );
        }

        let run = *self.run.insert(u64::from_be_bytes(crate::entropy::bytes()));
        self.pass = None;
        self.last_reads = None;
        self.has_waited = false;
        self.accepts_violations = false;
        PrepareCommand { run, step: PrepareStep::Begin(plan) }
    }

    fn check(
        &mut self,
        view: &View,
        versions: &Versions,
        preparation: &Preparation,
        is_report_old: bool,
    ) -> Result<Option<PrepareStep>, Error> {
        let plan = &preparation.plan;
        let may_switch = !self.is_trial || preparation.is_approved;
        let mut pass = match self.pass.take() {
            Some(pass) => pass,
            None if has_rows(view, plan, UpgradeRow::Lost)? => return Ok(Some(PrepareStep::FindOrphans)),
            None if is_pass_due(view, preparation, may_switch, is_report_old)? => {
                let is_accepted = |record: &RecordId| self.accepts_violations && self.is_unwritable(versions, *record);
                let accepted = plan.rising.iter().map(|rising| rising.record).filter(is_accepted).collect();
                Pass::new(view, self.last_reads.is_none(), accepted, self.migrated_types(versions, plan))
            }
            None => return Ok(None),
        };
        if let Some(step) = pass.next(view, &self.rules, plan, self.record_bytes_max)? {
            self.pass = Some(pass);
            return Ok(Some(step));
        }

        if !self.switches_together(versions) && !pass.violations.is_empty() {
            let waiting = self.waiting_types(versions, plan, &pass.violations);
            if waiting.is_empty() {
                self.accepts_violations = true;
                pass.violations.clear();
            } else if waiting.len() < plan.rising.len() {
                self.held_back.extend(waiting);
                return Ok(Some(PrepareStep::Drop));
            } else if !self.held_back.is_empty() {
                // Only a run with all types reports violations.
                self.held_back.clear();
                return Ok(Some(PrepareStep::Drop));
            }
        }

        // A `From` may compute the expiry time from the present. After a week's trial, "in one day" would lie in the past.
        let waits = !may_switch || !pass.violations.is_empty();
        if std::mem::replace(&mut self.has_waited, waits) && !waits && plan.rising.iter().any(RisingType::changes_ttl) {
            self.last_reads = None;
            return Ok(Some(PrepareStep::Report { round: pass.round, violations: Vec::new() }));
        }

        let has_shrunk = self.last_reads.replace(pass.reads).is_none_or(|before| pass.reads < before);
        let is_frozen = preparation.phase == UpgradePhase::Frozen;
        let is_busy =
            !is_frozen && pass.reads > SHORT_PASS_RECORDS && has_shrunk && has_rows(view, plan, UpgradeRow::Unchecked)?;
        Ok(Some(if waits || is_busy {
            PrepareStep::Report { round: pass.round, violations: pass.violations }
        } else if is_frozen && Stage::of(&self.catalog, versions) == Stage::BeforeSwitch {
            let steps = pending_steps(&self.catalog, versions).into_iter().cloned().collect();
            PrepareStep::SwitchWithSteps(fingerprint(&self.catalog, plan, versions), steps)
        } else if is_frozen && versions.level() >= Level::FOURTH {
            PrepareStep::SwitchTo(fingerprint(&self.catalog, plan, versions))
        } else if is_frozen {
            PrepareStep::Switch
        } else {
            PrepareStep::Freeze
        }))
    }

    fn switches_together(&self, versions: &Versions) -> bool {
        self.is_trial || Stage::of(&self.catalog, versions) != Stage::Finished
    }

    /// Returns the types whose violations the pending steps may correct: their sources, and those that refer to a type that they fill.
    fn migrated_types(&self, versions: &Versions, plan: &UpgradePlan) -> Vec<RecordId> {
        let mut migrated = Vec::from_iter(pending_steps(&self.catalog, versions).iter().map(|step| step.source));
        if migrated.is_empty() {
            return migrated;
        }

        // During a migration, a type that was new has its version already.
        let is_filled = |target| versions.active(target).is_none() || versions.migration().is_some();
        for rising in &plan.rising {
            if rising.constraints.iter().filter_map(|constraint| constraint.target).any(is_filled) {
                migrated.push(rising.record);
            }
        }
        migrated
    }

    fn is_unwritable(&self, versions: &Versions, record: RecordId) -> bool {
        self.catalog.record(record).is_some_and(|vtable| is_unwritable(vtable, versions.active(record)))
    }

    /// Returns the record types that cannot switch before these violations are corrected.
    fn waiting_types(&self, versions: &Versions, plan: &UpgradePlan, violations: &[Violations]) -> Vec<RecordId> {
        let mut waiting = Vec::from_iter(violations.iter().map(|violations| RecordId::named(&violations.name)));
        waiting.retain(|record| !self.is_unwritable(versions, *record));
        if waiting.is_empty() {
            return waiting;
        }

        // No reference may lead to a type with a `ttl`, so both ends switch together if one of these changes.
        for (record, vtable) in self.catalog.records().filter(|(record, _)| plan.rising(*record).is_some()) {
            let references = vtable.versions().flat_map(|version| version.indexes).filter_map(|index| index.reference);
            for (target, _) in references.filter_map(|reference| self.catalog.target(&reference)) {
                if plan.rising(target).is_some_and(RisingType::changes_ttl) {
                    waiting.extend([record, target]);
                }
            }
        }
        waiting.sort_unstable();
        waiting.dedup();
        waiting
    }
}

fn is_pass_due(view: &View, preparation: &Preparation, may_switch: bool, is_report_old: bool) -> Result<bool, Error> {
    for violations in &preparation.violations {
        if !violations.still_hold(view)? {
            return Ok(true);
        }
    }
    Ok(preparation.checked_round < Some(preparation.requested_round)
        || preparation.phase == UpgradePhase::Frozen
        || (may_switch && preparation.violations.is_empty())
        || (is_report_old && has_rows(view, &preparation.plan, UpgradeRow::Unchecked)?))
}

/// Returns whether the records of a switched upgrade are converted or removed. A stuck conversion gives way to the next upgrade,
/// which may correct it. So does a running migration, whose steps that upgrade takes over.
fn is_cleaned_up(plan: &UpgradePlan, programs: &dyn Programs, versions: &Versions, has_next: bool) -> bool {
    if versions.migration().is_some() {
        return has_next;
    }
    let is_converted = |stored: &StoredVersions| !stored.is_converting() || (has_next && stored.stuck().is_some());
    plan.rising.iter().all(|rising| versions.get(rising.record).is_none_or(is_converted))
        && plan.retired.iter().all(|record| versions.get(*record).is_none() || !programs.have_retired(*record))
}
