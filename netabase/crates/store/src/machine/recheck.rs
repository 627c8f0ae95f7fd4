//! Checks the program against the stored records themselves, where equal schemas prove too little.
//!
//! - serde does not show the inside of a tagged enum or of a `flatten`. Such a part never counts as unchanged: each new build of
//!   the program reads all records of its type once, and must lose nothing.
//! - Until a record is converted, each read converts it again. So a conversion must always give the same result.

use std::time::UNIX_EPOCH;

use bytes::Bytes;

use super::versions::RoundSource;
use crate::Error;
use crate::schema::{Catalog, Descriptor, RecordId, RecordVtable, ValueVersion, shown};
use crate::storage::{Rows, Store, View, layout};

/// How many rows are searched for one in an earlier version.
const SEARCHED_ROWS: usize = 256;

pub(super) fn check_records(
    store: &mut Store,
    catalog: &Catalog,
    stored: Option<&Descriptor>,
    round_source: RoundSource,
) -> Result<(), Error> {
    let view = store.view();
    let build = build_id(catalog);
    let is_new_build = build.is_none() || build != store.meta(layout::META_CHECKED_BUILD)?;
    let mut has_untraced = false;
    for (record, vtable) in catalog.records().filter(|(_, vtable)| !vtable.retired) {
        // A `Store` converts all records before the first read.
        if round_source != RoundSource::Standalone {
            check_conversion(&view, record, vtable)?;
        }
        let is_unchecked = |known: &&RecordVtable| {
            has_untraced |= known.untraced_type().is_some();
            // An earlier release may have stored less of the shape than this one traces.
            let is_stored_less = |stored| catalog.descriptor().shows_more(stored, vtable.name, known.version);
            (is_new_build && known.untraced_type().is_some()) || stored.is_some_and(is_stored_less)
        };
        let unchecked: Vec<_> = vtable.versions().filter(is_unchecked).collect();
        if !unchecked.is_empty() {
            read_all(&view, catalog, (record, vtable), &unchecked)?;
        }
    }
    if let Some(build) = build.filter(|_| is_new_build && has_untraced) {
        store.set_meta(layout::META_CHECKED_BUILD, build)?;
    }
    Ok(())
}

/// Identifies this build of the program and its types. `None` if there is no file to tell builds apart, as in a browser.
fn build_id(catalog: &Catalog) -> Option<Bytes> {
    let file = std::env::current_exe().and_then(std::fs::metadata).ok()?;
    let modified = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    let versions = catalog.records().flat_map(|(_, vtable)| vtable.versions());
    let types: Vec<_> = versions.filter_map(RecordVtable::untraced_type).collect();
    Some(Bytes::copy_from_slice(blake3::hash(format!("{} {modified:?} {types:?}", file.len()).as_bytes()).as_bytes()))
}

/// Iterates over the keys and values of a record type. Leaves damaged rows to `verify`.
fn records(view: &View, record: RecordId) -> Result<impl Iterator<Item = Result<(Bytes, Bytes), Error>>, Error> {
    let split = |(key, row)| layout::split_record_key(&key).zip(layout::split_record_value(&row).map(|row| row.1));
    Ok(view.scan_prefix(&layout::record_prefix(record))?.filter_map(move |row| row.map(split).transpose()))
}

fn read_all(
    view: &View,
    catalog: &Catalog,
    (record, newest): (RecordId, &RecordVtable),
    versions: &[&RecordVtable],
) -> Result<(), Error> {
    versions.iter().for_each(|known| known.warn_if_unchecked());
    for row in records(view, record)? {
        let (key, value) = row?;
        let Some(vtable) = versions.iter().find(|known| ValueVersion::of(&value) == known.version) else { continue };
        if let Err(reason) = vtable.check_is_read_whole(&value) {
            let described = catalog.descriptor().version(newest.name, vtable.version);
            let key = described.map(|described| shown(&described.key, &key)).unwrap_or_default();
            let (name, version, next) = (newest.name, vtable.version, newest.version.saturating_add(1));
            return Err(Error::SchemaMismatch {
                ours: format!(
                    "`{name}` version {version}, with other types: {reason}; if serde reads the old form correctly, for \
                     example with an `alias`, name what is new in `#[netabase(since({next}, \"Type::member\"))]`"
                ),
                theirs: format!("`{name}` version {version}, as the record {key} has it"),
            });
        }
    }
    Ok(())
}

fn check_conversion(view: &View, record: RecordId, vtable: &RecordVtable) -> Result<(), Error> {
    if vtable.before.is_none() {
        return Ok(());
    }
    let is_earlier = |value: &Bytes| ValueVersion::of(value).number().is_some_and(|version| version < vtable.version);
    let mut values = records(view, record)?.take(SEARCHED_ROWS).map(|row| row.map(|(_, value)| value));
    let stored = values.find(|value| value.as_ref().map_or(true, is_earlier)).transpose()?;
    // Another device may send a record of an earlier version at any time.
    let received = vtable.versions().skip(1).filter(|_| vtable.eventual).filter_map(RecordVtable::sample);
    let Some(field) = stored.into_iter().chain(received).find_map(|value| vtable.unrepeatable_field(&value)) else {
        return Ok(());
    };
    Err(Error::Codec {
        record: vtable.name.to_owned(),
        reason: format!(
            "{field} gets another value each time that a record of an earlier version is read, so readers would disagree: \
             compute it from the record or a constant in its default or in `From`, or make it an `Option` and set it later"
        ),
    })
}
