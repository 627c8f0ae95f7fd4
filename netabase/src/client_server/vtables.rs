//! Finds the vtable for the request of a client, and refuses unknown record types and indexes.

use super::access::Access;
use crate::cluster::client_message::ServerError;
use crate::error::Error;
use crate::schema::{After, Catalog, IndexId, Plan, RecordId, RecordVtable};
use crate::storage::{Rows, RowsExt, not_in_index};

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
    if let Some(index) = plan.index.filter(|_| !access.is_unlimited())
        && let Err(Error::ConversionStuck { record, records, .. }) =
            rows.check_index_complete(plan.record, index, vtable)
    {
        // The reason has the keys of records that this client may not be allowed to read.
        let reason = "ask an operator to correct the records that `status()` names on a node".to_owned();
        return Err(ServerError::ConversionStuck { record, records, reason });
    }
    // Otherwise the success of the query would show that this record has a key between the bounds.
    if let (Some(After::Key(key)), Some(index)) = (&plan.after, plan.index.and_then(|id| vtable.index(id)))
        && index.many.is_some()
        && !rows.stored(plan.record, key)?.is_some_and(|(_, value)| access.may_read(plan.record, &value))
    {
        return Err(not_in_index(vtable).into());
    }
    Ok(vtable)
}
