//! Chooses the next step of a preparation, on the leader and in a `Store`.

use super::checker::{Findings, Pass};
use super::fingerprint;
use super::plan::{Programs, upgrade_plan};
use crate::Error;
use crate::command::{PrepareCommand, PrepareStep};
use crate::machine::claims::has_rows;
use crate::machine::migration::{Stage, pending_steps};
use crate::machine::versions::{StoredVersions, Versions};
use crate::machine::write_rules::WriteRules;
use crate::schema::{Catalog, RecordId};
use crate::storage::layout::UpgradeRow;
use crate::storage::{Preparation, RisingType, StepFailure, UpgradePhase, UpgradePlan, View, Violations};

/// Puts wait for the last pass, so it should be short. It begins after a pass with at most this many records, or once the
/// passes no longer shrink.
const SHORT_PASS_RECORDS: usize = 256;

/// What the owner of a [`Preparer`] must do next.
#[derive(Debug)]
pub enum Next {
    Apply(PrepareCommand),
    /// Rehearse the steps on this view, and pass the result to [`Preparer::on_rehearsal`].
    Rehearse(Box<View>),
    Wait,
}

/// Whether the migration steps must pass a rehearsal before the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rehearsals {
    Needed,
    /// This is the rehearsal, or no record has changed since it.
    Unneeded,
}

/// The last rehearsal of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rehearsed {
    NotYet,
    Passed { round: u64 },
    Failed,
}

/// The state of one run. Apply each of its commands before you ask for the next one. After a failure, take a new `Preparer`.
pub struct Preparer {
    catalog: Catalog,
    rules: WriteRules,
    record_bytes_max: usize,
    /// Whether the switch waits for an operator.
    is_trial: bool,
    rehearsals: Rehearsals,
    /// `None` before this one has begun a run.
    run: Option<u64>,
    pass: Option<Pass>,
    /// The number of records in the last pass. `None` before the end of the first one, which reads all records.
    last_reads: Option<usize>,
    /// Whether the switch has waited for an operator since that pass.
    has_waited: bool,
    rehearsed: Rehearsed,
    /// Whether the next pass is due although the last report has violations that still hold.
    is_report_outdated: bool,
    /// Those of the last pass that has read all records.
    findings: Findings,
}

impl Preparer {
    pub fn new(catalog: &Catalog, record_bytes_max: usize, is_trial: bool, rehearsals: Rehearsals) -> Preparer {
        Preparer {
            catalog: catalog.clone(),
            rules: WriteRules::new(catalog),
            record_bytes_max,
            is_trial,
            rehearsals,
            run: None,
            pass: None,
            last_reads: None,
            has_waited: false,
            rehearsed: Rehearsed::NotYet,
            is_report_outdated: false,
            findings: Findings::default(),
        }
    }

    /// Returns one that continues this run on a branch, without a trial.
    pub fn for_rehearsal(&self) -> Preparer {
        Preparer {
            run: self.run,
            last_reads: self.last_reads,
            is_report_outdated: true,
            findings: self.findings.clone(),
            ..Preparer::new(&self.catalog, self.record_bytes_max, false, Rehearsals::Unneeded)
        }
    }

    pub(in crate::machine) fn findings(&self) -> &Findings {
        &self.findings
    }

    /// With `is_report_old`, checks the writes since the last report. Runs the user's code, so call it on a thread that may block.
    pub fn next(&mut self, view: &View, programs: &dyn Programs, is_report_old: bool) -> Result<Next, Error> {
        let versions = Versions::load(view)?;
        let plan = upgrade_plan(&self.catalog, programs, &versions);
        let Some(preparation) = versions.preparation() else {
            return Ok(plan.map_or(Next::Wait, |plan| self.begin(plan)));
        };

        if preparation.phase == UpgradePhase::Switched {
            let has_ended = is_cleaned_up(&preparation.plan, programs, &versions, plan.is_some());
            return Ok(if has_ended { apply(preparation, PrepareStep::End) } else { Next::Wait });
        }
        if !preparation.is_checking() || Some(preparation.run) != self.run || Some(&preparation.plan) != plan.as_ref() {
            return Ok(apply(preparation, PrepareStep::Drop));
        }
        self.check(view, &versions, preparation, is_report_old)
    }

    /// Takes the result of a rehearsal on this view. Returns the report of a failure.
    pub fn on_rehearsal(&mut self, view: &View, failure: Option<StepFailure>) -> Result<Next, Error> {
        let round = view.applied();
        let versions = Versions::load(view)?;
        let (Some(failure), Some(preparation)) = (failure, versions.preparation()) else {
            self.rehearsed = Rehearsed::Passed { round };
            self.is_report_outdated = true;
            return Ok(Next::Wait);
        };
        self.rehearsed = Rehearsed::Failed;
        self.has_waited = true;

        // Tools and clients read only the violations.
        let mut rising = preparation.plan.rising.iter().map(|rising| rising.record);
        let vtable = self.catalog.record(failure.record).or_else(|| self.catalog.record(rising.next()?));
        let name = vtable.map_or(&*failure.step, |vtable| vtable.name).to_owned();
        let violations =
            vec![Violations { name, records: 1, reason: failure.to_refusal().to_string(), causes: Vec::new() }];
        Ok(apply(preparation, PrepareStep::ReportFailure { round, violations, failure }))
    }

    fn begin(&mut self, plan: UpgradePlan) -> Next {
        let run = *self.run.insert(u64::from_be_bytes(crate::entropy::bytes()));
        self.pass = None;
        self.last_reads = None;
        self.has_waited = false;
        self.rehearsed = Rehearsed::NotYet;
        Next::Apply(PrepareCommand { run, step: PrepareStep::Begin(plan) })
    }

