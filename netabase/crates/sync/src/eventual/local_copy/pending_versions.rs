//! Lets a corrected program replace a version that the cluster has not activated yet.
//!
//! A copy shows its records in the version of its program from the first start on, but keeps them as they were written. So a node
//! can convert them again, and does that at each start before the switch.

use std::sync::Arc;

use super::stored::{damaged, stored_value};
use crate::collections::SortedMap;
use crate::error::Result;
use crate::eventual::layout;
use crate::machine::{Versions, stored_descriptor};
use crate::schema::{Catalog, RecordId, codec};
use crate::storage::{Engine, PatchedEngine, Rows, Store, StoreError, View, layout as store_layout};

/// Call this before the copy is opened. Only a trial ensures that no other node has records in a pending version, so only then may its
/// fields change.
pub fn reset_pending_versions(
    engine: Arc<dyn Engine>,
    catalog: &Catalog,
    cluster: &Versions,
    is_trial: bool,
) -> Result<()> {
    let active = |(record, newest)| Some((record, cluster.active(record).filter(|active| *active < newest)?));
    let pending: SortedMap<RecordId, u8> =
        catalog.records().map(|(record, vtable)| (record, vtable.version)).filter_map(active).collect();
    if pending.is_empty() {
        return Ok(());
    }

    let engine = PatchedEngine::open(engine, layout::patched_prefixes(catalog)).map_err(StoreError::into_error)?;
    let mut store = Store::open(engine)?;
    let Some(mut stored) = stored_descriptor(&store)? else { return Ok(()) };
    let has_other_fields = is_trial && catalog.descriptor().check(&stored).is_err();
    let shown = Versions::load(&store.view())?;

    let mut rows = Vec::new();
    for (&record, &active) in &pending {
        let Some(mut newest) = shown.active(record) else { continue };
        // A corrected `From` gives other records than the history has, so watches must not continue in that.
        if has_corrected_from(&store.view(), catalog, record)? {
            newest = u8::MAX;
        }
        if has_other_fields && !has_later_write(&store.view(), record, active)? {
            stored = stored.only_active(|name| Some(if RecordId::named(name) == record { active } else { u8::MAX }));
            // As after a downgrade, the history has values that this program cannot read.
            newest = u8::MAX;
        }
        rows.push((store_layout::version_key(record), Some(Versions::value_of((1, newest))?)));
    }

    let stored = codec::encode(&stored).map_err(|_| damaged())?;
    rows.push((store_layout::meta_key(store_layout::META_DESCRIPTOR), Some(stored.into())));
    store.write_rows_at_open(rows)
}

/// A device does not know which versions are pending. But its stored schema shows a corrected `renamed`.
pub(super) fn reset_corrected_renames(store: &mut Store, catalog: &Catalog) -> Result<()> {
    let Some(stored) = stored_descriptor(store)? else { return Ok(()) };
    for name in catalog.descriptor().with_other_renames(&stored) {
        convert_again(store, RecordId::named(name))?;
    }
    Ok(())
}

/// Call this before the copy of a client is opened. It may get a corrected `From` long after the switch.
pub fn reset_corrected_conversions(engine: Arc<dyn Engine>, catalog: &Catalog) -> Result<()> {
    if catalog.records().all(|(_, vtable)| vtable.follows_by_attributes(1)) {
        return Ok(());
    }

    let engine = PatchedEngine::open(engine, layout::patched_prefixes(catalog)).map_err(StoreError::into_error)?;
    let mut store = Store::open(engine)?;
    for (record, _) in catalog.records() {
        if has_corrected_from(&store.view(), catalog, record)? {
            convert_again(&mut store, record)?;
        }
    }
    Ok(())
}

fn convert_again(store: &mut Store, record: RecordId) -> Result<()> {
    let unknown = Versions::value_of((1, u8::MAX))?;
    store.write_rows_at_open(vec![(store_layout::version_key(record), Some(unknown))])
}

/// A `From` leaves no trace in the schema, so this compares its results with the stored ones.
fn has_corrected_from(view: &View, catalog: &Catalog, record: RecordId) -> Result<bool> {
    let Some(vtable) = catalog.record(record).filter(|it| !it.follows_by_attributes(1)) else { return Ok(false) };
    for row in view.scan_prefix(&layout::timestamp_key(record, &[]))? {
        let (row_key, row) = row?;
        if let Some((_, key)) = layout::split_timestamp_key(&row_key)
            && let Some(written) = layout::split_timestamp_value(&row).and_then(|write| write.original)
            && written.first().is_some_and(|version| !vtable.follows_by_attributes(*version))
            && let Some(shown) = stored_value(view, record, &key)?.filter(|it| it.first() == Some(&vtable.version))
            && vtable.converts_differently(&written, &shown)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_later_write(view: &View, record: RecordId, active: u8) -> Result<bool> {
    for row in view.scan_prefix(&layout::timestamp_key(record, &[]))? {
        let (row_key, row) = row?;
        let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let written = match layout::split_timestamp_value(&row).ok_or_else(damaged)?.original {
            None => stored_value(view, record, &key)?,
            original => original,
        };
        if written.is_some_and(|value| value.first() > Some(&active)) {
            return Ok(true);
        }
    }
    Ok(false)
}
