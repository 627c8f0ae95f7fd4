//! Removes rows on purpose, as a damaged disk could. For tests of the audit.

use std::sync::Arc;

use super::replication::CurrentRows;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::message::KeyRange;
use crate::eventual::row::Content;
use crate::storage::{Engine, Rows as _, Store, Sum, layout as store_layout};

/// Removes the rows of the records and contributions for which `is_lost` returns `true`, and returns their number. No node may
/// have the file open. The index rows stay. The checksum matches the remaining rows, so only an audit finds the loss.
pub fn lose_records(engine: Arc<dyn Engine>, mut is_lost: impl FnMut() -> bool) -> Result<u64> {
    let mut store = Store::open(engine)?;
    let (view, mut lost, mut rows) = (store.view(), 0, Vec::new());
    for row in CurrentRows::new(&view, &KeyRange::default())? {
        let (_, row) = row?;
        if row.content == Content::Removal || !is_lost() {
            continue;
        }
        lost += 1;
        rows.push(layout::write_key(row.timestamp.writer, row.sequence));
        rows.push(layout::checksum_key(row.position()));
        if let Content::Contribution(_) = row.content {
            rows.push(layout::contribution_key(row.record, &row.key, row.author().0));
        } else {
            rows.extend([layout::timestamp_key(row.record, &row.key), store_layout::record_key(row.record, &row.key)]);
        }
    }

    let mut sum = store.sum();
    for row_key in rows.iter().filter(|row_key| Sum::covers(row_key)) {
        if let Some(value) = view.get(row_key)? {
            sum.subtract(row_key, &value);
        }
    }
    store.write_rows_at_open(rows.into_iter().map(|row_key| (row_key, None)).chain([sum.row()]).collect())?;
    Ok(lost)
}
