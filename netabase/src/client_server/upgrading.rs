//! Changes the version of the values in an answer during an upgrade.

use bytes::Bytes;

use super::client::Client;
use crate::cluster::client_message::{ServerError, WatchedChange};
use crate::level::Level;
use crate::rights::RowVersions;
use crate::schema::{Plan, RecordId, RecordVtable};
use crate::storage::{EarlierReader, PAGE_BYTES};

/// Converts the values of an answer to the version in which records are written. A tool cannot, and would write an old value back
/// with its new meaning. A value stays as it is if its `From` fails, or if the answer would outgrow its frame.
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
            **value = newest.seen_in(value, version).unwrap_or_else(|| value.clone());
        }
    }
    let stays = if newest.eventual { older_version.is_some() } else { client.level < Level::THIRD };
    if newest.before.is_none() || stays {
        return Ok(());
    }
    let active = rows.versions_of(record)?.map(|(_, active)| active.min(older_version.unwrap_or(active)));
    let Some(active) = active.and_then(|active| newest.at(active)) else { return Ok(()) };

    let mut spare_bytes = PAGE_BYTES;
    for value in values.into_iter().filter(|value| value.first() < Some(&active.version)) {
        if let Ok(converted) = (active.convert)(value)
            && let Some(rest) = (spare_bytes + value.len()).checked_sub(converted.len())
        {
            spare_bytes = rest;
            *value = converted.into();
        }
    }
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
    changes: &mut Vec<WatchedChange>,
) -> Result<(), ServerError> {
    let older_version = client.older_version(plan.record, newest)?;
    if !newest.eventual && older_version.is_none() {
        return Ok(());
    }
    if let Some(version) = older_version.filter(|_| newest.eventual) {
        changes.retain_mut(|change| {
            change.before =
                change.before.take().and_then(|(round, value)| Some((round, newest.seen_in(&value, version)?)));
            change.after = change.after.take().and_then(|value| newest.seen_in(&value, version));
            change.before.is_some() || change.after.is_some()
        });
        return Ok(());
    }

    let values =
        changes.iter_mut().flat_map(|change| change.before.iter_mut().map(|(_, value)| value).chain(&mut change.after));
    convert_selected(rows, client, (plan, newest), values)
}
