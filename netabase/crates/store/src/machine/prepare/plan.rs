//! Finds the upgrade that is due: the new versions with their new constraints, and the retired types.

use crate::machine::migration::{Stage, check_step_names};
use crate::machine::versions::{StoredVersions, Versions};
use crate::schema::{Catalog, IndexId, IndexVtable, RecordId, RecordVtable};
use crate::storage::{Constraint, RisingType, UpgradePlan};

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
        // The start of a node could not detect this if its log was still ahead of its records.
        Stage::BeforeSwitch => check_step_names(catalog, versions).is_ok().then_some(true)?,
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
