//! Finds the vtable for the request of a client, and refuses unknown record types and indexes.

use super::client::Client;
use crate::cluster::client_message::ServerError;
use crate::error::Error;
use crate::rights::RowVersions;
use crate::schema::{Catalog, IndexId, Plan, RecordId, RecordVtable};

/// Returns the vtable of this record type.
pub(super) fn record_vtable(catalog: &Catalog, record: RecordId) -> Result<&'static RecordVtable, ServerError> {
    catalog.record(record).ok_or_else(|| ServerError::malformed("an unknown record type"))
}

/// Returns the vtable for a client's plan. The client's program may have another version of the schema.
pub(super) fn vtable(
    catalog: &Catalog,
    rows: RowVersions<'_>,
    plan: &Plan,
    client: &Client,
) -> Result<&'static RecordVtable, ServerError> {
    let newest = record_vtable(catalog, plan.record)?;
    client.older_version(plan.record, newest)?;
    // First, since a later version may have indexes that this member lacks.
    check_version(rows, plan, newest)?;
    let is_inner = plan.indexes().any(|index| index == IndexId::expiry());
    if is_inner || plan.index.is_some_and(|index| newest.newest_with_index(index).is_none()) {
        return Err(ServerError::malformed("a plan over an unknown index"));
    }
    rows.check_plan(plan, newest)?;
    Ok(newest)
}

/// Refuses a watch by a field that the version `active` no longer stores. It would miss each later write.
pub(super) fn check_watched_fields(plan: &Plan, newest: &RecordVtable, active: Option<u8>) -> Result<(), ServerError> {
    let [asked, written] = [plan.version, active].map(|version| newest.at(version?));
    let Some((asked, written)) = asked.zip(written).filter(|_| plan.version < active) else { return Ok(()) };
    match plan.indexes().find_map(|index| asked.lost_source(index, written)) {
        Some(reason) => Err(Error::InvalidCall { call: "query", reason }.into()),
        None => Ok(()),
    }
}

/// Refuses a removal by such a field. Even a record in the old version may have a default there, which an old app has read and stored.
pub(super) fn check_removal(plan: &Plan, newest: &RecordVtable, active: Option<u8>) -> Result<(), ServerError> {
    let gap = plan.version.zip(active).and_then(|(asked, active)| newest.gap(asked, active, active));
    let checked = gap.unwrap_or_default().check_removal(plan);
    checked.map_err(|reason| Error::Codec { record: newest.name.to_owned(), reason }.into())
}

/// Refuses a plan whose keys this member could misread.
fn check_version(rows: RowVersions<'_>, plan: &Plan, newest: &RecordVtable) -> Result<(), ServerError> {
    let Some(version) = plan.version.filter(|version| *version != newest.version) else { return Ok(()) };
    let active = rows.versions_of(plan.record)?.map_or(version, |(_, active)| active);
    let is_converted =
        if newest.eventual { newest.at(version).is_some() } else { newest.converts_for(version, active) };
    if (active..newest.version).contains(&version) || is_converted {
        return Ok(());
    }

    let [member, client] = [newest.version, version].map(|it| format!("`{}` version {it}", newest.name));
    Err(ServerError::SchemaMismatch { member, client })
}