    fn check(
        &mut self,
        view: &View,
        versions: &Versions,
        preparation: &Preparation,
        is_report_old: bool,
    ) -> Result<Next, Error> {
        let plan = &preparation.plan;
        let mut pass = match self.pass.take() {
            Some(pass) => pass,
            None if has_rows(view, plan, UpgradeRow::Lost)? => return Ok(apply(preparation, PrepareStep::FindOrphans)),
            None if self.is_pass_due(view, preparation, is_report_old)? => {
                Pass::new(view, self.last_reads.is_none(), self.migrated_types(versions, preparation))
            }
            None => return Ok(Next::Wait),
        };
        if let Some(step) = pass.next(view, &self.rules, plan, self.record_bytes_max)? {
            self.pass = Some(pass);
            return Ok(apply(preparation, step));
        }
        self.on_end_of_pass(view, versions, preparation, pass)
    }

    fn on_end_of_pass(
        &mut self,
        view: &View,
        versions: &Versions,
        preparation: &Preparation,
        pass: Pass,
    ) -> Result<Next, Error> {
        let plan = &preparation.plan;
        let violations = pass.findings.violations.clone();
        let is_blocked = !violations.is_empty();
        let report = apply(preparation, PrepareStep::Report { round: pass.round, violations });
        if self.last_reads.is_none() {
            self.findings = pass.findings;
        }
        if is_blocked {
            self.rehearsed = Rehearsed::NotYet;
        }
        self.is_report_outdated = false;

        // A `From` may compute the expiry time from the present. After a week's trial, "in one day" would lie in the past.
        let waits = !self.may_switch(preparation) || is_blocked;
        if std::mem::replace(&mut self.has_waited, waits) && !waits && plan.rising.iter().any(RisingType::changes_ttl) {
            self.last_reads = None;
            return Ok(report);
        }

        let has_shrunk = self.last_reads.replace(pass.reads).is_none_or(|before| pass.reads < before);
        if !is_blocked && self.is_rehearsal_due(versions, preparation) {
            return Ok(Next::Rehearse(Box::new(view.clone())));
        }

        let is_frozen = preparation.phase == UpgradePhase::Frozen;
        let is_busy =
            !is_frozen && pass.reads > SHORT_PASS_RECORDS && has_shrunk && has_rows(view, plan, UpgradeRow::Unchecked)?;
        if waits || is_busy {
            return Ok(report);
        }
        Ok(apply(preparation, if is_frozen { self.switch(versions, plan) } else { PrepareStep::Freeze }))
    }

    fn switch(&self, versions: &Versions, plan: &UpgradePlan) -> PrepareStep {
        let fingerprint = fingerprint(&self.catalog, plan, versions);
        if Stage::of(&self.catalog, versions) == Stage::BeforeSwitch {
            let steps = pending_steps(&self.catalog, versions).into_iter().cloned().collect();
            PrepareStep::SwitchWithSteps(fingerprint, steps)
        } else {
            PrepareStep::SwitchTo(fingerprint)
        }
    }

    fn may_switch(&self, preparation: &Preparation) -> bool {
        !self.is_trial || preparation.is_approved
    }

    fn is_pass_due(&self, view: &View, preparation: &Preparation, is_report_old: bool) -> Result<bool, Error> {
        for violations in &preparation.violations {
            if !violations.still_hold(view)? {
                return Ok(true);
            }
        }
        Ok(preparation.checked_round < Some(preparation.requested_round)
            || preparation.phase == UpgradePhase::Frozen
            || (self.may_switch(preparation) && preparation.violations.is_empty())
            || self.is_report_outdated
            || (is_report_old && self.rehearsed == Rehearsed::Failed)
            || (is_report_old && has_rows(view, &preparation.plan, UpgradeRow::Unchecked)?))
    }

    /// An operator's request covers all earlier writes, so it needs a new rehearsal. Puts must not wait for one.
    fn is_rehearsal_due(&self, versions: &Versions, preparation: &Preparation) -> bool {
        let is_current = match self.rehearsed {
            Rehearsed::Passed { round } => round >= preparation.requested_round,
            Rehearsed::NotYet | Rehearsed::Failed => false,
        };
        self.rehearsals == Rehearsals::Needed
            && !is_current
            && preparation.phase != UpgradePhase::Frozen
            && Stage::of(&self.catalog, versions) == Stage::BeforeSwitch
    }

    /// Returns the types whose duplicates and missing references are left to the pending steps.
    fn migrated_types(&self, versions: &Versions, preparation: &Preparation) -> Vec<RecordId> {
        let rising = preparation.plan.rising.iter();
        let pending = pending_steps(&self.catalog, versions);
        if pending.is_empty() {
            return Vec::new();
        }

        // A step may correct any type, and a rehearsal shows whether it does.
        if self.rehearsals == Rehearsals::Unneeded || self.is_rehearsal_due(versions, preparation) {
            return rising.map(|rising| rising.record).collect();
        }

        // Later writes must not hold the switch back forever. So the sources are trusted, and the types that refer to a new one.
        // During a migration, a type that was new has its version already.
        let is_filled = |target| versions.active(target).is_none() || versions.migration().is_some();
        let mut migrated = Vec::from_iter(pending.iter().filter_map(|step| step.source()));
        for rising in rising {
            if rising.constraints.iter().filter_map(|constraint| constraint.target).any(is_filled) {
                migrated.push(rising.record);
            }
        }
        migrated
    }
}

fn apply(preparation: &Preparation, step: PrepareStep) -> Next {
    Next::Apply(PrepareCommand { run: preparation.run, step })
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
