//! Lets a corrected program replace a version that the cluster has not activated yet.
//!
//! A copy shows its records in the version of its program from the first start on, but keeps them as they were written. So a node
//! can convert them again, and does that at each start before the switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::machine::{Versions, stored_descriptor};
use crate::schema::{Catalog, RecordId, ValueVersion, codec};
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
    let pending: BTreeMap<RecordId, u8> =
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

fn has_later_write(view: &View, record: RecordId, active: u8) -> Result<bool> {
    for row in view.scan_prefix(&layout::timestamp_key(record, &[]))? {
        let (row_key, row) = row?;
        let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let written = match layout::split_timestamp_value(&row).ok_or_else(damaged)?.original {
            None => stored_value(view, record, &key)?,
            original => original,
        };
        if written.is_some_and(|value| ValueVersion::of(&value) > active) {
            return Ok(true);
        }
    }
    Ok(false)
}
