//! Upgrades a record type: from one round on, records are written in a later version, and the existing rows are
//! converted.
//!
//! Invariants:
//! - Each action does what is due when it is applied, so it does not matter who proposes it, when, or how often.
//! - The descriptor in the store matches the versions that are written.

use super::convert;
use super::schema::descriptor_row;
use super::versions::{self, StoredVersions, Versions};
use super::write_rules::WriteRules;
use crate::Error;
use crate::command::Conversion;
use crate::schema::{Catalog, RecordId};
use crate::storage::{Draft, Rows, WriteSet, layout};

const LOG_TARGET: &str = "netabase::machine::upgrade";

/// Activates the newest version that all members can read. If it is active already and nodes convert by
/// themselves, converts more rows, and removes those that have expired by `now_ms`.
pub(super) fn upgrade(
    (catalog, write_rules): (&Catalog, &WriteRules),
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    record: RecordId,
    (readable, now_ms): (Option<u8>, u64),
) -> Result<(), Error> {
    if let Some(version) = readable.filter(|version| Some(*version) > versions.active(record)) {
        return activate(catalog, versions, draft, record, version);
    }
    if versions.converts_locally() {
        convert::step(write_rules, versions, draft, (record, now_ms), None)?;
    }
    Ok(())
}

/// From now on, records of this type are written in this version.
pub(super) fn activate(
    catalog: &Catalog,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    record: RecordId,
    version: u8,
) -> Result<(), Error> {
    if versions.active(record) >= Some(version) {
        return Ok(());
    }
    let vtable = catalog.record(record);
    if vtable.is_none_or(|vtable| vtable.at(version).is_none()) {
        // The other nodes continue with this version, but this node cannot. It must stop before it answers anything else.
        let (name, ours) = vtable.map_or(("?", 0), |vtable| (vtable.name, vtable.version));
        return Err(versions::unknown_version(name, ours, version));
    }

    let before = versions.get(record).cloned();
    let after = before.map_or_else(|| StoredVersions::new(version), |before| before.with_active(version));
    let mut rows = versions.set(record, after)?;

    let descriptor_key = layout::meta_key(layout::META_DESCRIPTOR);
    let stored = draft.get(&descriptor_key)?;
    rows.put(descriptor_key, descriptor_row(catalog, versions, stored.as_deref())?.into());
    draft.write(rows);
    Ok(())
}

/// Converts more rows, with the values of the leader. Has no effect unless their version is the one to which rows are converted.
pub(super) fn apply_conversion(
    write_rules: &WriteRules,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    conversion: &Conversion,
) -> Result<(), Error> {
    let Conversion { record, version, now_ms, .. } = *conversion;
    if versions.active(record) != Some(version) || versions.converts_locally() {
        return Ok(());
    }
    let proposed = |old: &[u8]| conversion.result_for(old).cloned();
    convert::step(write_rules, versions, draft, (record, now_ms), Some(&proposed))
}

/// Removes the next records of a retired type. If there are none, removes its versions, so that it can no longer be written and
/// programs need not know it.
pub(super) fn retire(
    write_rules: &WriteRules,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    record: RecordId,
    round: u64,
) -> Result<(), Error> {
    let (mut removals, mut bytes) = (Vec::new(), 0);
    for row in draft.scan_prefix(&layout::record_prefix(record))?.take(convert::STEP_ROWS) {
        let (row_key, row) = row?;
        let key = layout::split_record_key(&row_key).unwrap_or_default();
        // The index rows of a damaged record cannot be found, and stay.
        removals.push(write_rules.removal(draft, versions, (record, &key), round)?.unwrap_or_else(|| {
            let mut removal = WriteSet::default();
            removal.replace(row_key, Some(&row), None);
            removal
        }));
        bytes += row.len();
        if bytes >= convert::STEP_BYTES {
            break;
        }
    }
    if removals.is_empty() {
        let name = write_rules.vtable(record).map_or("?", |vtable| vtable.name);
        tracing::info!(target: LOG_TARGET, name, "removed all records of a retired type");
        removals.push(versions.remove(record));
    }
    removals.into_iter().for_each(|removal| draft.write(removal));
    Ok(())
}

#[cfg(test)]
mod tests;
