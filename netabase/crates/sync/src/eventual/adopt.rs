//! Fills the copy of a new member with the records of a `Store`. They have no timestamps, so each one becomes a write of this node.

use std::sync::Arc;

use super::local_copy::{CopyRole, LocalCopy};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::schema::Catalog;
use crate::storage::{Engine, Rows, StoreError, View, layout};

/// The size of the rows of the `Store` that share a disk sync.
const BATCH_BYTES: usize = 256 << 10;

/// Writes the records of the eventually consistent types in `catalog` to an empty engine.
pub fn adopt_records(
    source: &View,
    catalog: &Catalog,
    engine: Arc<dyn Engine>,
    should_continue: &dyn Fn() -> bool,
) -> Result<()> {
    let damaged = || StoreError::Damaged("a record is too short".to_owned()).into_error();
    let mut copy = LocalCopy::open(engine, catalog, usize::MAX)?.with_role(CopyRole::Member);
    for (record, _) in catalog.records() {
        let mut rows = source.scan_prefix(&layout::record_prefix(record))?.peekable();
        while rows.peek().is_some() {
            if !should_continue() {
                return Err(Error::ShutDown);
            }

            let mut batch = copy.begin();
            let mut batch_bytes = 0;
            while batch_bytes < BATCH_BYTES
                && let Some((key, row)) = rows.next().transpose()?
            {
                batch_bytes += key.len() + row.len();
                let (_, value) = layout::split_record_value(&row).ok_or_else(damaged)?;
                batch
                    .write(&Basis::Nothing, &Write::Put { record, value })?
                    .map_err(|refusal| refusal.into_error(catalog))?;
            }
            batch.install()?;
            copy.flush()?;
        }
    }
    Ok(())
}
