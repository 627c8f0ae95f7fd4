//! Converts rows for a device or a copy with an old app. `local_copy/device/later_writes.rs` has the other side.

use std::collections::BTreeMap;

use super::message::EarlierForms;
use crate::eventual::row::{Row, WritePosition, WriterId};
use crate::schema::{Catalog, RecordId, ValueVersion, VersionGap, codec};

/// A larger record is not converted, since the answer must have room for both forms.
const FORM_BYTES_MAX: usize = 4 << 20;

/// Returns the forms of the rows that their reader cannot read, but this program can, and the gaps of their record types. Each row
/// comes with the version of its reader.
pub(in crate::eventual) fn earlier_forms<'r>(
    catalog: &Catalog,
    rows: impl Iterator<Item = (&'r Row, u8)>,
    active_version: impl Fn(RecordId) -> Option<u8>,
) -> EarlierForms {
    let mut forms = EarlierForms::new();
    let mut latest_written = BTreeMap::new();
    for (row, reader) in rows {
        let Some((vtable, written)) = catalog.record(row.record).zip(row.content.value()) else { continue };
        let Some(version) = ValueVersion::of(written).number().filter(|version| *version <= vtable.version) else {
            continue;
        };
        if version > reader {
            let form = vtable.plain_in(written, reader).filter(|form| form.len() <= FORM_BYTES_MAX);
            if form.as_ref().is_some_and(|form| !vtable.are_different(form, written)) {
                forms.insert(mark_position(row), None);
            }
            forms.insert(row.position(), form.map(Into::into));
        }
        let latest = latest_written.entry((row.record, reader)).or_insert(version);
        *latest = version.max(*latest);
    }

    // Also for rows in the reader's own version: another old app may have stored a default that it has read.
    for ((record, reader), written) in latest_written {
        let active = active_version(record).unwrap_or(reader);
        if let Some(gap) = catalog.record(record).and_then(|vtable| vtable.gap(reader, written, active)) {
            forms.insert(gap_position(record), codec::encode(&gap).ok().map(Into::into));
        }
    }
    forms
}

/// Returns whether the sender gets the written values back from the form of this row. Only then may its reader move the record.
pub(in crate::eventual) fn is_whole(forms: &EarlierForms, row: &Row) -> bool {
    forms.contains_key(&mark_position(row))
}

/// No writer reaches this sequence, so no row has this position.
fn mark_position(row: &Row) -> WritePosition {
    (row.timestamp.writer, !row.sequence)
}

/// No write has the number 0, so no row has this position.
fn gap_position(record: RecordId) -> WritePosition {
    (WriterId(record.0.into()), 0)
}

pub(in crate::eventual) fn gap_in(forms: &EarlierForms, record: RecordId) -> Option<VersionGap> {
    codec::decode(forms.get(&gap_position(record))?.as_ref()?).ok()
}

/// Returns whether neither the app of this device nor the member that has sent these forms can read the row.
pub(super) fn lacks_form(catalog: &Catalog, row: &Row, forms: &EarlierForms) -> bool {
    let written = row.content.value().and_then(|value| ValueVersion::of(value).number());
    let is_later = catalog.record(row.record).is_some_and(|vtable| written > Some(vtable.version));
    is_later && !forms.contains_key(&row.position())
}
