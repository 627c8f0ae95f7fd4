//! Changes the version of values that enter or leave a member during an upgrade.

use bytes::Bytes;

use super::access::Client;
use crate::command::{Refusal, Write};
use crate::consensus::Replica;
use crate::error::Result;
use crate::level::Level;
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{PAGE_BYTES, Rows, RowsExt};

/// Returns an eventually consistent write in the version that the old program reads, if it has such a form. Otherwise a trial
/// refuses it: the old program would lack the whole record after its return.
pub(crate) fn for_old_program(
    catalog: &Catalog,
    replica: &Replica,
    is_trial: bool,
    record_bytes_max: usize,
    mut write: Write,
) -> Result<Write, Refusal> {
    let record = write.record();
    let vtable = catalog.record(record).filter(|vtable| is_trial || vtable.before.is_some());
    let (Some(vtable), Write::Put { value, .. } | Write::Insert { value, .. }) = (vtable, &mut write) else {
        return Ok(write);
    };
    let active = replica.machine().versions().active(record);
    if value.first().copied() <= active {
        return Ok(write);
    }

    // Decoding would drop the changes to merged fields.
    let earlier = active.filter(|_| vtable.merged.is_none()).and_then(|active| (vtable.convert_back)(value, active));
    match (earlier.filter(|earlier| earlier.len() <= record_bytes_max), active) {
        (Some(earlier), _) => *value = earlier.into(),
        (None, _) if !is_trial => {}
        (None, Some(active)) => return Err(Refusal::NotActive { record, active }),
        (None, None) => return Err(Refusal::UnknownRecord { record }),
    }
    Ok(write)
}

/// Converts the values of an answer to the version in which records are written. A tool cannot, and would write an old value back
/// with its new meaning. A value stays as it is if its `From` fails, or if the answer would outgrow its frame.
pub(super) fn convert_answer<'v>(
    rows: &dyn Rows,
    client: &Client,
    (record, newest): (RecordId, &RecordVtable),
    values: impl IntoIterator<Item = &'v mut Bytes>,
) -> Result<()> {
    if newest.before.is_none() || client.level < Level::THIRD {
        return Ok(());
    }
    let Some(active) = rows.versions_of(record)?.and_then(|(_, active)| newest.at(active)) else { return Ok(()) };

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
