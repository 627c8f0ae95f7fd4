//! Tells an operator what the upgrade to this program does. It reads one view, and changes nothing.

use serde::{Deserialize, Serialize};

use super::checker::{Checked, Step};
use super::plan::new_constraints;
use crate::Error;
use crate::machine::migration::pending_steps;
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::schema::{Catalog, Effects, Plan, RecordId};
use crate::storage::{RisingType, Rows, RowsExt, View, layout};

/// How many violating records of one type are named.
pub const VIOLATIONS_MAX: usize = 100;

/// What a schema upgrade does to one record type. The texts are for people, and may change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedChange {
    /// The stored name of the record type.
    pub name: String,
    /// The oldest version that its records have. `None` if the type is new.
    pub from: Option<u8>,
    /// The version of the program. `None` if the type is retired.
    pub to: Option<u8>,
    /// The number of its records.
    pub records: u64,
    /// The new fields, variants and indexes.
    pub added: Vec<String>,
    /// The values that get another name, type or encoding, and the pending migration steps for these records with their progress.
    pub converted: Vec<String>,
    /// The values and indexes that are gone after the upgrade.
    pub erased: Vec<String>,
    /// The number of records that do not fit the new version.
    pub violating_records: u64,
    /// The key, the cause and the remedy for the first 100 of them.
    pub violations: Vec<String>,
}

/// Returns the changes, sorted by name. Runs the user's code, and keeps the new unique values of one record type in memory.
pub fn planned_changes(view: &View, catalog: &Catalog, record_bytes_max: usize) -> Result<Vec<PlannedChange>, Error> {
    let versions = Versions::load(view)?;
    let rules = WriteRules::new(catalog);
    let mut changes = Vec::new();
    for descriptor in catalog.descriptor().records() {
        let record = RecordId::named(&descriptor.name);
        let Some(vtable) = catalog.record(record) else { continue };
        let stored = versions.get(record);
        let from = stored.map(|stored| stored.floor);
        let to = (!vtable.retired).then_some(vtable.version);

        let mut steps = pending_steps(catalog, &versions);
        steps.retain(|step| step.source() == Some(record));

        let Effects { added, converted, erased } = match (from, to) {
            _ if from == to && steps.is_empty() => continue,
            _ if from == to => Effects::default(),
            (None, _) => Effects { added: vec!["the record type".to_owned()], ..Effects::default() },
            (_, None) => Effects { erased: vec!["all its records".to_owned()], ..Effects::default() },
            (Some(from), _) => descriptor.effects_after(from),
        };

        let mut change = PlannedChange {
            name: descriptor.name.clone(),
            from,
            to,
            records: view.count(&Plan::all(record), vtable)?,
            added,
            converted,
            erased,
            violating_records: 0,
            violations: Vec::new(),
        };

        for step in steps {
            let visited = versions.migration().map_or(0, |migration| migration.visited_records(step));
            let all = change.records.max(visited);
            change.converted.push(format!("each record with the step `{}` ({visited} of {all} done)", step.name));
        }

        if let Some((stored, version)) = stored.zip(to)
            && from != to
        {
            let rising = RisingType { record, version, constraints: new_constraints(catalog, vtable, stored) };
            add_violations(
                &mut change,
                view,
                Step::new(view, &rules, &rising, vtable, record_bytes_max).ignoring_stored_claims(),
            )?;
        }
        changes.push(change);
    }
    Ok(changes)
}

fn add_violations(change: &mut PlannedChange, view: &View, mut step: Step<'_>) -> Result<(), Error> {
    for row in view.scan_prefix(&layout::record_prefix(RecordId::named(&change.name)))? {
        view.on_rows(1)?;
        let key = layout::split_record_key(&row?.0).unwrap_or_default();
        let Checked::Violates(violation) = step.check(&key)? else { continue };
        change.violating_records += 1;
        if change.violations.len() < VIOLATIONS_MAX {
            change.violations.push(violation.reason);
        }
    }
    Ok(())
}
