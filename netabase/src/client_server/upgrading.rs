//! Changes the version of the values in an answer during an upgrade.

use bytes::Bytes;

use super::client::Client;
use crate::cluster::client_message::ServerError;
use crate::read::execute::PlacedChange;
use crate::rights::RowVersions;
use crate::schema::evolution::{for_reader, raise_to_active};
use crate::schema::{Plan, RecordId, RecordVtable};
use crate::storage::{EarlierReader, PAGE_BYTES};

/// Converts the values of an answer to the version in which records are written.
///
/// An older client gets no later version than its own, unless a value has no form in it. It then reports that value.
pub(super) fn convert_answer<'v>(
    rows: RowVersions<'_>,
    client: &Client,
    (record, newest): (RecordId, &RecordVtable),
    values: impl IntoIterator<Item = &'v mut Bytes>,
) -> Result<(), ServerError> {
    let older_version = client.older_version(record, newest)?;
    let mut values = Vec::from_iter(values);
    if let Some(version) = older_version {
        for value in &mut values {
            **value = for_reader(newest, value, version).unwrap_or_else(|| value.clone());
        }
    }
    if newest.before.is_none() || (newest.eventual && older_version.is_some()) {
        return Ok(());
    }
    let active = rows.versions_of(record)?.map(|(_, active)| active.min(older_version.unwrap_or(active)));
    let Some(active) = active.and_then(|active| newest.at(active)) else { return Ok(()) };
    raise_to_active(active, values, PAGE_BYTES);
    Ok(())
}

/// Does the same for the values that a plan has selected, unless its program keeps their retired fields.
pub(super) fn convert_selected<'v>(
    rows: RowVersions<'_>,
    client: &Client,
    (plan, newest): (&Plan, &RecordVtable),
    values: impl IntoIterator<Item = &'v mut Bytes>,
) -> Result<(), ServerError> {
    match EarlierReader::of(plan, newest) {
        Some(EarlierReader::WithRetiredFields) => Ok(()),
        _ => convert_answer(rows, client, (plan.record, newest), values),
    }
}

/// Does the same for changes. Those of eventually consistent records have the values as they were written, and one without a form
/// in the client's version counts as missing.
pub(super) fn convert_changes(
    rows: RowVersions<'_>,
    client: &Client,
    (plan, newest): (&Plan, &RecordVtable),
    changes: &mut Vec<PlacedChange>,
) -> Result<(), ServerError> {
    let older_version = client.older_version(plan.record, newest)?;
    if !newest.eventual && older_version.is_none() {
        return Ok(());
    }
    if let Some(version) = older_version.filter(|_| newest.eventual) {
        changes.retain_mut(|change| {
            change.before =
                change.before.take().and_then(|(round, value)| Some((round, for_reader(newest, &value, version)?)));
            change.after = change.after.take().and_then(|value| for_reader(newest, &value, version));
            change.before.is_some() || change.after.is_some()
        });
        return Ok(());
    }
    convert_selected(rows, client, (plan, newest), values_in(changes))
}

fn values_in(changes: &mut [PlacedChange]) -> impl Iterator<Item = &mut Bytes> {
    changes.iter_mut().flat_map(|change| change.before.iter_mut().map(|(_, value)| value).chain(&mut change.after))
}
