//! The rows with which an upgrade enforces its new constraints for records that are not converted yet.
//!
//! A *claim* is the index row that a record will have after its conversion, under the id [`IndexId::claims`].
//!
//! Invariants:
//! - A record has claims only for its current value. Each write removes them.
//! - Before the switch, each put leaves its record *unchecked*, and each removal of a claimed target is noted as *lost*.

use bytes::Bytes;

use super::versions::Versions;
use crate::Error;
use crate::command::Claim;
#[cfg(doc)]
use crate::schema::IndexId;
use crate::schema::{RecordId, codec};
use crate::storage::layout::{self, UpgradeRow};
use crate::storage::{Constraint, RisingType, Rows, RowsExt, UpgradePhase, UpgradePlan, WriteSet, decode_claims};

/// Why a record cannot have a claim.
pub(super) enum Clash {
    /// The record with this key has it.
    Taken(Bytes),
    /// The record of this type to which it refers is missing.
    Orphan(RecordId),
}

pub(super) fn clash(rows: &dyn Rows, rising: &RisingType, key: &Bytes, claim: &Claim) -> Result<Option<Clash>, Error> {
    let Some(Constraint { unique, target, .. }) = rising.constraints.iter().find(|it| it.index == claim.0) else {
        return Ok(None);
    };
    if let Some(target) = *target
        && rows.undoomed(target, &claim.1)?.is_none()
    {
        return Ok(Some(Clash::Orphan(target)));
    }
    let holder = if *unique { claimants(rows, rising.record, claim, 1)?.pop() } else { None };
    Ok(holder.filter(|holder| holder != key).map(Clash::Taken))
}

/// Returns the keys of the first records with this claim.
pub(super) fn claimants(
    rows: &dyn Rows,
    record: RecordId,
    (index, index_key): &Claim,
    limit: usize,
) -> Result<Vec<Bytes>, Error> {
    let prefix = layout::index_key_prefix(record, index.claims(), index_key);
    rows.scan_prefix(&prefix)?.take(limit).map(|row| Ok(row?.0.slice(prefix.len()..))).collect()
}

/// Gives claims to a record that has none.
pub(super) fn add(record: RecordId, key: &[u8], claims: &[Claim], changes: &mut WriteSet) {
    if claims.is_empty() {
        return;
    }
    let list = codec::encode(&claims).expect("plain data always encodes");
    changes.replace(UpgradeRow::Claims.key(record, key), None, Some(list.into()));
    for (index, index_key) in claims {
        changes.replace(
            layout::index_key(record, index.claims(), index_key, key),
            None,
            Some(layout::index_value(index_key)),
        );
    }
}

pub(super) fn remove(rows: &dyn Rows, record: RecordId, key: &[u8], changes: &mut WriteSet) -> Result<(), Error> {
    let row_key = UpgradeRow::Claims.key(record, key);
    let Some(list) = rows.get(&row_key)? else { return Ok(()) };
    let claims = decode_claims(&list)?;

    changes.replace(row_key, Some(&list), None);
    for (index, index_key) in &claims {
        changes.replace(
            layout::index_key(record, index.claims(), index_key, key),
            Some(&layout::index_value(index_key)),
            None,
        );
    }
    Ok(())
}

/// Adds or removes a row without a value.
pub(super) fn set_flag(rows: &dyn Rows, row_key: Bytes, is_set: bool, changes: &mut WriteSet) -> Result<(), Error> {
    let before = rows.get(&row_key)?;
    if before.is_some() != is_set {
        changes.replace(row_key, before.as_deref(), is_set.then(Bytes::new));
    }
    Ok(())
}

/// Adds the rows that keep the invariants after these changes of records.
pub(super) fn follow(rows: &dyn Rows, versions: &Versions, changes: &mut WriteSet) -> Result<(), Error> {
    let Some(preparation) = versions.preparation() else { return Ok(()) };
    // A switch with steps leaves no record unchecked. Searching for rows that cannot exist would take a fifth of a step's time.
    let has_only_claims = preparation.phase == UpgradePhase::Switched && versions.migration().is_some();
    let may_have_rows = |rising: &RisingType| !has_only_claims || !rising.constraints.is_empty();

    let changed: Vec<_> = changes.cascaded.iter().chain(&changes.change).cloned().collect();
    for change in changed {
        let record = change.record;
        if preparation.plan.rising(record).is_some_and(may_have_rows) {
            remove(rows, record, &change.key, changes)?;
            let is_unchecked = preparation.is_checking() && change.after.is_some();
            set_flag(rows, UpgradeRow::Unchecked.key(record, &change.key), is_unchecked, changes)?;
        }
        if change.after.is_some() || !preparation.is_checking() {
            continue;
        }

        for rising in &preparation.plan.rising {
            for Constraint { index, .. } in rising.constraints.iter().filter(|it| it.target == Some(record)) {
                if !claimants(rows, rising.record, &(*index, change.key.clone()), 1)?.is_empty() {
                    let lost = [&index.0.to_be_bytes()[..], &change.key].concat();
                    set_flag(rows, UpgradeRow::Lost.key(rising.record, &lost), true, changes)?;
                }
            }
        }
    }
    Ok(())
}

/// Returns the ends of the keys of the first rows of one kind.
pub(super) fn first_keys(
    rows: &dyn Rows,
    kind: UpgradeRow,
    record: RecordId,
    limit: usize,
) -> Result<Vec<Bytes>, Error> {
    let prefix = kind.key(record, &[]);
    rows.scan_prefix(&prefix)?.take(limit).map(|row| Ok(row?.0.slice(prefix.len()..))).collect()
}

pub(super) fn has_rows(rows: &dyn Rows, plan: &UpgradePlan, kind: UpgradeRow) -> Result<bool, Error> {
    for rising in &plan.rising {
        if !first_keys(rows, kind, rising.record, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
