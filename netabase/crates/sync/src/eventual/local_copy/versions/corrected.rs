//! Finds the record types that this program converts in another way than the previous one, under the same version number.
//!
//! A copy keeps its records as they were written. After a changed `renamed`, `From` or default it must convert them again, or it
//! would show other values than a new copy, and store them with its next edit.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::stored::stored_value;
use crate::machine::{Versions, stored_descriptor};
use crate::schema::{Catalog, RecordId, RecordVtable, ValueVersion};
use crate::storage::{Rows, Store, View, layout as store_layout};

const LOG_TARGET: &str = "netabase::eventual::local_copy::corrected";

/// If all records of a version get the same defaults, a few show a change.
const SAMPLES_PER_VERSION: usize = 16;

/// Marks the versions of such types as unknown. That also ends the cursors of watches, since the history has the earlier results.
pub(crate) fn reset_corrected_conversions(store: &mut Store, catalog: &Catalog) -> Result<()> {
    let Some(stored) = stored_descriptor(store)? else { return Ok(()) };
    let renamed = Vec::from_iter(catalog.descriptor().with_other_renames(&stored));
    // The start of a program with other fields fails, and must change nothing.
    let has_same_fields = catalog.descriptor().check(&stored).is_ok();

    for (record, vtable) in catalog.records().filter(|(_, vtable)| vtable.before.is_some()) {
        if renamed.contains(&vtable.name) || has_same_fields && has_other_results(&store.view(), record, vtable)? {
            tracing::warn!(
                target: LOG_TARGET,
                record = vtable.name,
                "a changed default, `From` or `renamed` gives old records other values: undo it, unless it is a correction"
            );
            let unknown = Versions::value_of((1, u8::MAX))?;
            store.write_rows_at_open(vec![(store_layout::version_key(record), Some(unknown))])?;
        }
    }
    Ok(())
}

/// A function leaves no trace in the schema, so this compares its results with the stored ones.
fn has_other_results(view: &View, record: RecordId, vtable: &RecordVtable) -> Result<bool> {
    let mut counts = BTreeMap::<u8, usize>::new();
    for row in view.scan_prefix(&layout::timestamp_key(record, &[]))? {
        let (row_key, row) = row?;
        let Some(written) = layout::split_timestamp_value(&row).and_then(|write| write.original) else { continue };
        let Some(version) = ValueVersion::of(&written).number().filter(|version| *version < vtable.version) else {
            continue;
        };
        let count = counts.entry(version).or_default();
        *count += 1;

        if (*count <= SAMPLES_PER_VERSION || !vtable.adds_same_values_to(version))
            && let Some((_, key)) = layout::split_timestamp_key(&row_key)
            && let Some(shown) = stored_value(view, record, &key)?.filter(|it| ValueVersion::of(it) == vtable.version)
            && vtable.converts_differently(&written, &shown)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
