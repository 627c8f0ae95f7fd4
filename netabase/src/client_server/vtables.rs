//! Finds the vtable for the request of a client, and refuses unknown record types and indexes.

use super::access::Access;
use crate::cluster::client_message::ServerError;
use crate::schema::{Catalog, IndexId, Plan, RecordId, RecordVtable};
use crate::storage::{Rows, RowsExt};

/// Returns the vtable of this record type.
pub(super) fn record_vtable(catalog: &Catalog, record: RecordId) -> Result<&'static RecordVtable, ServerError> {
    catalog.record(record).ok_or_else(|| ServerError::malformed("an unknown record type"))
}

/// Returns the vtable for a client's plan. The client's program may have another version of the schema.
pub(super) fn vtable(
    catalog: &Catalog,
    rows: &dyn Rows,
    plan: &Plan,
    access: &Access,
) -> Result<&'static RecordVtable, ServerError> {
    let newest = record_vtable(catalog, plan.record)?;
    let is_inner = plan.indexes().any(|index| index == IndexId::expiry());
    let vtable = if is_inner { None } else { rows.vtable_for_plan(plan, newest)? };
    let vtable = vtable.ok_or_else(|| ServerError::malformed("a plan over an unknown index"))?;
    access.check_plan(rows, plan, vtable)?;
    Ok(vtable)
}
